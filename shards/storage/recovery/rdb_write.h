/* rdb_write.h: writes idle engines to one RDB file, for the import of Redis files, exports and warm restarts.
 *
 * Several threads fill the file in parallel. Unlike a snapshot (snapshot.h), the calls block on I/O, and no command
 * may run meanwhile.
 *   1. One thread calls rdb_write_begin.
 *   2. Each thread calls rdb_write_engine for its engines.
 *   3. One thread calls rdb_write_end. */
#pragma once

#include "core/exec/exec.h"
#include "core/io/io.h"
#include "persist/rdb/snapshot_frame.h"

#include <pthread.h>
#include <stdatomic.h>

struct rdb_write_file {
    struct io_fs *fs;
    int fd;
    enum rdb_target target;
    bool is_compressing, keeps_stubs;
    atomic_uint_fast64_t keys;   /* written so far */
    pthread_mutex_t mutex;       /* guards `frame` while engines are written */
    struct snapshot_frame frame; /* after rdb_write_end, it has the file's version, size and checksum */
};

/* Borrows `fd`, an empty file that is open for writing. Serializes the engine's functions and index definitions. */
void rdb_write_begin(struct rdb_write_file *file, struct io_fs *fs, int fd, const struct config *config,
                     struct rdb_file_info info, const struct engine *engine);

/* Makes the file one that only a warm start loads: stubs are written as such (rdb_stub.h), and values as in the base of
 * an AOF, without compression. Call it before rdb_write_engine. */
void rdb_write_keep_stubs(struct rdb_write_file *file);

/* Adds a field to the header. Call it before rdb_write_engine. */
void rdb_write_add_aux(struct rdb_write_file *file, const char *name, struct bytes value);

/* Writes all keys of the engine. Calls `on_chunk` after each write; an error from it aborts and is returned. */
enum err rdb_write_engine(struct rdb_write_file *file, struct engine *engine, enum err (*on_chunk)(void *ctx),
                          void *ctx) ATTR_MUST_USE;

/* Writes the header and the trailer, and frees the buffers even on failure. The caller fsyncs and closes the file. */
enum err rdb_write_end(struct rdb_write_file *file) ATTR_MUST_USE;

/* Frees the buffers without completing the file. Also allowed on a zeroed struct, and after rdb_write_end. */
void rdb_write_abort(struct rdb_write_file *file);
