/* errand.c: a thread for each errand. They are rare (a few for each snapshot), so none is kept.
 *
 * The message is pushed by a thread that is no shard: it looks at the order lock as every sender does (order_lock.h,
 * R2), and wakes shard 0 itself, because it cannot act for it. */
#include "shards/errand.h"

#include "shards/delivery.h"
#include "shards/server.h"

#include <sched.h>
#include <signal.h>
#include <unistd.h>

static void errand_arrive(struct shard *shard, struct message *message) {
    struct errand *errand = CONTAINER_OF(message, struct errand, message);
    if (errand->has_thread)
        pthread_join(errand->thread, NULL); /* it has nothing left to do */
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

static void *errand_main(void *context) {
    struct errand *errand = context;
    errand->work(errand);
    must(errand_post(errand->server, &errand->message)); /* shard 0 waits for its errands before it ends */
    return NULL;
}

/* It runs wherever the process may, not on the processor of the shard that began it. */
static bool errand_start(struct errand *errand) {
    sigset_t all, old;
    cpu_set_t cpus;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &old);
    bool ok = pthread_create(&errand->thread, NULL, errand_main, errand) == 0;
    pthread_sigmask(SIG_SETMASK, &old, NULL);
    if (ok && sched_getaffinity(getpid(), sizeof cpus, &cpus) == 0)
        (void)pthread_setaffinity_np(errand->thread, sizeof cpus, &cpus);
    return ok;
}

void errand_send(struct shard *shard, struct errand *errand) {
    must(shard->index == 0);
    errand->server = shard->server;
    errand->message.run = errand_arrive;
    errand->has_thread = shard->server->sim == NULL;
    if (errand->has_thread && errand_start(errand))
        return;
    errand->has_thread = false;
    errand->work(errand);
    shard_send(shard, 0, &errand->message);
}
