/* function_index.h: finds functions and libraries by their names.
 *
 * The case of a function's name does not matter, that of a library's does. Names and owners are borrowed. Owner:
 * whoever has the table; the server's store (function_store.h) and each shard (functions.h) have one. */
#pragma once

#include "core/base/bytes.h"
#include "core/ds/hashtable.h"

enum { FUNCTION_INDEX_LIBRARY = -1 };

struct function_index_entry {
    struct hashtable_node node;
    struct bytes name;
    void *owner;
    int function; /* which one of its library, or FUNCTION_INDEX_LIBRARY */
};

struct function_index {
    struct hashtable places;
};

void function_index_init(struct function_index *index);

/* Empties it. */
void function_index_deinit(struct function_index *index);

/* The function, or the library, with this name; NULL: there is none. */
struct function_index_entry *function_index_find(const struct function_index *index, struct bytes name,
                                                 bool is_library);

/* Adds what is not there yet. */
void function_index_add(struct function_index *index, struct bytes name, void *owner, int function);

/* Frees the place. */
void function_index_remove(struct function_index *index, struct function_index_entry *place);
