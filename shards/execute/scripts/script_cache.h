/* script_cache.h: one shard's compiled scripts, indexed by SHA-1 (EVALSHA) and by source (EVAL).
 *
 * Scripts dropped from the store (script_store.h) are not found here either. The caller holds the shard's baton. */
#pragma once

#include "core/script/script_vm.h"
#include "shards/storage/script_store/script_store.h"

struct script_entry {
    struct script_text *text; /* a reference */
    int function;             /* in the shard's VM */
    struct hashtable_node sha_node;
    struct hashtable_node text_node;
};

struct script_cache {
    struct script_store *store;
    struct script_vm *vm;
    const struct engine *engine;
    struct hashtable by_sha;
    struct hashtable by_text;
    uint64_t dropped_bytes; /* store->dropped_bytes at the last sweep */
};

/* Borrows the store, the VM and the engine. */
void script_cache_init(struct script_cache *cache, struct script_store *store, struct script_vm *vm,
                       const struct engine *engine);
void script_cache_deinit(struct script_cache *cache);

/* Frees the scripts that the store has dropped, once they are large or many. No script may be running. */
void script_cache_sweep(struct script_cache *cache);

/* Returns the compiled script with this SHA-1, or NULL if it is not in the store. */
struct script_entry *script_cache_find(struct script_cache *cache, struct bytes sha);

/* Returns the compiled script for this source, and adds it to the store if needed. `is_loaded` (SCRIPT LOAD) exempts it
 * from eviction. Returns NULL, with the text of the error reply in `error`, if the source is invalid or
 * does not fit into the store. */
struct script_entry *script_cache_get(struct script_cache *cache, const struct exec *x, struct bytes text,
                                      bool is_loaded, struct buf *error);

/* Like script_cache_get, for routing an EVAL that has not run yet and may never run. This call does not make the script
 * visible to script_cache_find, and so to EVALSHA. Returns NULL if the source is invalid. */
struct script_entry *script_cache_prepare(struct script_cache *cache, struct bytes text);
