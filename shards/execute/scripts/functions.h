/* functions.h: finds the copy of a library in which a function must run.
 *
 * A library's variables behave as on one server, by this rule: **the shards' copies never change.** Each shard loads a
 * copy at its first call, and checks after each call, and before suspending one, that the variables are still as they
 * were loaded (script_variables.h). If they are not, the library *has state* until it is replaced or deleted:
 *
 *   - An attempt that has changed them fails, and that copy is not used again.
 *   - From then on there is one copy, in a VM of its own, which is never replaced.
 *   - Its calls stop all shards. So they run one at a time, in the serial order, and are never rolled back.
 *
 * If the first change is made by a call that is no attempt, the library takes over the VM of that call. The caller
 * holds the shard's baton. */
#pragma once

#include "core/base/bytes.h"
#include "core/base/link.h"
#include "shards/storage/script_store/function_index.h"

struct resp_out;
struct shard;

/* The libraries that a shard has looked up. Each stays until the store drops it. */
struct functions_cache {
    struct script_vm *vm;        /* created on first use */
    struct function_index index; /* function name -> struct cached_library */
    struct link libraries;       /* struct cached_library */
};

struct functions {
    struct functions_cache for_attempts; /* also for routing */
    struct functions_cache for_others;   /* has no suspended runs, so a library can take over its VM */
    uint64_t drops;                      /* store->drops at the last sweep */
};

/* A function that can be called. */
struct functions_found {
    struct script_vm *vm; /* NULL: the library has state, so an attempt cannot call it */
    int function;         /* handle in `vm` */
    int variables;        /* see script_run */
    uint32_t flags;       /* enum script_flag */
    struct bytes name;
    struct cached_library *library; /* private */
};

void functions_init(struct functions *f);
void functions_deinit(struct shard *shard);

/* Finds a function and loads its library if needed. Returns false after writing an error if it does not exist or the
 * library fails to load (out of memory). Otherwise call functions_release once the function has run. */
bool functions_find(struct shard *shard, struct bytes name, bool is_attempt,
                    struct functions_found *found_out, struct resp_out *out);

void functions_release(struct shard *shard, struct functions_found *found, bool has_changed_variables);

/* Returns the function's flags (enum script_flag), or 0 if it does not exist. */
uint32_t functions_flags(struct shard *shard, struct bytes name);

/* True if the function exists and its library has state. */
bool functions_has_state(struct shard *shard, struct bytes name);

/* True if the function exists and its library may publish (script_store_may_publish). */
bool functions_may_publish(struct shard *shard, struct bytes name);

/* The memory of the shard's VMs. For shard 0 it includes those of the libraries with state. */
size_t functions_vm_bytes(const struct shard *shard);

/* Frees the VM's garbage and the libraries that the store has dropped. Frees the VM too if no library is left. Must not
 * be called while a function runs. */
void functions_tick(struct shard *shard);

/* When functions_tick is next due (features.def). */
int64_t functions_due_ms(const struct shard *shard);
