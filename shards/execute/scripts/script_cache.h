/* script_cache.h: the scripts that one shard knows, indexed by SHA-1 (EVALSHA) and by source (EVAL).
 *
 * A script is compiled where it runs. The caches of all shards share one budget.
 *
 * Scripts dropped from the store (script_store.h) are not found here either. The caller holds the shard's baton. */
#pragma once

#include "core/script/script_vm.h"
#include "shards/storage/script_store/script_store.h"

struct script_entry {
    struct script_text *text; /* a reference */
    int function;             /* in the shard's VM; 0: not compiled */
    bool has_run;
    unsigned
        refs; /* the cache's, and one for each run, which may be suspended while the cache drops the entry */
    int64_t used_ms; /* cache->clock_ms at its last use */
    struct link by_use;
    struct hashtable_node sha_node;
    struct hashtable_node text_node;
};

struct script_cache {
    struct script_store *store;
    struct script_vm *vm;
    const struct engine *engine;
    struct hashtable by_sha;
    struct hashtable by_text;
    struct link by_use;                /* all entries, lowest used_ms first */
    struct script_entry *on_probation; /* compiled last, and has not run twice; or NULL */
    int64_t clock_ms;    /* advances with the ticks, by a second at most: a use may just have ended a rest */
    int64_t ticked_ms;   /* monotonic */
    int64_t bytes;       /* estimated, of the entries and their functions */
    int64_t freed_bytes; /* estimated, of the functions dropped since the last full collection */
    struct shared_budget_loan loan;
    uint64_t dropped_bytes; /* store->dropped_bytes at the last sweep */
};

/* Borrows the store, the VM and the engine. */
void script_cache_init(struct script_cache *cache, struct script_store *store, struct script_vm *vm,
                       const struct engine *engine);
void script_cache_deinit(struct script_cache *cache);

/* Frees the scripts that the store has dropped, and unused ones beyond the budget. No script may be running. */
void script_cache_tick(struct script_cache *cache, int64_t now_ms);

/* True if the store has dropped enough scripts for the next tick to free them. */
bool script_cache_needs_sweep(const struct script_cache *cache);

/* True while the cache borrows from an exceeded budget, so that further ticks may free scripts. */
bool script_cache_is_over_budget(const struct script_cache *cache);

/* Call before each run. Sets entry->function, and may free other entries. Returns false, after replying with an error,
 * if the VM has no memory to compile the script. */
bool script_cache_begin_run(struct script_cache *cache, struct script_entry *entry, struct resp_out *out);

/* Call after each run for which script_cache_begin_run has returned true. */
void script_cache_end_run(struct script_entry *entry);

/* Returns the script with this SHA-1, or NULL if it is not in the store. */
struct script_entry *script_cache_find(struct script_cache *cache, struct bytes sha);

/* Returns the script for this source, and adds it to the store if needed. `is_loaded` (SCRIPT LOAD) exempts it
 * from eviction. Returns NULL, with the text of the error reply in `error`, if the source is invalid or
 * does not fit into the store. */
struct script_entry *script_cache_get(struct script_cache *cache, const struct exec *x, struct bytes text,
                                      bool is_loaded, struct buf *error);

/* Like script_cache_get, for routing an EVAL that has not run yet and may never run. This call does not make the script
 * visible to script_cache_find, and so to EVALSHA. Returns NULL if the source is invalid. */
struct script_entry *script_cache_prepare(struct script_cache *cache, struct bytes text);

/* The script with this source if the shard has it, else NULL. Compiles nothing. */
const struct script_entry *script_cache_peek(const struct script_cache *cache, struct bytes text);
