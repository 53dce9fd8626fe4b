/* tier_wanted.c: a sorted array of the hashes of the keys that the holder of the shard lock declares. */
#include "shards/storage/flash/tier_wanted.h"

#include "core/base/mem.h"
#include "shards/request/inflight/request_keys.h"
#include "shards/storage/flash/tier_state.h"

#include <stdlib.h>

static int wanted_compare(const void *a, const void *b) {
    uint64_t first = *(const uint64_t *)a, second = *(const uint64_t *)b;
    return (first > second) - (first < second);
}

void tier_wanted_begin(struct shard *shard, const struct request *r) {
    struct tier *tier = shard->tier;
    uint64_t first;
    must(tier->wanted.hashes == NULL);
    unsigned count = request_key_hashes(shard, r, &first, 1);
    if (count == 0)
        return;
    tier->wanted.hashes = mem_alloc(count * sizeof first);
    tier->wanted.count = request_key_hashes(shard, r, tier->wanted.hashes, count);
    qsort(tier->wanted.hashes, count, sizeof first, wanted_compare);
}

void tier_wanted_end(struct shard *shard) {
    mem_free(shard->tier->wanted.hashes);
    shard->tier->wanted.hashes = NULL;
}

bool tier_wanted__has(const struct tier *tier, uint64_t hash) {
    return key_locks_is_in_use(&tier->shard->locks, hash) ||
           (tier->wanted.hashes != NULL &&
            bsearch(&hash, tier->wanted.hashes, tier->wanted.count, sizeof hash, wanted_compare) != NULL);
}
