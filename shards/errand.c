/* errand.c: runs errands on one worker that is created at start-up.
 *
 * The message is pushed by a thread that is no shard: it looks at the order lock as every sender does (order_lock.h,
 * R2), and wakes shard 0 itself, because it cannot act for it. */
#include "shards/errand.h"

#include "core/io/io_worker.h"
#include "shards/delivery.h"
#include "shards/server.h"

static void errand_arrive(struct shard *shard, struct message *message) {
    struct errand *errand = CONTAINER_OF(message, struct errand, message);
    errand->done(shard, errand);
}

/* The mutex keeps the io open: once it is closed, nobody would take the message. */
bool errand_post(struct server *server, struct message *message) {
    struct shard *first = server->shards[0];
    pthread_mutex_lock(&server->start_mutex);
    bool is_open = first->is_open;
    if (is_open)
        delivery_post(first, message);
    pthread_mutex_unlock(&server->start_mutex);
    return is_open;
}

static void errand_run(void *server, struct link *task) {
    struct errand *errand = CONTAINER_OF(task, struct errand, link);
    errand->work(errand);
    must(errand_post(server, &errand->message)); /* shard 0 waits for its errands before it ends */
}

struct io_worker *errand_worker_new(struct server *server) {
    return io_worker_new("basalt-files", errand_run, server);
}

void errand_send(struct shard *shard, struct errand *errand) {
    must(shard->index == 0);
    errand->message.run = errand_arrive;
    if (shard->server->errand_worker) {
        io_worker_submit(shard->server->errand_worker, &errand->link);
        return;
    }
    errand->work(errand);
    shard_send(shard, 0, &errand->message);
}
