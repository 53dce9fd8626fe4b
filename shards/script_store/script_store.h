/* script_store.h: the scripts that the server knows, by SHA-1: what EVALSHA finds, whatever shard it runs on.
 *
 * One per server, any thread; a mutex guards it. The hot path does not come here: each shard keeps the scripts it has
 * run (script_cache.h) with a reference to their text, and sees by the text itself that it has been dropped.
 *
 * Texts that came with SCRIPT LOAD stay until SCRIPT FLUSH. Of those that came with EVAL the STORE_EVALS_MAX last
 * used stay, as in Redis 7.4. */
#pragma once

#include "core/base/bytes.h"
#include "core/base/link.h"
#include "core/base/sha1.h"
#include "core/ds/hashtable.h"

#include <pthread.h>
#include <stdatomic.h>

enum {
    SCRIPT_STORE_EVALS_MAX = 500,
    SCRIPT_STORE_QUICK_RUNS = 16, /* after so many a script is taken for a quick one */
};

/* A script. Constant, but for the atomics and what belongs to the store. */
struct script_text {
    struct bytes text;
    char sha[SHA1_HEX_BYTES];
    uint32_t flags;               /* enum script_flag */
    size_t skip;                  /* of its first line; see script_flags.h */
    bool is_declared;             /* it uses the keys that it is given, and no others; see script_keys.h */
    atomic_bool needs_global_txn; /* it has once named a key that could not be reached from where it ran */
    atomic_uint quick_runs;       /* in a row, up to SCRIPT_STORE_QUICK_RUNS */
    atomic_uint refs;             /* the store's, and one for each shard that keeps it */
    atomic_bool is_dropped;       /* the store does not know it any more */
    atomic_uint_fast64_t used_at; /* store->lru_clock when it last ran */
    struct hashtable_node node;   /* in store->by_sha */
    struct link link;             /* among those of EVAL; else unlinked */
    uint64_t placed_at;           /* used_at when it got its place there */
};

/* Has it always ended soon, as far as we know? Then another shard's thread may run it on a visit. */
static inline bool script_text_is_quick(const struct script_text *text) {
    return atomic_load_explicit(&text->quick_runs, memory_order_relaxed) >= SCRIPT_STORE_QUICK_RUNS;
}

static inline void script_text_note_run(struct script_text *text, bool was_quick) {
    if (!was_quick)
        atomic_store_explicit(&text->quick_runs, 0, memory_order_relaxed);
    else if (!script_text_is_quick(text))
        atomic_fetch_add_explicit(&text->quick_runs, 1, memory_order_relaxed);
}

struct script_store {
    pthread_mutex_t mutex;
    struct hashtable by_sha;
    struct link evals; /* I1: in the order of placed_at, lowest first */
    unsigned eval_count;
    atomic_uint_fast64_t
        lru_clock;     /* scripts of EVAL that have ever come: the time by which use is ordered */
    atomic_uint count; /* this and the next two: read by any thread */
    atomic_uint_fast64_t bytes;
    atomic_uint_fast64_t evicted;
    atomic_uint flushes;        /* tells the shards to give their interpreters up */
    atomic_uint_fast64_t drops; /* texts dropped so far: tells the shards when to look through theirs */
};

/* The hash table hash of a SHA-1 given as lower-case hex digits. */
static inline uint64_t script_store_sha_hash(const char *sha) {
    uint64_t digits;
    memcpy(&digits, sha, sizeof digits);
    return (digits * 0x9E3779B97F4A7C15ULL) >> 32;
}

void script_store_init(struct script_store *store);
void script_store_deinit(struct script_store *store);

/* The script with this SHA (lower case), with a reference for the caller; NULL: unknown. */
struct script_text *script_store_find(struct script_store *store, const char *sha);

/* Makes it known and gives a reference. Copies the text. If it is known already, that one is given; is_loaded (by
 * SCRIPT LOAD) keeps it from then on. */
struct script_text *script_store_add(struct script_store *store, struct bytes text, const char *sha,
                                     uint32_t flags, size_t skip, bool is_loaded);

/* Gives a reference back. */
void script_store_release(struct script_text *text);

/* SCRIPT FLUSH. */
void script_store_flush(struct script_store *store);
