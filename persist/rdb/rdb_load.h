/* rdb_load.h: loads one RDB file or stream into several engines in parallel, or only verifies it.
 *
 * If the input is a file with an index (rdb_index.h), every thread reads and checksums a share of its blocks; thread 0
 * reads the rest, which otherwise is everything. A thread decodes the keys of its own engines and passes the others to
 * their threads. Engine k belongs to thread k % thread_count.
 *
 *     file     | head: AUX fields | block | block | block | block | tail: index, functions, checksum |
 *     thread     0                  1       0       2       1       0
 *
 * In a full sync over one connection per shard, the blocks of the stream arrive on all threads, separately from the
 * head and the tail (next_block).
 *
 * The result never depends on the index. If the input fails to load with it, the engines are emptied and it is read
 * again without. */
#pragma once

#include "core/exec/exec.h"
#include "core/rdb/rdb_file_reader.h"

struct rdb_loader;

enum { RDB_LOAD_REASONS_MAX = 1000 };

enum rdb_arrival { RDB_ARRIVED, RDB_NOT_ARRIVED, RDB_ALL_ARRIVED };

struct rdb_load_options {
    struct rdb_source source; /* a file is read by all threads at any offset, a stream by thread 0 in order */
    bool is_stream;
    uint64_t bytes; /* the file's size. For a stream a guess, which bounds the presizing of tables */
    const struct config *config; /* borrowed */
    /* Borrowed and empty; each is accessed only by its thread, inside rdb_load_run. NULL: the input is only verified,
     * which covers the checksum, database numbers, types and the structure of values, but decodes none. */
    struct engine *const *engines;
    unsigned engine_count;
    unsigned thread_count;
    bool keeps_expired; /* load expired keys too, because later commands assume that they exist */
    /* A key whose value cannot be decoded, or has a type that Basalt lacks, is left out and noted in the result. The
     * load still fails if the end of that value cannot be found, or if a stream has a corrupt value above 2 MiB. */
    bool skips_unloadable;
    bool skips_absent;    /* like skips_unloadable, but only for the types that Basalt lacks */
    bool discards_values; /* each value is decoded, but the key is stored with the value 0 to save memory */
    bool discards_keys;   /* with discards_values: nothing is stored, so a repeated key goes unnoticed */
    struct engine_overflow overflow;    /* see rdb_quota.h */
    const struct rdb_stub_check *stubs; /* NULL: a stub is a value of an unknown type */

    void *ctx;
    /* Lets a thread do other work; called every few dozen microseconds, also inside a value. With `may_sleep` it may
     * block until `wake`, which any thread calls. Returns false to cancel the load. Both NULL: threads block on a
     * condition variable. */
    bool (*poll)(void *ctx, unsigned thread, bool may_sleep);
    void (*wake)(void *ctx, unsigned thread);
    /* Optional, for a stream whose blocks arrive separately; `source` then skips them. They must have this server's RDB
     * version. With RDB_ARRIVED it writes the range of the thread's next block. With RDB_ALL_ARRIVED it writes, for
     * thread 0, the range of all blocks. An arrival must end a sleeping `poll`. */
    enum rdb_arrival (*next_block)(void *ctx, unsigned thread, uint64_t *offset_out, uint64_t *end_out);
    /* Reads the block that next_block has announced, in order, like `source`. */
    enum err (*read_block)(void *ctx, unsigned thread, void *to, size_t len, uint64_t offset,
                           size_t *read_out);
    /* Optional; called by any thread. The calls add up to the input's size, in step with decoding it. `bytes` is
     * negative when the load starts again. */
    void (*on_progress)(void *ctx, int64_t bytes);
    /* Called by thread 0, once and in file order, for each item that is not a key. To reject the file, fill f->why and
     * return false. At a command, all earlier keys have been stored if there is only one engine. */
    bool (*on_item)(void *ctx, enum rdb_item item, struct rdb_file_reader *f);
    /* Optional; called by any thread for a key that is skipped because its value is empty. */
    void (*on_empty)(void *ctx, struct bytes key);
};

struct rdb_load_result {
    enum err error; /* ERR_CORRUPT or ERR_CANCELED: the engines must be discarded */
    char why[RDB_FILE_WHY_MAX];
    bool is_skippable;  /* the error is about one key, which skips_unloadable may be able to leave out */
    bool is_absent;     /* the error is about a key that skips_absent would leave out */
    uint64_t skipped;   /* unloadable keys */
    struct buf reasons; /* for the first RDB_LOAD_REASONS_MAX skipped keys: a text like `why`, with its NUL */
    unsigned version;
    uint64_t keys;
    uint64_t expired; /* not in `keys`; skipped, or left to active expiry if the file has a replication ID */
    uint64_t empty;   /* keys skipped as empty */
    uint64_t end;     /* offset after the checksum */
    uint64_t checksum_stored, checksum_computed;
    bool is_checksum_valid; /* also true if the file has no checksum */
    size_t block_count;     /* blocks that were read with the help of the index */
    bool is_second_attempt; /* the first attempt, with the index, has failed */
};

/* Gives a loader; copies `options`. */
struct rdb_loader *rdb_load_new(const struct rdb_load_options *options);

/* Takes the loader, which may be NULL. No thread may be in rdb_load_run. */
void rdb_load_free(struct rdb_loader *loader);

/* Does one thread's share. Every thread calls it once, concurrently. Returns true if the thread has loaded all its
 * keys, and on_item has seen all items. Another thread may still fail the load. */
bool rdb_load_run(struct rdb_loader *loader, unsigned thread);

/* Empties the thread's engines after its rdb_load_run, so that they can be loaded again. */
void rdb_load_discard(const struct rdb_loader *loader, unsigned thread);

/* The result is valid once every thread has returned from rdb_load_run, until rdb_load_free. */
const struct rdb_load_result *rdb_load_result(const struct rdb_loader *loader);
