/* lent.c: the lent keys of a transaction. Up to LENT_LINEAR_MAX keys are searched linearly; larger sets use an
 * open-addressing index that is at most half full. */
#include "core/exec/lent.h"

#include "core/base/keyhash.h"

enum { LENT_LINEAR_MAX = 16 };

static unsigned lent_slot_count(struct lent_size size) {
    if (size.key_count_max <= LENT_LINEAR_MAX)
        return 0;
    unsigned count = 2 * LENT_LINEAR_MAX;
    while (count < 2 * size.key_count_max)
        count *= 2;
    return count;
}

size_t lent_set_bytes(struct lent_size size) {
    return size.key_count_max * sizeof(struct lent_key) + size.owner_count * sizeof(struct lent_effects) +
           lent_slot_count(size) * sizeof(uint32_t);
}

void lent_set_init(struct lent_set *set, struct lent_size size, void *memory, uint64_t hash_seed) {
    *set = (struct lent_set){.keys = memory,
                             .slot_count = lent_slot_count(size),
                             .hash_seed = hash_seed,
                             .owner_count = size.owner_count};
    set->effects = (void *)(set->keys + size.key_count_max);
    set->slots = (void *)(set->effects + size.owner_count);
    for (unsigned i = 0; i < size.owner_count; i++)
        set->effects[i].db = -1;
}

static bool lent_key_equals(const struct lent_key *lent, int db, struct bytes key) {
    return lent->db == db && bytes_equal_short(lent->key, key);
}

/* The slot that has the key, or else the empty one where it belongs. */
static uint32_t *lent_probe(const struct lent_set *set, int db, struct bytes key, uint64_t hash) {
    unsigned mask = set->slot_count - 1, slot = (unsigned)hash & mask;
    while (set->slots[slot] != 0 && !lent_key_equals(&set->keys[set->slots[slot] - 1], db, key))
        slot = (slot + 1) & mask;
    return &set->slots[slot];
}

ATTR_NOINLINE static struct lent_key *lent_find_late(const struct lent_set *set, int db, struct bytes key) {
    struct hashtable_node *node = hashtable_find(set->late_keys, keyhash_hash(key, set->hash_seed));
    for (; node != NULL; node = hashtable_find_next(node)) {
        struct lent_key *late = &CONTAINER_OF(node, struct lent_late_key, node)->key;
        if (lent_key_equals(late, db, key))
            return late;
    }
    return NULL;
}

struct lent_key *lent_set_find(struct lent_set *set, int db, struct bytes key) {
    if (set->slot_count != 0) {
        uint32_t at = *lent_probe(set, db, key, keyhash_hash(key, set->hash_seed));
        return at != 0 ? &set->keys[at - 1] : NULL;
    }
    for (unsigned at = 0; at < set->key_count; at++)
        if (lent_key_equals(&set->keys[at], db, key))
            return &set->keys[at];
    return UNLIKELY(set->late_keys != NULL) ? lent_find_late(set, db, key) : NULL;
}

struct lent_key *lent_set_add(struct lent_set *set, int db, struct bytes key, unsigned owner) {
    uint64_t hash = keyhash_hash(key, set->hash_seed);
    uint32_t *slot = set->slot_count != 0 ? lent_probe(set, db, key, hash) : NULL;
    if (slot != NULL ? *slot != 0 : lent_set_find(set, db, key) != NULL)
        return NULL;
    struct lent_key *added = &set->keys[set->key_count++];
    *added = (struct lent_key){.key = key, .hash = hash, .db = db, .owner = owner};
    if (slot != NULL)
        *slot = set->key_count;
    return added;
}
