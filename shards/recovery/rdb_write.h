/* rdb_write.h: writing engines at rest into one RDB file: when a server takes over what Redis left, and for exports.
 *
 * Several threads fill the file side by side, each with the keys of its engines. Unlike a snapshot (snapshot.h) this
 * waits for the disk and for nobody else: no command may run meanwhile.
 *
 *     rdb_write_begin(&file, ...);                 one thread
 *     rdb_write_engine(&file, engine, ...);        each thread, for its engines
 *     rdb_write_end(&file);                        one thread */
#pragma once

#include "core/exec/exec.h"
#include "core/io/io.h"
#include "core/rdb/rdb_file_writer.h"

#include <stdatomic.h>

struct rdb_write_file {
    struct io_fs *fs;
    int fd;
    bool is_compressing;
    struct buf head;              /* what follows the magic */
    atomic_uint_fast64_t end;     /* of what has a place in the file */
    atomic_uint_fast64_t sum;     /* snapshot_sum_of_block of all blocks */
    atomic_uint_fast64_t version; /* that the values need */
    atomic_uint_fast64_t keys;
    uint64_t bytes; /* after the end: size and checksum of the file */
    uint64_t crc;
};

struct function_store;

/* Makes the file anew; it begins with these libraries of functions. After a failure nothing is open. */
enum err rdb_write_begin(struct rdb_write_file *file, struct io_fs *fs, const char *path,
                         const struct config *config, const struct rdb_file_info *info,
                         struct function_store *functions) ATTR_MUST_USE;

/* Writes all keys of the engine. `on_piece` is called now and then; anything but ERR_OK ends it. */
enum err rdb_write_engine(struct rdb_write_file *file, struct engine *engine, enum err (*on_piece)(void *ctx),
                          void *ctx) ATTR_MUST_USE;

/* Completes the file and puts it on the disk; its name in the folder is the caller's business. Closes it in any
 * case. */
enum err rdb_write_end(struct rdb_write_file *file) ATTR_MUST_USE;

/* Closes a file that is given up. */
void rdb_write_abort(struct rdb_write_file *file);
