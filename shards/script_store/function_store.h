/* function_store.h: the libraries of functions that the server has: what FCALL finds, whatever shard it runs on.
 *
 * A library never changes: another of the same name takes its place. All that one command changes is changed at once,
 * and what does not load changes nothing. Shards keep the libraries whose functions they call (functions.h), with a
 * reference, and see by the library itself that it has been dropped. Whoever finds that it has comes here, and waits
 * until the change is complete: so a change is seen as a whole.
 *
 * One store per server; any thread, a mutex guards it. Changes are effects of the commands that make them: they
 * belong to shard 0, whose log keeps their order. */
#pragma once

#include "core/base/link.h"
#include "core/script/script_library.h"
#include "shards/script_store/function_index.h"

#include <pthread.h>
#include <stdatomic.h>

struct rdb_writer;

/* A library. Constant, but for the atomics and what belongs to the store. */
struct function_library {
    struct bytes name;
    struct bytes text;             /* all of it */
    size_t skip;                   /* of its first line */
    struct script_library made;    /* its functions; their numbers mean nothing here */
    atomic_bool *needs_global_txn; /* for each function: it has once named a key that it was not given */
    atomic_uint refs;              /* the store's, and one for each shard that keeps it */
    atomic_bool is_dropped;        /* the store does not know it any more */
    struct link link;              /* among the store's, in the order in which they came */
};

struct function_store {
    pthread_mutex_t mutex;
    const char *redis_version; /* what libraries see as redis.REDIS_VERSION; borrowed */
    struct link libraries;     /* a reference each */
    struct function_index index;
    atomic_uint library_count; /* this and the next: read by any thread */
    atomic_uint function_count;
    atomic_uint_fast64_t bytes; /* of the libraries' texts */
    atomic_uint_fast64_t drops; /* libraries dropped so far: tells the shards when to look through theirs */
};

void function_store_init(struct function_store *store, const char *redis_version);
void function_store_deinit(struct function_store *store);

/* The library with this function, whose case does not matter, with a reference for the caller; NULL: there is none. */
struct function_library *function_store_find(struct function_store *store, struct bytes function);
void function_library_release(struct function_library *library);

/* Libraries, a reference each. */
struct function_list {
    struct function_library **items;
    unsigned count;
};

/* All there are at this moment, in the order in which they came. */
struct function_list function_store_list(struct function_store *store);
void function_list_deinit(struct function_list *list);

struct function_load {
    bool is_replacing; /* a library of the same name goes */
    bool is_replay;    /* it has loaded before: it may take its time */
};

/* Runs the text in an interpreter of its own, and makes the library known. The name is copied to `name`. False:
 * `error` gets the reason, without a code word; nothing has changed. */
bool function_store_load(struct function_store *store, struct bytes text, struct function_load how,
                         struct buf *name, struct buf *error);

/* False: there is no such library. */
bool function_store_delete(struct function_store *store, struct bytes name);
void function_store_flush(struct function_store *store);

/* ---- as RDB has them ---- */

/* Writes every library as a record of an RDB file. Any thread. For a snapshot, call it at the moment of the cut. */
void function_store_save(struct function_store *store, struct rdb_writer *w);

enum function_restore { FUNCTION_RESTORE_APPEND, FUNCTION_RESTORE_REPLACE, FUNCTION_RESTORE_FLUSH };

/* Takes the records of a payload of FUNCTION DUMP, all or none. False: as function_store_load. */
bool function_store_restore(struct function_store *store, struct bytes payload, enum function_restore how,
                            bool is_replay, struct buf *error);
