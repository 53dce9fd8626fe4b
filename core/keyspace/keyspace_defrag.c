/* keyspace_defrag.c: scans one subtable at a time, so that the cache misses of its entries overlap.
 *
 * An entry that contains its value is moved during the scan. An entry with a long string or an object is only noted. It
 * is then looked up by its hash in each step, for as many steps as its value needs.
 *
 * The table itself is not moved: bucket_pool.h keeps it compact. */
#include "core/keyspace/keyspace_defrag.h"

#include "core/keyspace/keyspace_internal.h"

static bool defrag_is_pinned(const struct keyspace_defrag *pass, uint64_t hash) {
    return pass->is_pinned && pass->is_pinned(pass->ctx, hash);
}

static void defrag_subtable(struct keyspace *ks, struct keyspace_defrag *pass, struct mem_defrag *defrag) {
    uint64_t first_hash = pass->position << (64 - KEYSPACE_POSITION_BITS);
    struct directory_handle handle = directory_open(&ks->directory, first_hash);
    struct subtable *s = &handle.subtable;
    subtable_prefetch(s, false);
    for (uint32_t i = 0; i < subtable_slot_count(s); i++) {
        struct entry *before = bucket_word_entry(subtable_slot_word(s, i));
        if (!before)
            continue;
        uint64_t hash = keyspace_hash(ks, entry_key(before));
        if (entry_payload(before) == ENTRY_BIG || entry_payload(before) == ENTRY_OBJECT) {
            DYNARRAY_PUSH(&pass->hashes, hash);
            continue;
        }
        struct entry *e = defrag_is_pinned(pass, hash) ? before : mem_defrag(defrag, before);
        pass->key_hits += e != before;
        pass->key_misses += e == before;
        if (e != before) {
            subtable_replace(s, subtable_pos_of_slot(s, i), e);
            prefetch_cache_invalidate(ks->prefetched, before);
        }
    }
    uint64_t next_hash = directory_next_hash(&handle, first_hash);
    pass->position = next_hash == 0 ? KEYSPACE_POSITION_END : keyspace_position(next_hash);
    budget_charge(defrag->budget, BUDGET_BLOCK_WORK);
}

/* Continues to defragment the key with this hash. Returns true when the key is finished, gone or pinned. */
static bool defrag_key(struct keyspace *ks, struct keyspace_defrag *pass, uint64_t hash,
                       struct mem_defrag *defrag) {
    struct entry *before = keyspace__find_hash(ks, hash);
    if (!before || defrag_is_pinned(pass, hash))
        return true;
    struct entry *e = before;
    uint64_t hits = defrag->hits;
    bool is_done = entry_defrag(&e, &pass->cursor, defrag);
    pass->has_moved |= defrag->hits != hits;
    if (e != before) {
        struct directory_handle handle = directory_open(&ks->directory, hash);
        struct subtable_pos pos = subtable_locate(&handle.subtable, hash, BYTES_NONE, before);
        must(pos.found);
        subtable_replace(&handle.subtable, pos, e);
        prefetch_cache_invalidate(ks->prefetched, before);
    }
    return is_done;
}

bool keyspace_defrag_step(struct keyspace *ks, struct keyspace_defrag *pass, struct mem_defrag *defrag) {
    while (budget_has_left(defrag->budget)) {
        if (pass->hashes.count != 0) {
            if (!defrag_key(ks, pass, DYNARRAY_LAST(&pass->hashes), defrag))
                return false;
            pass->hashes.count--;
            pass->key_hits += pass->has_moved;
            pass->key_misses += !pass->has_moved;
            pass->has_moved = false;
            pass->cursor = (struct value_cursor){0};
        } else if (pass->position != KEYSPACE_POSITION_END) {
            defrag_subtable(ks, pass, defrag);
        } else if (!ks->slot_index || slot_index_defrag(ks->slot_index, &pass->index_cursor, defrag)) {
            keyspace_defrag_reset(pass);
            return true;
        }
    }
    return false;
}

void keyspace_defrag_reset(struct keyspace_defrag *pass) {
    DYNARRAY_DEINIT(&pass->hashes);
    pass->position = pass->index_cursor = 0;
    pass->cursor = (struct value_cursor){0};
    pass->has_moved = false;
}
