/* request_keys.c: hashes the keys of a request, including those of a queued transaction. */
#include "shards/request/request_keys.h"

#include "core/base/keyhash.h"
#include "core/command/command.h"
#include "shards/request/exec_batch.h"
#include "shards/runtime/shard.h"

unsigned request_key_hashes(const struct shard *shard, const struct request *r, uint64_t *hashes,
                            unsigned max) {
    if (r->command->scope == SCOPE_ALL)
        return 0;
    if (r->command->id == COMMAND_EXEC)
        return exec_batch_key_hashes(exec_batch_of(r->argc, r->argv), shard->engine.hash_seed, hashes, max);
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
