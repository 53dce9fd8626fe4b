/* script_store.h: the script sources that all shards share, indexed by SHA-1.
 *
 * One per server; any thread, under a mutex. It is off the fast path: each shard caches references to its scripts
 * (script_cache.h) and checks is_dropped.
 *
 * Scripts from SCRIPT LOAD stay until SCRIPT FLUSH. Of those from EVAL, the SCRIPT_STORE_EVALS_MAX most recently
 * used are kept, as in Redis 7.4. The sources count towards maxmemory, and no eviction of keys can free them. So each
 * of the two kinds is also limited to script_store_bytes_max. */
#pragma once

#include "core/base/buf.h"
#include "core/base/bytes.h"
#include "core/base/digest/sha1.h"
#include "core/base/link.h"
#include "core/ds/hashtable.h"
#include "core/script/script_keys.h"
#include "shards/request/gate/shared_budget.h"

#include <pthread.h>
#include <stdatomic.h>

enum {
    SCRIPT_STORE_EVALS_MAX = 500,
    SCRIPT_STORE_QUICK_RUNS = 16, /* consecutive fast runs before a script counts as fast */
};

/* A script. Constant, except for the atomics and the store's bookkeeping. */
struct script_text {
    struct bytes text;
    char sha[SHA1_HEX_BYTES];
    uint32_t flags;               /* enum script_flag */
    size_t skip;                  /* length of the shebang line */
    enum script_proof proof;      /* whether the source proves that it uses only its declared keys */
    uint16_t copies;              /* see script_keys_prove */
    bool may_draw, may_seed;      /* the source has the word of math.random, or of math.randomseed */
    bool may_publish;             /* see script_store_may_publish */
    atomic_bool is_visible;       /* EVAL or SCRIPT LOAD has run; until then only routing knows it */
    atomic_uint quick_runs;       /* consecutive fast runs, up to SCRIPT_STORE_QUICK_RUNS */
    atomic_uint refs;             /* the store's, and one for each shard that keeps it */
    atomic_bool is_dropped;       /* removed from the store */
    atomic_uint_fast64_t used_at; /* store->lru_clock at its last run */
    struct hashtable_node node;   /* in store->by_sha */
    struct link link;             /* in store->evals; unlinked after SCRIPT LOAD */
    uint64_t placed_at;           /* used_at when it was inserted into that list */
};

/* True if the script's recent runs were all fast. Only such a script may run on a thread that visits its shard, because
 * a long run would hold up the visitor's own clients. */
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
    struct shared_budget cached; /* what the shards' caches hold (script_cache.h) */
    pthread_mutex_t mutex;
    struct hashtable by_sha;
    struct link evals; /* the scripts from EVAL, lowest placed_at first */
    unsigned eval_count;
    uint64_t eval_bytes;            /* the part of `bytes` that is in `evals` */
    atomic_uint_fast64_t lru_clock; /* number of scripts ever added by EVAL */
    atomic_uint count;              /* any thread may read the atomics without the mutex */
    atomic_uint_fast64_t bytes;
    atomic_uint_fast64_t evicted;
    atomic_uint flushes; /* shards free their VM when this changes */
    atomic_uint_fast64_t
        dropped_bytes; /* of the scripts removed so far; shards sweep their caches when it grows */
};

/* The hash table hash of a SHA-1 given as lower-case hex digits. */
static inline uint64_t script_store_sha_hash(const char *sha) {
    uint64_t digits;
    memcpy(&digits, sha, sizeof digits);
    return (digits * 0x9E3779B97F4A7C15ULL) >> 32;
}

/* True if the source of a script or library has the word "publish", in any case. O(length). */
bool script_store_may_publish(struct bytes source);

void script_store_init(struct script_store *store);
void script_store_deinit(struct script_store *store);

/* Gives a reference to the script with this SHA-1 (40 lower-case hex digits), or NULL if it is unknown. */
struct script_text *script_store_find(struct script_store *store, const char *sha);

/* The size that the scripts of EVAL may have together. So may those of SCRIPT LOAD, and the function libraries.
 * `maxmemory` may be 0. */
uint64_t script_store_bytes_max(uint64_t maxmemory);

/* Adds a copy of the script unless present, and gives a reference. Reads only the constant fields of `script`.
 * `is_loaded` (SCRIPT LOAD) exempts it from eviction. Returns NULL if it does not fit into `bytes_max`. A new
 * script of EVAL evicts older ones until they take at most `kept_bytes` with it, unless that is 0. */
struct script_text *script_store_add(struct script_store *store, const struct script_text *script,
                                     bool is_loaded, uint64_t bytes_max, uint64_t kept_bytes);

/* Releases a reference. */
void script_store_release(struct script_text *text);

/* Removes all scripts, for SCRIPT FLUSH. References to them stay valid. */
void script_store_flush(struct script_store *store);

/* Appends the scripts that clients can see, for a warm restart (FORMATS.md). */
void script_store_save(struct script_store *store, struct buf *out);

/* Adds the scripts of script_store_save, as far as they fit into `bytes_max`. `names` is for script_keys_prove. */
void script_store_restore(struct script_store *store, struct bytes saved, const struct command_names *names,
                          uint64_t bytes_max);
