/* prefix_sample.c: a binary heap of the keys with the highest priorities.
 *
 *   I1  No key in the heap has a lower priority than its parent.
 *
 * There is one sample for the server. One for each shard would multiply the memory, or give a hash tag only its shard's
 * part. The counts that follow are kept by each shard, because shared ones would be written for each key. */
#include "shards/server/prefixes/prefix_sample.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "shards/server/prefixes/key_segment.h"

/* Not the server's random seed, so that equal data gives equal groups on every server. */
#define PRIORITY_SEED UINT64_C(0x70726566697865)

void prefix_sample_offer(const struct prefix_sample *sample, int db, struct bytes key, uint64_t bytes,
                         struct prefix_candidates *candidates) {
    uint64_t hash = keyhash_hash(key, PRIORITY_SEED + (uint64_t)db);
    double priority = (double)bytes / ((double)((hash >> 11) + 1) * 0x1p-53);
    if (priority <= sample->threshold)
        return;
    struct bytes name = key_segment_name(key);
    struct sampled_key *copy = mem_alloc(sizeof *copy + name.len);
    *copy = (struct sampled_key){priority, bytes, db, (uint8_t)name.len};
    memcpy(copy->name, name.ptr, name.len);
    DYNARRAY_PUSH(candidates, copy);
}

static void heap_push(struct prefix_sample *sample, struct sampled_key *key) {
    DYNARRAY_PUSH(&sample->heap, key);
    struct sampled_key **keys = sample->heap.items;
    size_t at = sample->heap.count - 1;
    for (; at != 0 && keys[(at - 1) / 2]->priority > key->priority; at = (at - 1) / 2) /* I1 */
        keys[at] = keys[(at - 1) / 2];
    keys[at] = key;
    sample->bytes += mem_usable(key) + sizeof(struct sampled_key *);
}

struct sampled_key *prefix_sample_pop(struct prefix_sample *sample) {
    struct sampled_key **keys = sample->heap.items;
    struct sampled_key *lowest = keys[0], *last = DYNARRAY_POP(&sample->heap);
    size_t at = 0, count = sample->heap.count;
    for (size_t child = 1; child < count; at = child, child = 2 * at + 1) { /* I1 */
        child += child + 1 < count && keys[child + 1]->priority < keys[child]->priority;
        if (keys[child]->priority >= last->priority)
            break;
        keys[at] = keys[child];
    }
    keys[at] = last;
    sample->bytes -= mem_usable(lowest) + sizeof(struct sampled_key *);
    return lowest;
}

void prefix_sample_merge(struct prefix_sample *sample, struct prefix_candidates *candidates) {
    for (size_t i = 0; i < candidates->count; i++) {
        struct sampled_key *key = candidates->items[i];
        if (key->priority <= sample->threshold) {
            mem_free(key);
            continue;
        }
        if (sample->heap.count == PREFIX_SAMPLE_KEYS)
            mem_free(prefix_sample_pop(sample));
        heap_push(sample, key);
        if (sample->heap.count == PREFIX_SAMPLE_KEYS)
            sample->threshold = sample->heap.items[0]->priority;
    }
    DYNARRAY_DEINIT(candidates);
}

void prefix_candidates_deinit(struct prefix_candidates *candidates) {
    for (size_t i = 0; i < candidates->count; i++)
        mem_free(candidates->items[i]);
    DYNARRAY_DEINIT(candidates);
}
