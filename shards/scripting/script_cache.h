/* script_cache.h: the scripts that one shard has compiled, found by SHA (EVALSHA) or by their text (EVAL).
 *
 * Owner: whoever acts as the shard. What the server does not know any more (script_store.h) is not found here
 * either. */
#pragma once

#include "core/script/script_vm.h"
#include "shards/script_store/script_store.h"

struct script_entry {
    struct script_text *text; /* a reference */
    int function;             /* in the shard's VM */
    struct hashtable_node sha_node;
    struct hashtable_node text_node;
};

struct script_cache {
    struct script_store *store;
    struct script_vm *vm;
    uint64_t hash_seed;
    struct hashtable by_sha;
    struct hashtable by_text;
    uint64_t drops; /* store->drops when the cache was last looked through */
};

/* Borrows store and VM. */
void script_cache_init(struct script_cache *cache, struct script_store *store, struct script_vm *vm,
                       uint64_t hash_seed);
void script_cache_deinit(struct script_cache *cache);

/* The script with this SHA, compiled; NULL: the server does not know it. */
struct script_entry *script_cache_find(struct script_cache *cache, struct bytes sha);

/* The script with this text, compiled; it is made known if it was not. NULL: it is wrong, and `error` gets the
 * reply's text. */
struct script_entry *script_cache_get(struct script_cache *cache, struct bytes text, bool is_loaded,
                                      struct buf *error);
