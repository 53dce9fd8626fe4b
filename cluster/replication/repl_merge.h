/* repl_merge.h: turns the records that all shards have logged in one round into the standard stream.
 *
 * The result depends only on the arguments, so any server can produce it, at any time. Thread: any. */
#pragma once

#include "cluster/replication/repl_record.h"

/* The place of a round in the standard stream. */
struct repl_extent {
    int64_t bytes;
    int db_before, db_after; /* the selected database, or REPL_DB_UNKNOWN */
};

struct repl_sink {
    void (*put)(void *ctx, struct bytes data);
    void *ctx;
};

/* Emits the commands of `count` well-formed record sequences, at most SHARDS_MAX, in the serial order. Adds SELECT, and
 * MULTI and EXEC around a request with several commands. */
struct repl_extent repl_merge(struct repl_sink sink, const struct buf_span *records, unsigned count,
                              int db_before);

/* An extent that holds the merge of the summarized records. It is exact if they use one database and have no parts of
 * cross-shard writes. */
struct repl_extent repl_merge_estimate(const struct repl_summary *summary, int db_before);

/* Like repl_merge, but fills up the extent with PINGs. Returns false, after emitting anything, unless `extent` is the
 * result of one of the functions above for these records. */
bool repl_merge_into(struct repl_sink sink, const struct buf_span *records, unsigned count,
                     const struct repl_extent *extent) ATTR_MUST_USE;

/* A sink that appends to `buf`. */
struct repl_sink repl_sink_of_buf(struct buf *buf);
