/* script_cache.c: two hash tables over the same entries.
 *
 * EVAL sends the whole source each time, and its SHA-1 would cost more than running a short script. So a cached
 * source is found by a fast hash and a comparison, and SHA-1 is computed only once.
 *
 * An entry dropped from the store is a miss. Such entries are swept once enough have accumulated.
 *
 * Interpreters cannot share code, so a script costs memory on each shard that runs it. Up to CACHES_SMALL_BYTES in all,
 * everything is kept. Beyond that, a shard keeps only the functions that it has run twice, and forgets a script after
 * CACHE_IDLE_MS without use. Scripts in use are evicted only beyond the far larger caches_bytes_max.
 *
 *   I1  `bytes` is the sum of the entries' sizes and of function_bytes for the compiled ones.
 *   I2  A live entry is freed only while no script runs. Routing may add entries during a busy script.
 *
 * One limit would not do: a small one makes many shards compile a job queue's scripts again and again, and a large one
 * keeps scripts that never run again. */
#include "shards/execute/scripts/script_cache.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/memory_policy.h"
#include "core/config/sections/memory.h"
#include "core/config/sections/scripts.h"
#include "core/script/script_flags.h"
#include "core/script/script_keys.h"
#include "shards/storage/script_store/script_store.h"

enum {
    CACHE_SWEEP_AFTER_BYTES = 64 << 10,
    CACHE_STEP_BYTES = 16 << 10,
    CACHE_IDLE_MS = 10 * MS_PER_S,
    CACHE_EVICTIONS_MAX = 1024, /* at a time */
    CACHES_SMALL_BYTES = 2 << 20,
    CACHES_LIMIT_BYTES_MIN = 64 << 20,
    CACHES_LIMIT_BYTES_MAX = 512 << 20,
};

void script_cache_init(struct script_cache *cache, struct script_store *store, struct script_vm *vm,
                       const struct engine *engine) {
    *cache = (struct script_cache){.store = store, .vm = vm, .engine = engine};
    link_init_head(&cache->by_use);
}

/* An estimate, because the VM's own count includes garbage. */
static int64_t function_bytes(const struct script_entry *entry) {
    enum { FIXED_BYTES = 400, BYTES_PER_SOURCE_BYTE = 2 };
    return FIXED_BYTES + BYTES_PER_SOURCE_BYTE * (int64_t)entry->text->text.len;
}

static void cache_count(struct script_cache *cache, int64_t bytes) {
    cache->bytes += bytes;
    shared_budget_borrow(&cache->store->cached, &cache->loan, cache->bytes, CACHE_STEP_BYTES);
}

bool script_cache_is_over_budget(const struct script_cache *cache) {
    return shared_budget_is_exceeded(&cache->store->cached, &cache->loan, CACHES_SMALL_BYTES);
}

/* If the function is running, the VM's stack keeps it. */
static void cache_drop_function(struct script_cache *cache, struct script_entry *entry) {
    if (entry->function == 0)
        return;
    if (cache->on_probation == entry)
        cache->on_probation = NULL;
    script_vm_drop(cache->vm, entry->function);
    entry->function = 0;
    cache->freed_bytes += function_bytes(entry);
    cache_count(cache, -function_bytes(entry));
}

static void cache_set_function(struct script_cache *cache, struct script_entry *entry, int function) {
    if (cache->on_probation != NULL && script_cache_is_over_budget(cache))
        cache_drop_function(cache, cache->on_probation);
    cache->on_probation = entry;
    entry->function = function;
    cache_count(cache, function_bytes(entry));
}

static void cache_unref(struct script_entry *entry) {
    if (--entry->refs != 0)
        return;
    script_store_release(entry->text);
    mem_free(entry);
}

static void cache_free_entry(struct script_cache *cache, struct script_entry *entry) {
    cache_drop_function(cache, entry);
    cache_count(cache, -(int64_t)sizeof *entry);
    link_remove(&entry->by_use);
    cache_unref(entry);
}

static bool entry_is_live(const struct script_entry *entry) {
    return LIKELY(!atomic_load_explicit(&entry->text->is_dropped, memory_order_acquire));
}

static bool cache_free_if_dropped(void *ctx, struct hashtable_node *sha_node) {
    struct script_cache *cache = ctx;
    struct script_entry *entry = CONTAINER_OF(sha_node, struct script_entry, sha_node);
    if (entry_is_live(entry))
        return false;
    hashtable_remove(&cache->by_text, &entry->text_node);
    cache_free_entry(cache, entry);
    return true;
}

void script_cache_deinit(struct script_cache *cache) {
    for (struct hashtable_node *n = hashtable_first(&cache->by_sha), *next; n; n = next) {
        next = hashtable_next(&cache->by_sha, n);
        cache_free_entry(cache, CONTAINER_OF(n, struct script_entry, sha_node));
    }
    must(cache->bytes == 0); /* I1 */
    hashtable_deinit(&cache->by_sha);
    hashtable_deinit(&cache->by_text);
}

bool script_cache_needs_sweep(const struct script_cache *cache) {
    return atomic_load_explicit(&cache->store->dropped_bytes, memory_order_relaxed) - cache->dropped_bytes >=
           CACHE_SWEEP_AFTER_BYTES;
}

static void cache_sweep(struct script_cache *cache) {
    if (!script_cache_needs_sweep(cache))
        return;
    cache->dropped_bytes = atomic_load_explicit(&cache->store->dropped_bytes, memory_order_relaxed);
    hashtable_remove_if(&cache->by_sha, cache_free_if_dropped, cache);
}

static int64_t caches_bytes_max(const struct script_cache *cache) {
    int64_t bytes = (int64_t)(config_memory(cache->engine->config)->maxmemory / MEMORY_FEATURE_DIVISOR);
    return bytes == 0 ? CACHES_LIMIT_BYTES_MAX : CLAMP(bytes, CACHES_LIMIT_BYTES_MIN, CACHES_LIMIT_BYTES_MAX);
}

/* Frees the least recently used entries, up to `kept` (I2). A shard within an equal part of the limit keeps the scripts
 * in use, because the shards that have more return theirs. */
static void cache_evict(struct script_cache *cache, const struct script_entry *kept) {
    for (unsigned i = 0; i < CACHE_EVICTIONS_MAX && script_cache_is_over_budget(cache); i++) {
        struct script_entry *entry = LINK_FIRST(struct script_entry, &cache->by_use, by_use);
        int64_t bytes_max = caches_bytes_max(cache);
        bool is_full = shared_budget_is_exceeded(&cache->store->cached, &cache->loan, bytes_max) &&
                       cache->bytes > bytes_max / cache->engine->shard_count;
        if (entry == kept || (!is_full && cache->clock_ms - entry->used_ms < CACHE_IDLE_MS))
            return;
        hashtable_remove(&cache->by_sha, &entry->sha_node);
        hashtable_remove(&cache->by_text, &entry->text_node);
        cache_free_entry(cache, entry);
    }
}

void script_cache_tick(struct script_cache *cache, int64_t now_ms) {
    cache->clock_ms += MIN_OF(now_ms - cache->ticked_ms, MS_PER_S);
    cache->ticked_ms = now_ms;
    cache_sweep(cache);
    cache_evict(cache, NULL);
    if ((size_t)cache->freed_bytes > script_vm_used_bytes(cache->vm) / 2) {
        cache->freed_bytes = 0;
        script_vm_collect(cache->vm);
    }
}

/* Adds a script, with its function unless that is 0. Takes the reference to `text`. */
static struct script_entry *cache_add(struct script_cache *cache, struct script_text *text,
                                      uint64_t text_hash, int function) {
    cache_sweep(cache);
    struct script_entry *entry = mem_zalloc_uncounted(sizeof *entry);
    entry->text = text;
    entry->refs = 1;
    entry->used_ms = cache->clock_ms;
    link_push_back(&cache->by_use, &entry->by_use);
    cache_count(cache, sizeof *entry);
    if (function != 0)
        cache_set_function(cache, entry, function);
    entry->sha_node.hash = script_store_sha_hash(text->sha);
    entry->text_node.hash = text_hash;
    hashtable_add(&cache->by_sha, &entry->sha_node);
    hashtable_add(&cache->by_text, &entry->text_node);
    return entry;
}

static struct script_entry *cache_use(struct script_cache *cache, struct script_entry *entry) {
    if (UNLIKELY(entry->used_ms != cache->clock_ms)) {
        entry->used_ms = cache->clock_ms;
        link_remove(&entry->by_use);
        link_push_back(&cache->by_use, &entry->by_use);
    }
    uint64_t now = atomic_load_explicit(&cache->store->lru_clock, memory_order_relaxed);
    if (UNLIKELY(atomic_load_explicit(&entry->text->used_at, memory_order_relaxed) != now))
        atomic_store_explicit(&entry->text->used_at, now, memory_order_relaxed);
    return entry;
}

static struct bytes body_of(const struct script_text *script) {
    return bytes_of(script->text.ptr + script->skip, script->text.len - script->skip);
}

/* Returns the function, or 0 with the reason in `error`. */
static int cache_compile(struct script_cache *cache, const struct script_text *script, struct buf *error) {
    size_t before = error->len;
    BUF_PUT_LIT(error, "ERR Error compiling script (new function): ");
    int function = script_vm_compile(cache->vm, body_of(script), error);
    if (function != 0)
        error->len = before;
    return function;
}

bool script_cache_begin_run(struct script_cache *cache, struct script_entry *entry, struct resp_out *out) {
    if (UNLIKELY(entry->function == 0)) {
        struct buf error = {0};
        cache_evict(cache, entry);
        int function = cache_compile(cache, entry->text, &error);
        if (function != 0)
            cache_set_function(cache, entry, function);
        else
            resp_error(out, buf_bytes(&error));
        buf_deinit(&error);
    }
    if (UNLIKELY(cache->on_probation == entry) && entry->has_run)
        cache->on_probation = NULL;
    entry->has_run = true;
    entry->refs += entry->function != 0;
    return entry->function != 0;
}

void script_cache_end_run(struct script_entry *entry) {
    cache_unref(entry);
}

static struct script_entry *cache_find_sha(struct script_cache *cache, struct bytes sha) {
    if (sha.len != SHA1_HEX_BYTES)
        return NULL;
    char digits[SHA1_HEX_BYTES];
    for (int i = 0; i < SHA1_HEX_BYTES; i++)
        digits[i] = (char)(sha.ptr[i] | ('a' - 'A')); /* lower-cases; invalid bytes are caught below */
    if (UNLIKELY(memcmp(digits, sha.ptr, sizeof digits) != 0) &&
        !bytes_equal_nocase(bytes_of(digits, sizeof digits), sha))
        return NULL;
    for (struct hashtable_node *n = hashtable_find(&cache->by_sha, script_store_sha_hash(digits)); n;
         n = hashtable_find_next(n)) {
        struct script_entry *entry = CONTAINER_OF(n, struct script_entry, sha_node);
        if (memcmp(entry->text->sha, digits, sizeof digits) == 0 && entry_is_live(entry))
            return cache_use(cache, entry);
    }

    struct script_text *text = script_store_find(cache->store, digits);
    if (!text)
        return NULL;
    return cache_use(cache, cache_add(cache, text, keyhash_hash(text->text, cache->engine->hash_seed), 0));
}

static bool entry_is_visible(const struct script_entry *entry) {
    return LIKELY(atomic_load_explicit(&entry->text->is_visible, memory_order_relaxed));
}

struct script_entry *script_cache_find(struct script_cache *cache, struct bytes sha) {
    struct script_entry *entry = cache_find_sha(cache, sha);
    return entry && entry_is_visible(entry) ? entry : NULL;
}

static struct script_entry *cache_find_text(const struct script_cache *cache, struct bytes text,
                                            uint64_t hash) {
    for (struct hashtable_node *n = hashtable_find(&cache->by_text, hash); n; n = hashtable_find_next(n)) {
        struct script_entry *entry = CONTAINER_OF(n, struct script_entry, text_node);
        if (bytes_equal(entry->text->text, text) && entry_is_live(entry))
            return entry;
    }
    return NULL;
}

const struct script_entry *script_cache_peek(const struct script_cache *cache, struct bytes text) {
    return cache_find_text(cache, text, keyhash_hash(text, cache->engine->hash_seed));
}

/* Gives a reference to the store's copy of the script. Otherwise returns NULL, with the reason in `error`. */
static struct script_text *cache_store(const struct script_cache *cache, const struct script_text *script,
                                       bool is_loaded, bool is_replay, struct buf *error) {
    uint64_t maxmemory = is_replay ? 0 : config_memory(cache->engine->config)->maxmemory;
    uint64_t kept_bytes =
        config_share_bytes(cache->engine->config, config_scripts(cache->engine->config)->maxmemory_scripts);
    struct script_text *stored =
        script_store_add(cache->store, script, is_loaded, script_store_bytes_max(maxmemory), kept_bytes);
    if (stored == NULL && is_loaded)
        BUF_PUT_LIT(error, "OOM the script cache is full; use EVAL, run SCRIPT FLUSH, or raise maxmemory");
    else if (stored == NULL)
        BUF_PUT_LIT(
            error,
            "OOM the script is too large for the script cache; pass data as arguments, or raise maxmemory");
    return stored;
}

/* Fills in the constant fields of `script` from its text. Compiles it only if no shard has done so before; otherwise
 * *function_out is 0. Returns false, with the reason in `error`, if it is invalid. */
static bool cache_check_source(struct script_cache *cache, struct script_text *script, struct buf *error,
                               int *function_out) {
    *function_out = 0;
    if (!script_flags_read(script->text, &script->flags, &script->skip, error))
        return false;
    sha1_hex(script->text, script->sha);
    struct script_text *known = script_store_find(cache->store, script->sha);
    if (known != NULL) {
        script->proof = known->proof;
        script->copies = known->copies;
        script_store_release(known);
        return true;
    }
    *function_out = cache_compile(cache, script, error);
    if (*function_out != 0)
        script->proof = script_keys_prove(body_of(script), cache->engine->names, &script->copies);
    return *function_out != 0;
}

static struct script_entry *cache_get(struct script_cache *cache, struct bytes text, bool is_loaded,
                                      bool is_replay, struct buf *error) {
    uint64_t hash = keyhash_hash(text, cache->engine->hash_seed);
    struct script_entry *entry = cache_find_text(cache, text, hash);
    if (entry && !is_loaded)
        return cache_use(cache, entry);
    if (entry) { /* SCRIPT LOAD exempts an EVAL script from eviction */
        struct script_text *stored = cache_store(cache, entry->text, true, is_replay, error);
        if (stored == NULL)
            return NULL;
        /* If another shard has just evicted the entry's text, `stored` is a new copy. */
        atomic_store_explicit(&stored->is_visible, true, memory_order_relaxed);
        script_store_release(stored);
        return entry;
    }
    struct script_text script = {.text = text};
    int function;
    if (!cache_check_source(cache, &script, error, &function))
        return NULL;
    struct script_text *stored = cache_store(cache, &script, is_loaded, is_replay, error);
    if (stored != NULL)
        return cache_use(cache, cache_add(cache, stored, hash, function));
    if (function != 0)
        script_vm_drop(cache->vm, function);
    return NULL;
}

struct script_entry *script_cache_get(struct script_cache *cache, const struct exec *x, struct bytes text,
                                      bool is_loaded, struct buf *error) {
    struct script_entry *entry = cache_get(cache, text, is_loaded, exec_is_replay(x), error);
    if (entry && !entry_is_visible(entry))
        atomic_store_explicit(&entry->text->is_visible, true, memory_order_relaxed);
    return entry;
}

struct script_entry *script_cache_prepare(struct script_cache *cache, struct bytes text) {
    struct buf error;
    buf_init(&error);
    struct script_entry *entry = cache_get(cache, text, false, false, &error);
    buf_deinit(&error);
    return entry;
}
