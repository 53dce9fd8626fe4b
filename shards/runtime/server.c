/* server.c: random identifiers and the stop request. */
#include "shards/runtime/server.h"

#include <sys/random.h>
#include <unistd.h>

uint64_t server_random(void) {
    uint64_t value = 0;
    if (getrandom(&value, sizeof value, 0) != (ssize_t)sizeof value)
        value = (uint64_t)time(NULL) ^ ((uint64_t)getpid() << 32);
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
