/* tier_split.c: one table for the whole file, because a stub may move to any shard.
 *
 * The mutex guards only the table. A value cannot leave it during a lookup, because whoever knows its location holds a
 * pin or its stub (I1 of tier_split.h).
 *
 * If a large value had contiguous space, a collection would have to move all of it at once. */
#include "shards/storage/flash/tier_split.h"

#include "core/base/mem.h"

static_assert(sizeof(struct tier_split_head) == 32 && sizeof(struct tier_piece) == 16,
              "the structs are the format");
static_assert(offsetof(struct tier_split, node) == 0, "tier_file_close frees the nodes");

static struct tier_region *split_region(const struct tier_file *file, const struct tier_piece *piece) {
    return tier_file_region(file, tier_location_offset(piece->location));
}

static struct tier_split *split_find_locked(const struct tier_file *file, uint64_t location) {
    return (struct tier_split *)hashtable_find(&file->splits.values, tier_location_hash(location));
}

uint64_t tier_split_add(struct tier_file *file, struct tier_split_head head,
                        const struct tier_piece *pieces) {
    struct tier_split *split = mem_alloc(sizeof *split + head.piece_count * sizeof *pieces);
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < head.piece_count; i++)
        bytes += tier_location_bytes(pieces[i].location);
    must(bytes <= TIER_SPLIT_BYTES_MAX);
    *split = (struct tier_split){.use = TIER_PIN, .head = head};
    memcpy(split->pieces, pieces, head.piece_count * sizeof *pieces);
    pthread_mutex_lock(&file->splits.mutex);
    bool is_taken;
    do {
        if (head.location == 0)
            split->head.location = TIER_SPLIT_BIT | bytes / TIER_UNIT_BYTES << 32 | ++file->splits.serial;
        is_taken = split_find_locked(file, split->head.location) != NULL;
    } while (is_taken && head.location == 0);
    split->node.hash = tier_location_hash(split->head.location);
    if (!is_taken)
        hashtable_add(&file->splits.values, &split->node);
    pthread_mutex_unlock(&file->splits.mutex);
    if (is_taken) {
        mem_free(split);
        return 0;
    }
    for (uint32_t i = 0; i < head.piece_count; i++)
        tier_file_retain(split_region(file, &pieces[i]), TIER_PIN); /* I1 */
    return split->head.location;
}

struct tier_split *tier_split_find(struct tier_file *file, uint64_t location) {
    pthread_mutex_lock(&file->splits.mutex);
    struct tier_split *split = split_find_locked(file, location);
    pthread_mutex_unlock(&file->splits.mutex);
    return split;
}

void tier_split_retain(struct tier_split *split, uint64_t amount) {
    uint64_t before = atomic_fetch_add(&split->use, amount);
    must(before != 0); /* I1 */
}

void tier_split_release(struct tier_file *file, struct tier_split *split, uint64_t amount) {
    uint64_t before = atomic_fetch_sub(&split->use, amount);
    must(before >= amount && (uint32_t)before >= (uint32_t)amount);
    if (before != amount)
        return;
    pthread_mutex_lock(&file->splits.mutex);
    hashtable_remove(&file->splits.values, &split->node);
    pthread_mutex_unlock(&file->splits.mutex);
    for (uint32_t i = 0; i < split->head.piece_count; i++)
        tier_file_release(file, split_region(file, &split->pieces[i]), TIER_PIN); /* I1 */
    mem_free(split);
}

struct tier_piece *tier_split_find_piece(struct tier_file *file, uint64_t location,
                                         uint64_t record_location) {
    struct tier_split *split = tier_location_is_split(location) ? tier_split_find(file, location) : NULL;
    for (uint32_t i = 0; split != NULL && i < split->head.piece_count; i++)
        if (split->pieces[i].location == record_location)
            return &split->pieces[i];
    return NULL;
}
