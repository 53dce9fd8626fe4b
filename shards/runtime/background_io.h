/* background_io.h: a piece of work that may wait for the disk: opening, renaming, removing and syncing files.
 *
 * A shard's thread never waits. Shard 0 sends an errand away; it is done on a worker thread and comes back to
 * shard 0 as a message. In a simulation it is done at once, so that nothing depends on threads.
 *
 * The struct is embedded in what it belongs to; the sender owns it again when `done` is called. */
#pragma once

#include "core/base/link.h"
#include "shards/runtime/message.h"

#include <stdbool.h>

struct server;
struct shard;

struct background_io {
    /* On the worker thread. It may touch what the errand's owner leaves alone meanwhile, and nothing of a shard. */
    void (*work)(struct background_io *errand);
    /* On shard 0, perhaps by a visitor. */
    void (*done)(struct shard *shard, struct background_io *errand);

    /* Private. */
    struct message message;
    struct link link;
};

/* Gives the worker for server->background_worker. NULL: its thread cannot be created, and errno says why. */
struct io_worker *background_io_worker_new(struct server *server);

/* On shard 0. Errands run one at a time, in order. */
void background_io_submit(struct shard *shard, struct background_io *errand);

/* Pushes a message to shard 0 from a thread that is no shard. False: it is not open, nothing was pushed. */
bool background_io_post(struct server *server, struct message *message);
