/* script_store.c: a hash table of scripts, and an LRU list of those that EVAL has added.
 *
 * SCRIPT LOAD on one connection must make EVALSHA work on all, so the sources are shared. But a script may run a
 * million times a second on all shards, so a run must not write shared memory, and cannot move the script to the end of
 * a list. Instead the LRU clock advances only when EVAL adds a script, and a run stores the clock in used_at only if it
 * has changed. The list is corrected when a script must be evicted:
 *
 *   list        A    B    C         The clock is 3, and A has run since C was added. Eviction finds that A's
 *   placed_at   1    2    3         used_at is above its placed_at, and reinserts A after C. B has not run since
 *   used_at     3    2    3         it was placed, so B is evicted.
 *
 * maxmemory-scripts lowers the limit on the sources of EVAL, but never removes the newest one.
 *
 *   I1  The list is sorted by placed_at, which is the value that used_at had when the script was inserted. So the first
 *       script whose used_at has not grown since is the least recently used.
 *   I2  eval_count is the length of the list, and at most SCRIPT_STORE_EVALS_MAX.
 *   I3  The store holds one reference to each script in by_sha. It sets is_dropped before it releases that
 *       reference. */
#include "shards/storage/script_store/script_store.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/pack.h"
#include "core/config/memory_policy.h"
#include "core/script/script_flags.h"

enum { STORE_BYTES_MIN = 2 << 20 };

bool script_store_may_publish(struct bytes source) {
    const struct bytes word = BYTES_LIT("publish");
    for (size_t at = 0; at + word.len <= source.len; at++)
        if ((source.ptr[at] == 'p' || source.ptr[at] == 'P') &&
            bytes_equal_nocase(bytes_of(source.ptr + at, word.len), word))
            return true;
    return false;
}

void script_store_init(struct script_store *store) {
    pthread_mutex_init(&store->mutex, NULL);
    hashtable_init(&store->by_sha);
    link_init_head(&store->evals);
}

void script_store_deinit(struct script_store *store) {
    script_store_flush(store);
    pthread_mutex_destroy(&store->mutex);
}

/* Gives a reference to the script with this SHA-1, or NULL. The caller holds the mutex. */
static struct script_text *find_script(struct script_store *store, const char *sha) {
    for (struct hashtable_node *n = hashtable_find(&store->by_sha, script_store_sha_hash(sha)); n;
         n = hashtable_find_next(n)) {
        struct script_text *text = CONTAINER_OF(n, struct script_text, node);
        if (memcmp(text->sha, sha, SHA1_HEX_BYTES) == 0) {
            atomic_fetch_add_explicit(&text->refs, 1, memory_order_relaxed);
            return text;
        }
    }
    return NULL;
}

struct script_text *script_store_find(struct script_store *store, const char *sha) {
    pthread_mutex_lock(&store->mutex);
    struct script_text *text = find_script(store, sha);
    pthread_mutex_unlock(&store->mutex);
    return text;
}

void script_store_release(struct script_text *text) {
    if (atomic_fetch_sub_explicit(&text->refs, 1, memory_order_acq_rel) == 1)
        mem_free(text);
}

static size_t store_bytes(const struct script_text *text) {
    return sizeof *text + text->text.len;
}

uint64_t script_store_bytes_max(uint64_t maxmemory) {
    return maxmemory == 0 ? UINT64_MAX : MAX_OF(maxmemory / MEMORY_FEATURE_DIVISOR, STORE_BYTES_MIN);
}

static void store_unlist(struct script_store *store, struct script_text *text) {
    link_remove(&text->link);
    store->eval_count--;
    store->eval_bytes -= store_bytes(text);
}

/* Releases a script that the caller removes from by_sha. Shards that still run it hold their own reference. */
static void store_drop(struct script_store *store, struct script_text *text) {
    if (link_is_linked(&text->link))
        store_unlist(store, text);
    store->count--;
    store->bytes -= store_bytes(text);
    dcheck(!atomic_load(&text->is_dropped)); /* I3 */
    atomic_store_explicit(&text->is_dropped, true, memory_order_release);
    atomic_fetch_add_explicit(&store->dropped_bytes, store_bytes(text), memory_order_relaxed);
    script_store_release(text);
}

/* Inserts the script into the LRU list by used_at, after any with the same value. */
static void store_lru_insert(struct script_store *store, struct script_text *text) {
    text->placed_at = atomic_load_explicit(&text->used_at, memory_order_relaxed);
    struct link *at = &store->evals;
    while (at->prev != &store->evals &&
           CONTAINER_OF(at->prev, struct script_text, link)->placed_at > text->placed_at)
        at = at->prev;
    link_insert_before(&text->link, at);
}

/* Drops the least recently used script of the list, which must not be empty (I1). */
static void store_evict(struct script_store *store) {
    for (;;) {
        struct script_text *text = CONTAINER_OF(store->evals.next, struct script_text, link);
        if (atomic_load_explicit(&text->used_at, memory_order_relaxed) <= text->placed_at) {
            hashtable_remove(&store->by_sha, &text->node);
            store_drop(store, text);
            store->evicted++;
            return;
        }
        link_remove(&text->link);
        store_lru_insert(store, text);
    }
}

static struct script_text *store_insert(struct script_store *store, const struct script_text *from) {
    struct bytes text = from->text;
    struct script_text *script = mem_zalloc(sizeof *script + text.len);
    char *copy = (char *)(script + 1);
    if (text.len)
        memcpy(copy, text.ptr, text.len);
    script->text = bytes_of(copy, text.len);
    memcpy(script->sha, from->sha, SHA1_HEX_BYTES);
    script->flags = from->flags;
    script->skip = from->skip;
    script->proof = from->proof;
    script->copies = from->copies;
    script->may_draw = memmem(copy, text.len, "random", strlen("random")) != NULL;
    script->may_seed = memmem(copy, text.len, "randomseed", strlen("randomseed")) != NULL;
    script->may_publish = script_store_may_publish(text);
    atomic_init(&script->refs, 2); /* the store's and the caller's */
    script->node.hash = script_store_sha_hash(from->sha);
    hashtable_add(&store->by_sha, &script->node);
    store->count++;
    store->bytes += store_bytes(script);
    return script;
}

static struct script_text *store_add_evaluated(struct script_store *store, const struct script_text *script,
                                               uint64_t bytes_max, uint64_t kept_bytes) {
    struct script_text *known = find_script(store, script->sha);
    if (known != NULL || store_bytes(script) > bytes_max)
        return known;
    if (kept_bytes != 0)
        bytes_max = CLAMP(kept_bytes, store_bytes(script), bytes_max);
    while (store->eval_count == SCRIPT_STORE_EVALS_MAX || store->eval_bytes + store_bytes(script) > bytes_max)
        store_evict(store); /* I2 */
    known = store_insert(store, script);
    atomic_store_explicit(&known->used_at, ++store->lru_clock, memory_order_relaxed);
    store_lru_insert(store, known);
    store->eval_count++;
    store->eval_bytes += store_bytes(known);
    return known;
}

static struct script_text *store_add_loaded(struct script_store *store, const struct script_text *script,
                                            uint64_t bytes_max) {
    struct script_text *known = find_script(store, script->sha);
    if (known != NULL && !link_is_linked(&known->link))
        return known;
    if (store->bytes - store->eval_bytes + store_bytes(script) > bytes_max) {
        if (known != NULL)
            script_store_release(known);
        return NULL;
    }
    if (known == NULL)
        return store_insert(store, script);
    store_unlist(store, known);
    return known;
}

struct script_text *script_store_add(struct script_store *store, const struct script_text *script,
                                     bool is_loaded, uint64_t bytes_max, uint64_t kept_bytes) {
    pthread_mutex_lock(&store->mutex);
    struct script_text *text = is_loaded ? store_add_loaded(store, script, bytes_max)
                                         : store_add_evaluated(store, script, bytes_max, kept_bytes);
    pthread_mutex_unlock(&store->mutex);
    return text;
}

void script_store_flush(struct script_store *store) {
    pthread_mutex_lock(&store->mutex);
    for (struct hashtable_node *n = hashtable_first(&store->by_sha), *next; n; n = next) {
        next = hashtable_next(&store->by_sha, n);
        store_drop(store, CONTAINER_OF(n, struct script_text, node));
    }
    hashtable_deinit(&store->by_sha);
    atomic_fetch_add_explicit(&store->flushes, 1, memory_order_release);
    pthread_mutex_unlock(&store->mutex);
}

/* ---- warm restarts ---- */

static void store_save_script(const struct script_text *text, struct buf *out) {
    if (!atomic_load(&text->is_visible) || text->text.len > UINT32_MAX)
        return;
    pack_put_u8(out, !link_is_linked(&text->link));
    pack_put_text(out, text->text);
}

/* The scripts of EVAL are put in the order of their last use, in which a restore must add them. */
void script_store_save(struct script_store *store, struct buf *out) {
    pthread_mutex_lock(&store->mutex);
    for (struct hashtable_node *n = hashtable_first(&store->by_sha); n;
         n = hashtable_next(&store->by_sha, n)) {
        struct script_text *text = CONTAINER_OF(n, struct script_text, node);
        if (link_is_linked(&text->link)) {
            link_remove(&text->link);
            store_lru_insert(store, text);
        } else {
            store_save_script(text, out);
        }
    }
    LINK_FOR_EACH (const struct script_text, text, &store->evals, link)
        store_save_script(text, out);
    pthread_mutex_unlock(&store->mutex);
}

/* The proof is made again, because rename-command or the version may have changed. */
void script_store_restore(struct script_store *store, struct bytes saved, const struct command_names *names,
                          uint64_t bytes_max) {
    struct buf error = {0};
    for (struct pack_reader reader = {.rest = saved}; reader.rest.len != 0;) {
        bool is_loaded = pack_take_u8(&reader) != 0;
        struct script_text script = {.text = pack_take_text(&reader)};
        if (reader.has_failed || !script_flags_read(script.text, &script.flags, &script.skip, &error))
            continue;
        sha1_hex(script.text, script.sha);
        script.proof = script_keys_prove(bytes_after(script.text, script.skip), names, &script.copies);
        struct script_text *stored = script_store_add(store, &script, is_loaded, bytes_max, 0);
        if (stored == NULL)
            continue;
        atomic_store(&stored->is_visible, true);
        script_store_release(stored);
    }
    buf_deinit(&error);
}
