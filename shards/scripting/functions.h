/* functions.h: a shard's functions: an interpreter of their own, and the libraries as it has run them.
 *
 * Libraries come from the server's store (function_store.h). One is kept here from the first time that one of its
 * functions is wanted, and run when the first of them is called. It stays until the store has it no more; so what its
 * functions keep in local variables is kept for each shard by itself. Owner: whoever acts as the shard. */
#pragma once

#include "core/base/bytes.h"
#include "core/base/link.h"
#include "shards/script_store/function_index.h"

#include <stdatomic.h>

struct resp_out;
struct shard;

struct functions {
    struct script_vm *vm;        /* NULL: no function has been called since there were none */
    struct function_index index; /* of `known`, each the owner of its functions' names */
    struct link known;           /* struct cached_library */
    uint64_t drops;              /* store->drops when `known` was last looked through */
};

/* A function that can be called. */
struct functions_found {
    struct script_vm *vm;
    const struct script_function *function; /* there */
    atomic_bool *needs_global_txn;          /* to be noted here, for all shards */
};

void functions_init(struct functions *f);
void functions_deinit(struct shard *shard);

/* Finds the function with this name. False: there is none, or its library does not load here (there is no memory);
 * the error was written. */
bool functions_find(struct shard *shard, struct bytes name, struct functions_found *found_out,
                    struct resp_out *out);

/* What the function says about itself (enum script_flag); 0 if there is none. */
uint32_t functions_flags(struct shard *shard, struct bytes name);

/* Is the function known to need all shards? */
bool functions_need_global_txn(struct shard *shard, struct bytes name);

/* Frees what the store has dropped, and with the last library the interpreter. Not while a function runs. */
void functions_tick(struct shard *shard);
