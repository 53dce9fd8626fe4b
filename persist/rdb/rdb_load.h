/* rdb_load.h: loads an RDB file into several engines in parallel.
 *
 * Each engine loads one part: it reads the whole file, skips the keys of other shards and checksums one byte range.
 * The threads share nothing until rdb_load_is_checksum_valid combines the results. Skipping a value costs a tenth of
 * loading it.
 *
 * Thread: the caller has exclusive use of the engine. */
#pragma once

#include "core/exec/exec.h"
#include "core/io/io.h"
#include "core/rdb/rdb_file_reader.h"

struct rdb_load_file {
    struct io_fs *fs;
    int fd;
    uint64_t size;
    unsigned part_count; /* = engine->shard_count of each engine */
    bool keeps_expired;  /* for an AOF base: later commands assume that these keys exist */
};

struct rdb_load_ops {
    void *ctx;
    /* Called with the offset before each read. An error stops the load. */
    enum err (*on_chunk)(void *ctx, uint64_t offset);
    /* Called in part 0 for each item that is not a key. To reject the file, fill f->why and return false. */
    bool (*on_item)(void *ctx, enum rdb_item item, struct rdb_file_reader *f);
    /* Optional; called in any part for a key that is skipped because its value is empty. */
    void (*on_empty)(void *ctx, struct bytes key);
};

/* The result of loading one part. */
struct rdb_load_part {
    uint64_t keys;
    uint64_t expired;         /* keys skipped as expired */
    uint64_t empty;           /* keys skipped as empty */
    uint64_t checksum_offset; /* the stored checksum occupies [checksum_offset, end) */
    uint64_t end;
    uint64_t sum; /* CRC64 of this part's byte range */
    uint64_t checksum_stored;
};

/* Loads part engine->shard_index. Returns ERR_CORRUPT with `why`, or ERR_CANCELED from on_chunk. After a failure the
 * engine must be discarded. */
enum err rdb_load(const struct rdb_load_file *file, struct engine *engine, const struct rdb_load_ops *ops,
                  struct rdb_load_part *part_out, char *why, size_t why_size) ATTR_MUST_USE;

/* True if the combined checksums of all file->part_count parts match the stored one. */
bool rdb_load_is_checksum_valid(const struct rdb_load_file *file, const struct rdb_load_part *parts);
