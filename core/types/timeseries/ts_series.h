/* ts_series.h: a time series: samples in order of time, options, labels and the ends of compaction rules.
 *
 * A sample that is older than the retention is hidden for good: no function finds, counts or brings it back. Its
 * memory is freed later, usually when a new chunk begins. Every function that changes a series reports its blocks for
 * copy-on-write (core/ds/cow.h). Thread: the owner's. */
#pragma once

#include "core/config/config.h"
#include "core/ds/cow.h"
#include "core/types/timeseries/ts_aggregate.h"
#include "core/types/timeseries/ts_labels.h"
#include "core/value/entry.h"

enum {
    TS_CHUNK_SIZE_MIN = 48,
    TS_CHUNK_SIZE_MAX = 1 << 20,
    /* The greatest size of any chunk, even after late samples or loading. */
    TS_CHUNK_GROWN_MAX = 2 * TS_CHUNK_SIZE_MAX,
    TS_RULES_MAX = 1024,
    /* Follow ts-duplicate-policy. Only a series loaded from Redis has this value. */
    TS_DUPLICATES_DEFAULT = -1,
};

#define TS_NO_BUCKET INT64_C(-1)

struct ts_options {
    int64_t retention_ms; /* 0: forever */
    int64_t ignore_ms;    /* IGNORE: the greatest time difference of a sample that is dropped */
    double ignore_value;  /* IGNORE: the greatest value difference of a sample that is dropped */
    uint32_t chunk_size;
    int8_t duplicates;    /* enum ts_duplicates, or TS_DUPLICATES_DEFAULT */
    bool is_uncompressed; /* affects only replies, RDB files and how many samples a chunk takes */
};

static inline bool ts_series_is_chunk_size(int64_t size) {
    return size >= TS_CHUNK_SIZE_MIN && size <= TS_CHUNK_SIZE_MAX && size % 8 == 0;
}

/* A compaction rule, as its source stores it (ts_rule.h). */
struct ts_rule {
    struct ts_buckets buckets;
    int64_t open; /* the start of the open bucket, at least 0; or TS_NO_BUCKET */
    struct ts_state state;
};

/* One end of a compaction rule: the name of the linked key (core/exec/key_links.h). A source has one for each of its
 * destinations, and a destination has one for its source. */
struct ts_link {
    struct ts_rule rule; /* all zero at the destination */
    size_t key_len;
    char key[];
};

/* An array of pointers to blocks. */
struct ts_blocks {
    void **at; /* NULL while there are none */
    size_t count;
};

struct ts_series {
    struct cow *cow;
    struct ts_blocks chunks; /* struct ts_chunk, oldest first */
    struct ts_blocks links;  /* struct ts_link: up to TS_RULES_MAX destinations, or one source */
    struct ts_labels *labels;
    struct ts_options options;
    /* The state from which the newest sample was encoded, if has_before_last. With it, replacing that sample does not
     * encode the whole chunk again. */
    struct ts_coder before_last;
    bool has_before_last;
    size_t bytes; /* of all the series' blocks, including this struct */
};

/* Gives an entry with an empty series, which takes `labels`. */
struct entry *ts_series_new(struct bytes key, const struct ts_options *options, struct ts_labels *labels);

/* Copies the options. A longer retention does not bring back the samples that the old one has hidden. */
void ts_series_set_options(struct ts_series *series, const struct ts_options *options);

/* Takes `labels`. */
void ts_series_set_labels(struct ts_series *series, struct ts_labels *labels);

/* ---- compaction rules ---- */

static inline struct ts_link *ts_series_link(const struct ts_series *series, size_t nth) {
    return series->links.at[nth];
}

static inline struct bytes ts_series_link_key(const struct ts_link *link) {
    return bytes_of(link->key, link->key_len);
}

static inline bool ts_series_has_source(const struct ts_series *series) {
    return series->links.count != 0 && ts_series_link(series, 0)->rule.buckets.duration == 0;
}

static inline size_t ts_series_rule_count(const struct ts_series *series) {
    return ts_series_has_source(series) ? 0 : series->links.count;
}

/* Replaces the nth linked key and its rule, or appends one if `nth` is their number. Copies the arguments, which may
 * point into the struct ts_link that is replaced. */
void ts_series_put_link(struct ts_series *series, size_t nth, struct bytes key, const struct ts_rule *rule);

void ts_series_remove_link(struct ts_series *series, size_t nth);

/* The nth rule, to be changed. */
static inline struct ts_rule *ts_series_edit_rule(struct ts_series *series, size_t nth) {
    cow_preserve(&series->cow, series->links.at[nth]);
    return &ts_series_link(series, nth)->rule;
}

/* ---- samples ---- */

static inline struct ts_chunk *ts_series_chunk(const struct ts_series *series, size_t nth) {
    return series->chunks.at[nth];
}

/* The newest sample. Its time is -1 if there is none. */
static inline struct ts_sample ts_series_last(const struct ts_series *series) {
    if (series->chunks.count == 0)
        return (struct ts_sample){.time = -1};
    return ts_chunk_sample(&ts_series_chunk(series, series->chunks.count - 1)->last);
}

/* The oldest time that the retention keeps. */
int64_t ts_series_kept_from(const struct ts_series *series);

/* The index of the first chunk that ends at or after `time`, or the number of chunks if there is none. */
size_t ts_series_find_chunk(const struct ts_series *series, int64_t time);

/* Finds the value at a time. */
bool ts_series_find(const struct ts_series *series, int64_t time, double *value_out);

/* Adds a sample, or replaces the one with its time. Every NaN is stored as the one that the text "nan" stands for.
 * O(1) for the newest sample; otherwise its chunk is encoded again. */
void ts_series_put(struct ts_series *series, struct ts_sample sample);

/* Deletes the samples from `from` to `to`, inclusive, and returns their number. */
uint64_t ts_series_delete(struct ts_series *series, int64_t from, int64_t to);

/* The size in bytes that the samples of a chunk need in this series. */
uint32_t ts_series_filled_size(const struct ts_series *series, const struct ts_chunk *chunk);

/* Takes a chunk whose samples are newer than all others, and raises its size to what it holds. Neither its size nor its
 * contents may exceed TS_CHUNK_GROWN_MAX. */
void ts_series_push_chunk(struct ts_series *series, struct ts_chunk *chunk);
