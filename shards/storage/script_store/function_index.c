/* function_index.c: one hash table for both kinds of name, with a case-insensitive hash. */
#include "shards/storage/script_store/function_index.h"

#include "core/base/mem.h"

static uint64_t index_hash(struct bytes name) {
    uint64_t hash = 0xCBF29CE484222325U;
    for (size_t i = 0; i < name.len; i++)
        hash = (hash ^ ((unsigned char)name.ptr[i] | 0x20U)) * 0x100000001B3U;
    return hash ^ hash >> 32;
}

static bool entry_matches(const struct function_index_entry *entry, struct bytes name, bool is_library) {
    if ((entry->function == FUNCTION_INDEX_LIBRARY) != is_library)
        return false;
    return is_library ? bytes_equal(entry->name, name) : bytes_equal_nocase(entry->name, name);
}

void function_index_init(struct function_index *index) {
    hashtable_init(&index->entries);
}

void function_index_deinit(struct function_index *index) {
    for (size_t b = 0; b < index->entries.bucket_count; b++) {
        struct hashtable_node *next;
        for (struct hashtable_node *n = hashtable_bucket(&index->entries, b); n; n = next) {
            next = n->next;
            mem_free(CONTAINER_OF(n, struct function_index_entry, node));
        }
    }
    hashtable_deinit(&index->entries);
}

struct function_index_entry *function_index_find(const struct function_index *index, struct bytes name,
                                                 bool is_library) {
    struct hashtable_node *n = hashtable_find(&index->entries, index_hash(name));
    while (n && !entry_matches(CONTAINER_OF(n, struct function_index_entry, node), name, is_library))
        n = hashtable_find_next(n);
    return n ? CONTAINER_OF(n, struct function_index_entry, node) : NULL;
}

void function_index_add(struct function_index *index, struct bytes name, void *owner, int function) {
    struct function_index_entry *entry = mem_alloc_uncounted(sizeof *entry);
    *entry = (struct function_index_entry){
        .node.hash = index_hash(name), .name = name, .owner = owner, .function = function};
    hashtable_add(&index->entries, &entry->node);
}

void function_index_remove(struct function_index *index, struct function_index_entry *entry) {
    hashtable_remove(&index->entries, &entry->node);
    mem_free(entry);
}
