/* functions.h: a shard's Lua VM for functions, and its cache of libraries.
 *
 * A library is fetched from the store (function_store.h) at the first lookup of one of its functions, and loaded at
 * the first call. It stays until the store drops it. Lua local variables of a library are therefore per shard. The
 * caller holds the shard's baton. */
#pragma once

#include "core/base/bytes.h"
#include "core/base/link.h"
#include "shards/storage/script_store/function_index.h"

struct resp_out;
struct shard;

struct functions {
    struct script_vm *vm;        /* created on first use */
    struct function_index index; /* function name -> struct cached_library */
    struct link cached;          /* struct cached_library */
    uint64_t drops;              /* store->drops at the last sweep */
};

/* A function that can be called. */
struct functions_found {
    struct script_vm *vm;
    const struct script_function *function; /* compiled in `vm` */
    struct bytes name;                      /* stays valid while the call is suspended, unlike `function` */
    struct bytes source;                    /* of its library */
    const uint64_t *library_calls;          /* see scripting_call */
    struct cached_library *library;         /* private */
};

void functions_init(struct functions *f);
void functions_deinit(struct shard *shard);

/* Finds a function and loads its library if needed. Returns false after writing an error if it does not exist or the
 * library fails to load (out of memory). Otherwise call functions_release once the function has run. */
bool functions_find(struct shard *shard, struct bytes name, struct functions_found *found_out,
                    struct resp_out *out);

void functions_release(struct functions_found *found);

/* Returns the function's flags (enum script_flag), or 0 if it does not exist. */
uint32_t functions_flags(struct shard *shard, struct bytes name);

/* Frees the VM's garbage and the libraries that the store has dropped. Frees the VM too if no library is left. Must not
 * be called while a function runs. */
void functions_tick(struct shard *shard);

/* When functions_tick is next due (features.def). */
int64_t functions_due_ms(const struct shard *shard);
