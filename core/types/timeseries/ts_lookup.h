/* ts_lookup.h: the part of a label query that runs on the shards: it finds the matching series and copies from them.
 *
 * The result is one list of *matches* per shard, in no particular order. A key may occur more than once. The threads
 * are those of core/exec/exec_query.h. */
#pragma once

#include "core/base/dynarray.h"
#include "core/exec/exec_query.h"
#include "core/types/timeseries/ts_filter.h"
#include "core/types/timeseries/ts_range_copy.h"

enum { TS_LOOKUP_SELECTED_MAX = 50 };

/* What the reply says about each series. */
enum ts_lookup_kind {
    TS_LOOKUP_KEYS,   /* TS.QUERYINDEX */
    TS_LOOKUP_NEWEST, /* TS.MGET */
    TS_LOOKUP_RANGES, /* TS.MRANGE and TS.MREVRANGE */
};

/* A parsed label query. It borrows the command's arguments, and is constant once the first pass has begun. */
struct ts_lookup_request {
    enum ts_lookup_kind kind;
    struct ts_filter filter;
    struct ts_query query; /* with TS_LOOKUP_NEWEST, only is_latest */
    bool has_all_labels;
    const struct bytes *selected; /* the names after SELECTED_LABELS */
    size_t selected_count;
    struct bytes group_name;
    enum ts_aggregator reducer; /* TS_AGGREGATOR_NONE without GROUPBY */
    /* TS.MREVRANGE with AGGREGATION and GROUPBY aggregates forwards, as in Redis 8.8, and only reverses each group's
     * rows. `query` then runs forwards without COUNT, and this field has its count_max. Otherwise it is 0. */
    uint64_t reversed_rows_max;
};

/* One series. It owns all that it points to. */
struct ts_match {
    struct bytes key;
    struct bytes group;               /* the value of the label of GROUPBY; else empty */
    struct ts_labels *labels;         /* the labels that the reply shows */
    struct ts_sample newest;          /* with TS_LOOKUP_NEWEST; its time is -1 if there is none */
    struct ts_range_copy *range_copy; /* with TS_LOOKUP_RANGES */
};

/* Gives a match that has only copies of these two strings. */
struct ts_match *ts_lookup_new_match(struct bytes key, struct bytes group);

/* NULL is allowed. */
void ts_lookup_free_match(struct ts_match *match);

struct ts_matches DYNARRAY(struct ts_match *);

struct ts_lookup;

/* Gives a lookup that borrows the request. */
struct ts_lookup *ts_lookup_new(const struct ts_lookup_request *request, unsigned shard_count);
void ts_lookup_free(struct ts_lookup *lookup);

/* As step_shard, save_entry, needs_listing, shard_bytes and end_pass of struct exec_query_ops. */
bool ts_lookup_step(struct ts_lookup *lookup, const struct exec_query_shard *shard, struct budget *budget);
void ts_lookup_save(struct ts_lookup *lookup, const struct exec_query_shard *shard, const struct entry *e);
bool ts_lookup_needs_listing(const struct ts_lookup *lookup, unsigned index);
size_t ts_lookup_bytes(const struct ts_lookup *lookup, unsigned index);
bool ts_lookup_end_pass(struct ts_lookup *lookup);

/* After the last pass: true if LATEST needed a source that a migration may have put on another node. The matches may
 * then lack their open buckets. */
bool ts_lookup_has_missed_source(const struct ts_lookup *lookup);

/* After the last pass: appends the matches of all shards to `matches`, and gives them to the caller. */
void ts_lookup_take_matches(struct ts_lookup *lookup, struct ts_matches *matches);
