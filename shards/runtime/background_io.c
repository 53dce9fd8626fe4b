/* background_io.c: runs file operations on one worker thread, created at start-up.
 *
 * The worker is not a shard. It cannot visit, so it always wakes shard 0. */
#include "shards/runtime/background_io.h"

#include "core/io/io_worker.h"
#include "shards/runtime/delivery.h"
#include "shards/runtime/server.h"

static void background_io_arrive(struct shard *shard, struct message *message) {
    struct background_io *op = CONTAINER_OF(message, struct background_io, message);
    op->done(shard, op);
}

/* The mutex keeps shard 0's event loop from closing, which would strand the message. */
bool background_io_post(struct server *server, struct message *message) {
    struct shard *first = server->shards[0];
    pthread_mutex_lock(&server->start_mutex);
    bool is_open = first->is_open;
    if (is_open)
        delivery_post(first, message);
    pthread_mutex_unlock(&server->start_mutex);
    return is_open;
}

static void background_io_run(void *server, struct link *task) {
    struct background_io *op = CONTAINER_OF(task, struct background_io, link);
    op->work(op);
    must(background_io_post(server, &op->message)); /* shard 0 drains operations before it stops */
}

struct io_worker *background_io_worker_new(struct server *server) {
    return io_worker_new("basalt-files", background_io_run, server);
}

void background_io_submit(struct shard *shard, struct background_io *op) {
    must(shard->index == 0);
    op->message.run = background_io_arrive;
    if (shard->server->background_worker) {
        io_worker_submit(shard->server->background_worker, &op->link);
        return;
    }
    op->work(op);
    shard_send(shard, 0, &op->message);
}
