/* lent.c: the lent keys of a transaction. Up to LENT_LINEAR_MAX keys are searched linearly; larger sets use an
 * open-addressing index that is at most half full. */
#include "core/exec/lent.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"

enum { LENT_LINEAR_MAX = 16 };

void lent_index_init(struct lent_index *index, unsigned key_count_max) {
    *index = (struct lent_index){0};
    if (key_count_max <= LENT_LINEAR_MAX)
        return;
    index->slot_count = 2 * LENT_LINEAR_MAX;
    while (index->slot_count < 2 * key_count_max)
        index->slot_count *= 2;
    index->slots = mem_zalloc(index->slot_count * sizeof *index->slots);
}

void lent_index_deinit(struct lent_index *index) {
    mem_free(index->slots);
    *index = (struct lent_index){0};
}

void lent_index_add(struct lent_index *index, const struct lent_key *keys, unsigned at) {
    if (!index->slots)
        return;
    unsigned slot = (unsigned)keys[at].hash & (index->slot_count - 1);
    while (index->slots[slot])
        slot = (slot + 1) & (index->slot_count - 1);
    index->slots[slot] = at + 1;
}

static bool lent_key_equals(const struct lent_key *lent, int db, struct bytes key) {
    return lent->db == db && bytes_equal(lent->key, key);
}

unsigned lent_index_find(const struct lent_index *index, const struct lent_key *keys, unsigned count, int db,
                         struct bytes key, uint64_t hash) {
    unsigned at = 0;
    if (!index->slots) {
        while (at < count && !lent_key_equals(&keys[at], db, key))
            at++;
        return at;
    }
    unsigned slot = (unsigned)hash & (index->slot_count - 1);
    for (; (at = index->slots[slot]) != 0; slot = (slot + 1) & (index->slot_count - 1))
        if (lent_key_equals(&keys[at - 1], db, key))
            return at - 1;
    return count;
}

void lent_set_init(struct lent_set *set, unsigned key_count, unsigned owner_count, uint64_t hash_seed) {
    set->keys = mem_zalloc(key_count * sizeof *set->keys);
    set->key_count = key_count;
    set->hash_seed = hash_seed;
    lent_index_init(&set->index, key_count);
    set->effects = mem_zalloc(owner_count * sizeof *set->effects);
    set->owner_count = owner_count;
    set->only_key = NULL;
    for (unsigned i = 0; i < owner_count; i++)
        set->effects[i].db = -1;
}

void lent_set_deinit(struct lent_set *set) {
    for (unsigned i = 0; i < set->key_count; i++)
        entry_free(set->keys[i].entry);
    for (unsigned i = 0; i < set->owner_count; i++)
        buf_deinit(&set->effects[i].text);
    lent_index_deinit(&set->index);
    mem_free(set->keys);
    mem_free(set->effects);
    *set = (struct lent_set){0};
}

struct lent_key *lent_set_find(struct lent_set *set, int db, struct bytes key) {
    uint64_t hash = set->index.slots ? keyhash_hash(key, set->hash_seed) : 0;
    unsigned at = lent_index_find(&set->index, set->keys, set->key_count, db, key, hash);
    return at < set->key_count ? &set->keys[at] : NULL;
}
