/* rdb_load.h: loading an RDB file into engines.
 *
 * A file is loaded in shares, one for each of the engines that the keys go to: each reads the whole file, passes over
 * what belongs to others, and sums a part of it. So the threads need nothing from each other until the end, when
 * rdb_load_judge decides whether all is well. Passing over a value costs a tenth of loading it.
 *
 * Thread: the one that fills the engine. Nobody else may use that meanwhile. */
#pragma once

#include "core/exec/exec.h"
#include "core/io/io.h"
#include "core/rdb/rdb_file_reader.h"

struct rdb_load_file {
    struct io_fs *fs;
    int fd;
    uint64_t size;
    unsigned share_count;    /* = engine->shard_count of each engine */
    bool is_keeping_expired; /* what follows the file in a log was made when these keys were there */
};

struct rdb_load_ops {
    void *ctx;
    /* Before each piece of the file is read: `offset` is how far it was. Anything but ERR_OK ends the loading. */
    enum err (*on_piece)(void *ctx, uint64_t offset);
    /* Another item than a key; for the first share only. False: refuse the file; `why` is to be filled. */
    bool (*on_item)(void *ctx, enum rdb_item item, struct rdb_file_reader *f);
    /* A key whose value has no elements is left out; for every share. May be NULL. */
    void (*on_empty)(void *ctx, struct bytes key);
};

/* What came of a share. */
struct rdb_load_part {
    uint64_t keys;
    uint64_t expired;         /* keys that were expired and left out */
    uint64_t empty;           /* keys without a value, left out */
    uint64_t checksum_offset; /* offset of the checksum, and behind it */
    uint64_t end;
    uint64_t sum; /* of the share's part of the file */
    uint64_t checksum_stored;
};

/* Loads share number engine->shard_index. ERR_CORRUPT: `why` tells; ERR_CANCELED: on_piece wished so. The engine is
 * half full then and of no use. */
enum err rdb_load(const struct rdb_load_file *file, struct engine *engine, const struct rdb_load_ops *ops,
                  struct rdb_load_part *share_out, char *why, size_t why_size) ATTR_MUST_USE;

/* Whether the shares' sums make the checksum of the file. */
bool rdb_load_is_checksum_valid(const struct rdb_load_file *file, const struct rdb_load_part *shares);
