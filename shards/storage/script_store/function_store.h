/* function_store.h: the function libraries that all shards share.
 *
 * A library is immutable; replacing it creates a new one. Each command's change is atomic, and a failed load changes
 * nothing. Shards cache references to libraries (functions.h) and check is_dropped. A shard that finds it set
 * queries the store under the mutex, so it never sees a partial change.
 *
 * One store per server; any thread. Changes are effects of commands on shard 0, whose AOF orders them. */
#pragma once

#include "core/base/dynarray.h"
#include "core/base/link.h"
#include "core/script/script_library.h"
#include "shards/storage/script_store/function_index.h"

#include <pthread.h>
#include <stdatomic.h>

struct budget;
struct rdb_writer;

/* A library. It is constant, except for the atomics, the list node and `own`. */
struct function_library {
    struct bytes name;
    struct bytes text; /* full source */
    size_t skip;       /* length of the shebang line */
    bool may_publish;  /* see script_store_may_publish */
    /* The names and flags of the functions; the VM references are not valid. */
    struct script_library compiled;
    atomic_uint refs;       /* the store's, and one for each shard that keeps it */
    atomic_bool is_dropped; /* removed from the store */
    struct link link;       /* in store->libraries, in load order */
    atomic_bool has_state;  /* a call has changed its variables (functions.h) */
    /* With has_state: the only copy that runs. It belongs to the thread that holds all batons. */
    struct function_own_copy {
        struct script_vm *vm; /* NULL: not loaded yet */
        struct script_library compiled;
        atomic_size_t vm_bytes; /* after the last call */
    } own;
};

struct function_store {
    pthread_mutex_t mutex;
    const struct logger *logger; /* gets redis.log of libraries that load; borrowed; NULL after init */
    struct link libraries;       /* in load order; the store holds a reference to each */
    struct function_index index;
    uint64_t held_bytes;       /* the libraries' texts and what they have registered */
    atomic_uint library_count; /* any thread may read the atomics without the mutex */
    atomic_uint function_count;
    atomic_uint_fast64_t bytes; /* of the libraries' texts */
    /* Counts the libraries that have been removed, or found to have state. Shards sweep their caches when it grows. */
    atomic_uint_fast64_t drops;
    atomic_uint flushes; /* calls of function_store_flush */
};

void function_store_init(struct function_store *store);
void function_store_deinit(struct function_store *store);

/* Gives a reference to the library that defines this function (case-insensitive), or NULL. */
struct function_library *function_store_find(struct function_store *store, struct bytes function);
void function_library_release(struct function_library *library);

/* Sets has_state, which outdates the shards' copies of the library. */
void function_store_note_state(struct function_store *store, struct function_library *library);

/* The memory of the VMs that libraries with state have of their own. */
size_t function_store_vm_bytes(struct function_store *store);

/* An array of libraries that holds a reference to each. function_list_deinit releases them. */
struct function_list DYNARRAY(struct function_library *);

/* Gives references to all libraries, in load order. */
struct function_list function_store_list(struct function_store *store);
void function_list_deinit(struct function_list *list);

/* The limits on the code that a library runs while it loads, and on the size of all libraries. */
struct function_limits {
    bool is_replay;        /* the library comes from disk or the primary, so no limit applies */
    size_t memory_bytes;   /* the limit of the Lua heap */
    uint64_t held_bytes;   /* a change may not raise function_store.held_bytes above this */
    struct budget *budget; /* a restore fails without a reason when this ends; may be NULL */
};

struct function_load {
    bool is_replacing; /* replace a library of the same name */
    bool is_repeat;    /* replace a library of the same name only if its source is identical */
    struct function_limits limits;
};

/* Validates the source in a temporary VM, adds the library and appends its name to `name`. Returns false, with the
 * reason (no error code) in `error`, and leaves the store unchanged on failure. */
bool function_store_load(struct function_store *store, struct bytes text, struct function_load how,
                         struct buf *name, struct buf *error);

/* Deletes a library. Returns false if there is none with this name. */
bool function_store_delete(struct function_store *store, struct bytes name);
void function_store_flush(struct function_store *store);

/* ---- RDB format ---- */

/* Writes each library as an RDB record. Any thread. For a snapshot, call it at the snapshot point. */
void function_store_save(struct function_store *store, struct rdb_writer *w);

enum function_restore {
    FUNCTION_RESTORE_APPEND,
    FUNCTION_RESTORE_REPLACE,
    FUNCTION_RESTORE_FLUSH,
    FUNCTION_RESTORE_REPEAT, /* like APPEND, but accepts a library that exists with the same source */
};

/* Loads a FUNCTION DUMP payload atomically. Fails like function_store_load. */
bool function_store_restore(struct function_store *store, struct bytes payload, enum function_restore how,
                            struct function_limits limits, struct buf *error);
