/* background_io.h: runs blocking operations on worker threads: one for files (open, rename, unlink, fsync), one for
 * the files of BACKUP, one for name lookups, and one for training the dictionaries of compression.
 *
 * Shard 0 submits an operation and receives its completion as a message, so it never waits for the disk. Without
 * background_io_start, the operation runs inline.
 *
 * Embed the struct in the caller's state. The caller owns it again when `done` is called. */
#pragma once

#include "core/base/link.h"
#include "shards/runtime/message.h"

struct server;
struct shard;

/* Each queue has its own thread, so a name server or a backup volume that does not answer neither delays the server's
 * own files nor looks like a stalled disk. */
enum background_queue {
    BACKGROUND_FILES,
    BACKGROUND_BACKUP,
    BACKGROUND_LOOKUPS,
    BACKGROUND_TRAINING,
    BACKGROUND_QUEUE_COUNT
};

struct background_io {
    enum background_queue queue;
    /* Runs on the worker thread. It must not access shard state, or data that the submitter uses meanwhile. */
    void (*work)(struct background_io *op);
    /* Runs on shard 0 after `work` has returned, possibly during a visit (baton.h). */
    void (*done)(struct shard *shard, struct background_io *op);

    /* The remaining fields are private to background_io.c. */
    struct message message;
    struct link link;
};

/* Creates server->background_workers and server->file_threads. Returns false and sets errno if a thread cannot be
 * created. In either case, call background_io_stop later, which waits for the queued operations. On the main thread. */
bool background_io_start(struct server *server);
void background_io_stop(struct server *server);

/* Queues an operation. The operations of one queue run one at a time, in order. Only shard 0 may call it. */
void background_io_submit(struct shard *shard, struct background_io *op);

/* Stops waiting for the queue's abandonable calls (io_worker.h), so that a hanging lookup cannot delay a shutdown. The
 * abandoned operations still get their `done` call, without a result. Submit nothing to the queue afterwards. Only
 * shard 0 may call it. */
void background_io_abandon(struct shard *shard, enum background_queue queue);

/* Sends a message to shard 0 from a non-shard thread. Returns false, without sending, if its event loop is closed. */
bool background_io_post(struct server *server, struct message *message);
