/* request_keys.c: hashes the keys of a request, including those of a queued transaction. */
#include "shards/request/inflight/request_keys.h"

#include "core/base/keyhash.h"
#include "core/command/command.h"
#include "core/handlers/generic/sort_plan.h"
#include "shards/request/inflight/linked_keys.h"
#include "shards/request/inflight/multi_batch.h"
#include "shards/runtime/hooks.h"
#include "shards/runtime/server.h"
#include "shards/runtime/shard.h"

unsigned request_key_hashes(const struct shard *shard, const struct request *r, uint64_t *hashes,
                            unsigned max) {
    if (r->command->scope == SCOPE_ALL)
        return 0;
    if (r->command->scope == SCOPE_SUBSCRIBERS) {
        hashes[0] = KEY_LOCKS_SUBSCRIBERS;
        return 1;
    }
    if (r->multi != NULL)
        return multi_batch_key_hashes(r->multi, shard->engine.hash_seed, hashes, max);
    struct command_keys keys;
    command_keys_init(&keys);
    unsigned count = 0;
    if (command_keys_find(r->command, r->argc, r->argv, &keys))
        for (; count < (unsigned)keys.count; count++)
            if (count < max)
                hashes[count] = keyhash_hash(r->argv[keys.index[count]], shard->engine.hash_seed);
    command_keys_deinit(&keys);
    return count;
}

bool request_finds_keys(const struct command *command, int argc, const struct bytes *argv) {
    return UNLIKELY(command_has(command, TRAIT_FINDS_KEYS | TRAIT_KEY_PATTERNS)) &&
           (command_has(command, TRAIT_FINDS_KEYS) || sort_plan_has_patterns(command, argc, argv));
}

static bool has_undeclared_keys(struct shard *shard, const struct command *command, int argc,
                                const struct bytes *argv) {
    return command->scope == SCOPE_ALL || request_finds_keys(command, argc, argv) ||
           linked_keys_find(shard, command, argc, argv) != LINKED_NONE ||
           (command->group == GROUP_SCRIPTING &&
            !shard->server->hooks->has_declared_keys(shard, command, argv));
}

bool request_has_undeclared_keys(struct shard *shard, const struct request *r) {
    if (r->multi == NULL)
        return has_undeclared_keys(shard, r->command, r->argc, r->argv);
    const struct multi_batch *batch = r->multi;
    for (unsigned i = 0; i < batch->count; i++) {
        const struct multi_batch_item *item = &batch->items[i];
        if (has_undeclared_keys(shard, item->command, item->argc, item->argv))
            return true;
    }
    return false;
}
