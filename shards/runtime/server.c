/* server.c: random identifiers, the stop request and the published role. */
#include "shards/runtime/server.h"

#include "core/io/io_system.h"

#include <stdio.h>
#include <sys/random.h>
#include <unistd.h>

uint64_t server_random(void) {
    uint64_t value = 0;
    if (getrandom(&value, sizeof value, 0) != (ssize_t)sizeof value)
        value = (uint64_t)io_clock_ns(CLOCK_REALTIME) ^ ((uint64_t)getpid() << 32);
    return YIELD_RANDOM(value);
}

void server_make_id(char *id) {
    for (int i = 0; i < RUN_ID_CHARS; i += 8) {
        uint64_t bits = server_random();
        num_hex(id + i, &bits, 8);
    }
}

void server_stop(struct server *server) {
    atomic_store_explicit(&server->is_stopping, true, memory_order_release);
    pthread_mutex_lock(&server->start_mutex); /* keeps the event loops open */
    for (unsigned i = 0; i < server->shard_count; i++)
        if (server->shards[i]->is_open)
            io_wake(server->shards[i]->io);
    pthread_mutex_unlock(&server->start_mutex);
}

bool server_cancel_stop_signal(struct server *server) {
    return atomic_exchange(&server->stop_signal, 0) != 0;
}

void server_set_primary(struct server *server, const char *host, int port) {
    bool is_replica = host[0] != '\0';
    pthread_mutex_lock(&server->redirect.mutex);
    server->redirect.address[0] = '\0';
    if (is_replica)
        snprintf(server->redirect.address, sizeof server->redirect.address, "%.255s:%d", host, port);
    pthread_mutex_unlock(&server->redirect.mutex);
    atomic_store(&server->is_replica, is_replica);
    atomic_store(&server->logger.is_replica, is_replica);
}

bool server_put_redirect(struct server *server, struct buf *error) {
    if (!atomic_load(&server->is_replica))
        return false;
    pthread_mutex_lock(&server->redirect.mutex);
    bool is_replica = server->redirect.address[0] != '\0';
    if (is_replica)
        buf_printf(error, "REDIRECT %s", server->redirect.address);
    pthread_mutex_unlock(&server->redirect.mutex);
    return is_replica;
}
