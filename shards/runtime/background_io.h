/* background_io.h: runs blocking file operations (open, rename, unlink, fsync) on a worker thread.
 *
 * Shard 0 submits an operation and receives its completion as a message, so it never waits for the disk. The
 * simulator runs the operation inline to stay deterministic.
 *
 * Embed the struct in the caller's state. The caller owns it again when `done` is called. */
#pragma once

#include "core/base/link.h"
#include "shards/runtime/message.h"

#include <stdbool.h>

struct server;
struct shard;

struct background_io {
    /* Runs on the worker thread. It must not access shard state, or data that the submitter uses meanwhile. */
    void (*work)(struct background_io *op);
    /* Runs on shard 0, possibly during a visit. */
    void (*done)(struct shard *shard, struct background_io *op);

    /* Private. */
    struct message message;
    struct link link;
};

/* Gives the worker for server->background_worker. Returns NULL and sets errno if no thread can be created. */
struct io_worker *background_io_worker_new(struct server *server);

/* Queues an operation. Operations run one at a time, in order. Shard 0 only. */
void background_io_submit(struct shard *shard, struct background_io *op);

/* Sends a message to shard 0 from a non-shard thread. Returns false, without sending, if its event loop is closed. */
bool background_io_post(struct server *server, struct message *message);
