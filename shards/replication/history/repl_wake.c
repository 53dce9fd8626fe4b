/* repl_wake.c: wakes another shard with an empty message. */
#include "shards/replication/history/repl_wake.h"

#include "core/base/mem.h"
#include "shards/runtime/server.h"

static void on_wake(struct shard *shard, struct message *message) {
    mem_free(message);
    repl_wake(shard);
}

void repl_wake_shard(struct shard *shard, unsigned to) {
    struct message *message = mem_zalloc_uncounted(sizeof *message);
    message->run = on_wake;
    shard_send(shard, to, message);
}

void repl_wake_shards(struct shard *shard, unsigned count) {
    for (unsigned i = 0; i < count && i < shard->server->shard_count; i++)
        repl_wake_shard(shard, i);
}
