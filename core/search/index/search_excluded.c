/* search_excluded.c: a table finds an excluded hash by its key, and postings order the hashes by time.
 *
 *   I1  Each key has exactly one posting. */
#include "core/search/index/search_excluded.h"

#include "core/search/index/search_memory.h"

enum { FREE_EXCLUDED_WORK = 1000 };

struct excluded_key {
    struct hashtable_node node;
    struct search_posting posting;
    size_t len;
    char text[];
};

void search_excluded_add(struct search_excluded *set, struct bytes key, uint64_t hash, int64_t due_ms) {
    if (due_ms == INT64_MAX)
        return;
    struct excluded_key *added = search_memory_count(set->keys.bytes, mem_alloc(sizeof *added + key.len));
    *added = (struct excluded_key){.node.hash = hash, .posting.value = (uint64_t)due_ms, .len = key.len};
    bytes_copy_short(added->text, key);
    added->posting.number = search_table_add(&set->keys, &added->node);
    search_postings_add(&set->due, added->posting, set->keys.bytes); /* I1 */
}

static void free_excluded(struct search_excluded *set, struct excluded_key *key) {
    search_postings_remove(&set->due, key->posting, set->keys.bytes); /* I1 */
    search_table_remove(&set->keys, key->posting.number);
    search_memory_free(set->keys.bytes, key);
}

void search_excluded_remove(struct search_excluded *set, struct bytes key, uint64_t hash) {
    for (struct hashtable_node *n = hashtable_find(&set->keys.by_hash, hash); n; n = hashtable_find_next(n)) {
        struct excluded_key *found = CONTAINER_OF(n, struct excluded_key, node);
        if (bytes_equal(bytes_of(found->text, found->len), key)) {
            free_excluded(set, found);
            return;
        }
    }
}

bool search_excluded_find_due(const struct search_excluded *set, int64_t now_ms, struct bytes *key_out) {
    *key_out = BYTES_NONE;
    if (set->due.count == 0)
        return false;
    const struct excluded_key *first = search_table_find(&set->keys, search_postings_first(&set->due).number);
    *key_out = bytes_of(first->text, first->len);
    return (int64_t)first->posting.value <= now_ms;
}

bool search_excluded_clear_step(struct search_excluded *set, struct budget *budget) {
    while (set->keys.end > 0) {
        free_excluded(set, search_table_find(&set->keys, set->keys.end - 1));
        if (!budget_spend(budget, FREE_EXCLUDED_WORK))
            return false;
    }
    return true;
}

size_t search_excluded_check(const struct search_excluded *set) {
    must(set->due.count == set->keys.by_hash.count); /* I1 */
    return search_table_check(&set->keys) + search_postings_check(&set->due);
}
