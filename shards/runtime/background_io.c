/* background_io.c: runs errands on one worker that is created at start-up.
 *
 * The message is pushed by a thread that is no shard: it looks at the order lock as every sender does (order_lock.h,
 * R2), and wakes shard 0 itself, because it cannot act for it. */
#include "shards/runtime/background_io.h"

#include "core/io/io_worker.h"
#include "shards/runtime/delivery.h"
#include "shards/runtime/server.h"

static void background_io_arrive(struct shard *shard, struct message *message) {
    struct background_io *errand = CONTAINER_OF(message, struct background_io, message);
    errand->done(shard, errand);
}

/* The mutex keeps the io open: once it is closed, nobody would take the message. */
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
    struct background_io *errand = CONTAINER_OF(task, struct background_io, link);
    errand->work(errand);
    must(background_io_post(server, &errand->message)); /* shard 0 waits for its errands before it ends */
}

struct io_worker *background_io_worker_new(struct server *server) {
    return io_worker_new("basalt-files", background_io_run, server);
}

void background_io_submit(struct shard *shard, struct background_io *errand) {
    must(shard->index == 0);
    errand->message.run = background_io_arrive;
    if (shard->server->background_worker) {
        io_worker_submit(shard->server->background_worker, &errand->link);
        return;
    }
    errand->work(errand);
    shard_send(shard, 0, &errand->message);
}
