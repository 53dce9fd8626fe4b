/* script_cache.c: two hash tables over the same entries.
 *
 * EVAL sends the whole source each time, and its SHA-1 would cost more than running a short script. So a cached
 * source is found by a fast hash and a comparison, and SHA-1 is computed only once.
 *
 * An entry dropped from the store is a miss. Such entries are swept once enough have accumulated. */
#include "shards/execute/scripts/script_cache.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/config/sections/memory.h"
#include "core/config/sections/scripts.h"
#include "core/script/script_flags.h"
#include "core/script/script_keys.h"
#include "shards/storage/script_store/script_store.h"

enum { CACHE_SWEEP_AFTER_BYTES = 64 << 10 };

void script_cache_init(struct script_cache *cache, struct script_store *store, struct script_vm *vm,
                       const struct engine *engine) {
    *cache = (struct script_cache){.store = store, .vm = vm, .engine = engine};
}

static void cache_free_entry(struct script_cache *cache, struct script_entry *entry) {
    script_vm_drop(cache->vm, entry->function);
    script_store_release(entry->text);
    mem_free(entry);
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
    hashtable_deinit(&cache->by_sha);
    hashtable_deinit(&cache->by_text);
}

void script_cache_sweep(struct script_cache *cache) {
    uint64_t dropped_bytes = atomic_load_explicit(&cache->store->dropped_bytes, memory_order_relaxed);
    if (dropped_bytes - cache->dropped_bytes < CACHE_SWEEP_AFTER_BYTES)
        return;
    cache->dropped_bytes = dropped_bytes;
    hashtable_remove_if(&cache->by_sha, cache_free_if_dropped, cache);
}

/* Adds a compiled script. Takes the reference to `text`. */
static struct script_entry *cache_add(struct script_cache *cache, struct script_text *text,
                                      uint64_t text_hash, int function) {
    script_cache_sweep(cache);
    struct script_entry *entry = mem_zalloc_uncounted(sizeof *entry);
    entry->text = text;
    entry->function = function;
    entry->sha_node.hash = script_store_sha_hash(text->sha);
    entry->text_node.hash = text_hash;
    hashtable_add(&cache->by_sha, &entry->sha_node);
    hashtable_add(&cache->by_text, &entry->text_node);
    return entry;
}

static struct script_entry *cache_use(const struct script_cache *cache, struct script_entry *entry) {
    uint64_t now = atomic_load_explicit(&cache->store->lru_clock, memory_order_relaxed);
    if (UNLIKELY(atomic_load_explicit(&entry->text->used_at, memory_order_relaxed) != now))
        atomic_store_explicit(&entry->text->used_at, now, memory_order_relaxed);
    return entry;
}

static struct bytes body_of(const struct script_text *script) {
    return bytes_of(script->text.ptr + script->skip, script->text.len - script->skip);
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
    struct buf error;
    buf_init(&error);
    int function = script_vm_compile(cache->vm, body_of(text), &error);
    buf_deinit(&error);
    if (!function) { /* it compiled before, so this VM is out of memory */
        script_store_release(text);
        return NULL;
    }
    return cache_use(cache,
                     cache_add(cache, text, keyhash_hash(text->text, cache->engine->hash_seed), function));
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
    if (!script_flags_read(text, &script.flags, &script.skip, error))
        return NULL;
    size_t before = error->len;
    BUF_PUT_LIT(error, "ERR Error compiling script (new function): ");
    int function = script_vm_compile(cache->vm, body_of(&script), error);
    if (!function)
        return NULL;
    error->len = before;
    sha1_hex(text, script.sha);
    script.proof = script_keys_prove(body_of(&script), cache->engine->names);
    struct script_text *stored = cache_store(cache, &script, is_loaded, is_replay, error);
    if (stored != NULL)
        return cache_use(cache, cache_add(cache, stored, hash, function));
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
