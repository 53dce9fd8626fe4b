/* keyspace_defrag.c: scans a few keys at a time, and finds each again by its hash for as many steps as it needs.
 *
 * The table itself is not moved: bucket_pool.h keeps it compact. */
#include "core/keyspace/keyspace_defrag.h"

#include "core/keyspace/keyspace_internal.h"

enum { DEFRAG_SCAN_KEYS = 16 };

static void defrag_collect(void *ctx, struct entry *e, uint64_t hash) {
    (void)e;
    buf_put(ctx, &hash, sizeof hash);
}

/* Returns true when the key is finished. */
static bool defrag_key(struct keyspace *ks, struct keyspace_defrag *pass, uint64_t hash,
                       struct mem_defrag *defrag) {
    struct entry *before = keyspace__find_hash(ks, hash);
    if (!before || (pass->is_pinned && pass->is_pinned(pass->ctx, hash)))
        return true;
    struct entry *e = before;
    uint64_t hits = defrag->hits;
    bool is_done = entry_defrag(&e, &pass->cursor, defrag);
    pass->has_moved |= defrag->hits != hits;
    if (e != before) {
        struct directory_handle handle = directory_open(&ks->directory, hash);
        struct segment_pos pos = segment_locate(&handle.segment, hash, BYTES_NONE, before);
        must(pos.found);
        segment_replace(&handle.segment, pos, e);
        prefetch_cache_invalidate(&ks->prefetched, before);
    }
    return is_done;
}

bool keyspace_defrag_step(struct keyspace *ks, struct keyspace_defrag *pass, struct mem_defrag *defrag) {
    while (defrag->effort_left > 0 && ks->snapshot == NULL) {
        if (pass->hashes.len != 0) {
            uint64_t hash;
            memcpy(&hash, pass->hashes.ptr + pass->hashes.len - sizeof hash, sizeof hash);
            if (!defrag_key(ks, pass, hash, defrag))
                return false;
            pass->hashes.len -= sizeof hash;
            pass->key_hits += pass->has_moved;
            pass->key_misses += !pass->has_moved;
            pass->has_moved = false;
            pass->cursor = (struct value_cursor){0};
        } else if (pass->position != KEYSPACE_POSITION_END) {
            pass->position = keyspace_scan(ks, pass->position, DEFRAG_SCAN_KEYS,
                                           (struct keyspace_visitor){defrag_collect, &pass->hashes});
            defrag->effort_left -= DEFRAG_SCAN_KEYS;
        } else if (!ks->slot_index || slot_index_defrag(ks->slot_index, &pass->index_cursor, defrag)) {
            keyspace_defrag_reset(pass);
            return true;
        }
    }
    return false;
}

void keyspace_defrag_reset(struct keyspace_defrag *pass) {
    buf_deinit(&pass->hashes);
    pass->position = pass->index_cursor = 0;
    pass->cursor = (struct value_cursor){0};
    pass->has_moved = false;
}
