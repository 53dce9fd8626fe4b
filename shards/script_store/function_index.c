/* function_index.c: a place for each name, in chains by a hash that knows no case. */
#include "shards/script_store/function_index.h"

#include "core/base/mem.h"

static uint64_t index_hash(struct bytes name) {
    uint64_t hash = 0xCBF29CE484222325U;
    for (size_t i = 0; i < name.len; i++)
        hash = (hash ^ ((unsigned char)name.ptr[i] | 0x20U)) * 0x100000001B3U;
    return hash ^ hash >> 32;
}

static bool place_is(const struct function_index_entry *place, struct bytes name, bool is_library) {
    if ((place->function == FUNCTION_INDEX_LIBRARY) != is_library)
        return false;
    return is_library ? bytes_equal(place->name, name) : bytes_equal_nocase(place->name, name);
}

void function_index_init(struct function_index *index) {
    hashtable_init(&index->places);
}

void function_index_deinit(struct function_index *index) {
    for (size_t b = 0; b < index->places.bucket_count; b++) {
        struct hashtable_node *next;
        for (struct hashtable_node *n = hashtable_bucket(&index->places, b); n; n = next) {
            next = n->next;
            mem_free(CONTAINER_OF(n, struct function_index_entry, node));
        }
    }
    hashtable_deinit(&index->places);
}

struct function_index_entry *function_index_find(const struct function_index *index, struct bytes name,
                                                 bool is_library) {
    struct hashtable_node *n = hashtable_find(&index->places, index_hash(name));
    while (n && !place_is(CONTAINER_OF(n, struct function_index_entry, node), name, is_library))
        n = hashtable_find_next(n);
    return n ? CONTAINER_OF(n, struct function_index_entry, node) : NULL;
}

void function_index_add(struct function_index *index, struct bytes name, void *owner, int function) {
    struct function_index_entry *place = mem_alloc(sizeof *place);
    *place = (struct function_index_entry){
        .node.hash = index_hash(name), .name = name, .owner = owner, .function = function};
    hashtable_add(&index->places, &place->node);
}

void function_index_remove(struct function_index *index, struct function_index_entry *place) {
    hashtable_remove(&index->places, &place->node);
    mem_free(place);
}
