/* background_io.c: one worker thread per queue, created at start-up.
 *
 * A worker is not a shard, so it cannot run shard 0's inbox itself (a visit; baton.h). It always wakes shard 0
 * instead. */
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

bool background_io_start(struct server *server) {
    static const char *const names[BACKGROUND_QUEUE_COUNT] = {[BACKGROUND_FILES] = "basalt-files",
                                                              [BACKGROUND_BACKUP] = "basalt-backup",
                                                              [BACKGROUND_LOOKUPS] = "basalt-dns",
                                                              [BACKGROUND_TRAINING] = "basalt-train"};
    for (unsigned queue = 0; queue < BACKGROUND_QUEUE_COUNT; queue++) {
        server->background_workers[queue] = io_worker_new(names[queue], background_io_run, server);
        if (server->background_workers[queue] == NULL)
            return false;
    }
    server->file_threads = io_threads_new(server->shard_count);
    return server->file_threads != NULL;
}

void background_io_stop(struct server *server) {
    io_threads_release(server->file_threads);
    server->file_threads = NULL;
    for (unsigned queue = 0; queue < BACKGROUND_QUEUE_COUNT; queue++) {
        io_worker_free(server->background_workers[queue]);
        server->background_workers[queue] = NULL;
    }
}

void background_io_submit(struct shard *shard, struct background_io *op) {
    must(shard->index == 0);
    op->message.run = background_io_arrive;
    struct io_worker *worker = shard->server->background_workers[op->queue];
    if (worker != NULL) {
        io_worker_submit(worker, &op->link);
        return;
    }
    op->work(op);
    shard_send(shard, 0, &op->message);
}

void background_io_abandon(struct shard *shard, enum background_queue queue) {
    struct link unfinished;
    link_init_head(&unfinished);
    if (shard->server->background_workers[queue] != NULL)
        io_worker_abandon(shard->server->background_workers[queue], &unfinished);
    LINK_POP_EACH (struct background_io, op, &unfinished, link)
        background_io_arrive(shard, &op->message);
}
