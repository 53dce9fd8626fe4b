/* busy.c: reads the busy state of all shards. */
#include "shards/request/waiting/busy.h"

#include "core/base/buf.h"
#include "shards/runtime/server.h"
#include "shards/runtime/shard_loads.h"

uint64_t busy_word(const struct server *server, unsigned index) {
    uint64_t found = 0;
    for (unsigned i = 0; i < server->shard_count; i++) {
        uint64_t word = atomic_load_explicit(&server->shards[i]->busy->word, memory_order_acquire);
        if (word != 0 && (i == index || (word & BUSY_IS_GLOBAL)))
            found = word;
    }
    return found;
}

uint64_t busy_any_word(const struct server *server) {
    uint64_t word = 0;
    for (unsigned i = 0; i < server->shard_count && word == 0; i++)
        word = busy_word(server, i);
    return word;
}

bool busy_is_any(const struct server *server) {
    return atomic_load_explicit(&server->busy_shards, memory_order_relaxed) != 0;
}

ATTR_LINK_INLINE bool busy_interrupts_command(const struct shard *shard) {
    return key_locks_has_shard_lock(&shard->locks) && !shard_stops_all(shard) &&
           shard->run->request == NULL && busy_is_any(shard->server);
}

bool busy_is_any_stuck(const struct server *server) {
    for (unsigned i = 0; i < server->shard_count; i++)
        if (atomic_load_explicit(&server->loads->is_stuck[i], memory_order_relaxed))
            return true;
    return false;
}

bool busy_is_caller(const struct server *server, const struct conn *conn) {
    for (unsigned i = 0; i < server->shard_count; i++) {
        const struct busy *busy = server->shards[i]->busy;
        if (atomic_load_explicit(&busy->word, memory_order_acquire) != 0 &&
            atomic_load_explicit(&busy->client, memory_order_relaxed) == (uintptr_t)conn)
            return true;
    }
    return false;
}

const struct reply_err *busy_word_error(uint64_t word) {
    if (word & BUSY_IS_COMMAND)
        return REPLY_ERR_BUSY_COMMAND;
    return word & BUSY_IS_FUNCTION ? REPLY_ERR_BUSY_FUNCTION : REPLY_ERR_BUSY_SCRIPT;
}

void busy_put_word_error(uint64_t word, struct buf *error) {
    buf_put_bytes(error, reply_err_text(busy_word_error(word)));
}

void busy_put_error(const struct server *server, struct buf *error) {
    busy_put_word_error(busy_any_word(server), error);
}
