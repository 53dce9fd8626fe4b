/* callback.c: a callback travels in a batch, as a request whose only argument is its address. */
#include "shards/runtime/callback.h"

#include "shards/runtime/shard.h"

void callback_send(struct shard *shard, unsigned to, struct callback *callback, unsigned part,
                   uint16_t flags) {
    shard_assert_own_thread(shard);
    struct bytes arg = bytes_of(&callback, sizeof callback);
    struct request r = {
        .command = command_get(COMMAND_PING),
        .argv = &arg,
        .argc = 1,
        .flags = flags | REQUEST_CALLBACK,
        .to = {.part = (uint16_t)part, .coordinator = (uint16_t)shard->index},
    };
    outbox_add_part(shard, to, &r);
}

void callback_run(struct shard *shard, const struct request *r) {
    struct callback *callback;
    must(r->argc == 1 && r->argv[0].len == sizeof callback);
    memcpy(&callback, r->argv[0].ptr, sizeof callback);
    callback->run(shard, callback);
}
