/* function_index.h: looks up functions (case-insensitive) and libraries (case-sensitive) by name.
 *
 * Names and owners are borrowed. Not thread-safe: the store (function_store.h) and each shard (functions.h) have
 * their own index. */
#pragma once

#include "core/base/bytes.h"
#include "core/ds/hashtable.h"

enum { FUNCTION_INDEX_LIBRARY = -1 };

struct function_index_entry {
    struct hashtable_node node;
    struct bytes name;
    void *owner;  /* the library, in the form that the user of the index keeps */
    int function; /* index in its library, or FUNCTION_INDEX_LIBRARY */
};

struct function_index {
    struct hashtable entries;
};

void function_index_init(struct function_index *index);

/* Frees all entries, leaving the index empty. */
void function_index_deinit(struct function_index *index);

/* The function, or the library, with this name; NULL: there is none. */
struct function_index_entry *function_index_find(const struct function_index *index, struct bytes name,
                                                 bool is_library);

/* Adds a name, which must not be present. */
void function_index_add(struct function_index *index, struct bytes name, void *owner, int function);

/* Removes and frees the entry. */
void function_index_remove(struct function_index *index, struct function_index_entry *entry);
