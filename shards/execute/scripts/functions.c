/* functions.c: keeps the shard's library caches consistent with the store.
 *
 * A call costs one hash lookup and one load of is_dropped. The store is queried only on a miss or a dropped library. */
#include "shards/execute/scripts/functions.h"

#include "core/base/mem.h"
#include "core/script/script_library.h"
#include "shards/execute/scripts/scripting.h"
#include "shards/runtime/server.h"
#include "shards/storage/script_store/function_index.h"
#include "shards/storage/script_store/function_store.h"

struct cached_library {
    struct function_library *library; /* a reference */
    struct script_library compiled;   /* empty until loaded into the cache's VM */
    struct functions_cache *cache;    /* NULL: it has been evicted */
    struct link link;
    unsigned
        refs; /* the cache's, and one for each call, which may be suspended while the cache drops the library */
};

static void functions_init_cache(struct functions_cache *cache) {
    link_init_head(&cache->libraries);
    function_index_init(&cache->index);
}

void functions_init(struct functions *f) {
    functions_init_cache(&f->for_attempts);
    functions_init_cache(&f->for_others);
}

static bool cached_is_dropped(const struct cached_library *cached) {
    return atomic_load_explicit(&cached->library->is_dropped, memory_order_acquire);
}

static bool cached_has_state(const struct cached_library *cached) {
    return atomic_load_explicit(&cached->library->has_state, memory_order_acquire);
}

static void functions_unref(struct cached_library *cached) {
    if (--cached->refs != 0)
        return;
    function_library_release(cached->library);
    mem_free(cached);
}

static void functions_evict(struct cached_library *cached) {
    struct functions_cache *cache = cached->cache;
    const struct script_library *names = &cached->library->compiled;
    for (int i = 0; i < names->count; i++) {
        struct function_index_entry *entry =
            function_index_find(&cache->index, names->functions[i].name, false);
        if (entry && entry->owner == cached)
            function_index_remove(&cache->index, entry);
    }
    script_library_drop(cache->vm, &cached->compiled);
    link_remove(&cached->link);
    cached->cache = NULL;
    functions_unref(cached);
}

/* Empties the cache, and gives its VM, which may be NULL. */
static struct script_vm *functions_take_vm(struct functions_cache *cache) {
    struct script_vm *vm = cache->vm;
    LINK_FOR_EACH_SAFE (struct cached_library, cached, &cache->libraries, link)
        functions_evict(cached);
    cache->vm = NULL;
    return vm;
}

/* Caches a library and takes the reference. Any cached library with a conflicting name was already dropped from the
 * store. */
static void functions_add(struct functions_cache *cache, struct function_library *library) {
    struct cached_library *cached = mem_zalloc_uncounted(sizeof *cached);
    cached->library = library;
    cached->cache = cache;
    cached->refs = 1;
    link_push_back(&cache->libraries, &cached->link);
    for (int i = 0; i < library->compiled.count; i++) {
        struct bytes name = library->compiled.functions[i].name;
        const struct function_index_entry *entry = function_index_find(&cache->index, name, false);
        if (entry && entry->owner == cached) /* names differ only in case: the first wins */
            continue;
        if (entry)
            functions_evict(entry->owner);
        function_index_add(&cache->index, name, cached, i);
    }
}

/* Returns the function's entry in the cache, or NULL if there is no such function. Asks the store if the library is not
 * cached or has been dropped. */
static const struct function_index_entry *functions_lookup(const struct shard *shard,
                                                           struct functions_cache *cache, struct bytes name) {
    const struct function_index_entry *entry = function_index_find(&cache->index, name, false);
    if (LIKELY(entry && !cached_is_dropped(entry->owner)))
        return entry;
    struct function_library *library = function_store_find(shard->server->functions, name);
    if (!library)
        return NULL;
    functions_add(cache, library);
    return function_index_find(&cache->index, name, false);
}

/* Runs the library in *vm, which it creates if that is NULL. */
static bool functions_load(struct shard *shard, const struct function_library *library, struct script_vm **vm,
                           struct script_library *compiled, struct resp_out *out) {
    if (*vm == NULL)
        *vm = scripting_new_vm(shard);
    struct buf error;
    buf_init(&error);
    BUF_PUT_LIT(&error, "ERR ");
    bool ok = script_library_run(*vm, NULL, bytes_after(library->text, library->skip), compiled, &error) &&
              compiled->count == library->compiled.count;
    if (!ok) {
        script_library_drop(*vm, compiled);
        resp_error(out, buf_bytes(&error));
    }
    buf_deinit(&error);
    return ok;
}

/* Completes `found` with the shard's copy of a library without state. */
static bool functions_use_cached(struct shard *shard, struct functions_found *found, int index,
                                 struct resp_out *out) {
    struct cached_library *cached = found->library;
    if (UNLIKELY(cached->compiled.count == 0)) {
        if (!functions_load(shard, cached->library, &cached->cache->vm, &cached->compiled, out))
            return false;
        script_library_record(cached->cache->vm, &cached->compiled);
    }
    found->vm = cached->cache->vm;
    found->function = cached->compiled.functions[index].function;
    found->variables = cached->compiled.variables;
    return true;
}

/* Completes `found` with the one copy of a library with state. */
static bool functions_use_own(struct shard *shard, struct functions_found *found, int index,
                              struct resp_out *out) {
    struct function_library *library = found->library->library;
    struct function_own_copy *own = &library->own;
    must(shard_stops_all(shard) || shard->server->shard_count == 1);
    if (own->vm != NULL)
        scripting_move_vm(shard, own->vm);
    if (own->compiled.count == 0 && !functions_load(shard, library, &own->vm, &own->compiled, out))
        return false;
    found->vm = own->vm;
    found->function = own->compiled.functions[index].function;
    return true;
}

bool functions_find(struct shard *shard, struct bytes name, bool is_attempt,
                    struct functions_found *found_out, struct resp_out *out) {
    struct functions_cache *cache =
        is_attempt ? &shard->functions->for_attempts : &shard->functions->for_others;
    /* The libraries share the VM, so those with large constants could leave the others no memory. */
    if (cache->vm != NULL &&
        UNLIKELY(!script_vm_set_limit(cache->vm, scripting_memory_limit(shard->engine.config))))
        script_vm_free(functions_take_vm(cache));
    const struct function_index_entry *entry = functions_lookup(shard, cache, name);
    *found_out = (struct functions_found){0};
    if (!entry) {
        resp_error(out, BYTES_LIT("ERR Function not found"));
        return false;
    }
    struct cached_library *cached = entry->owner;
    const struct script_function *function = &cached->library->compiled.functions[entry->function];
    *found_out =
        (struct functions_found){.flags = function->flags, .name = function->name, .library = cached};
    bool is_found = LIKELY(!cached_has_state(cached))
                        ? functions_use_cached(shard, found_out, entry->function, out)
                        : is_attempt || functions_use_own(shard, found_out, entry->function, out);
    cached->refs += is_found;
    return is_found;
}

void functions_release(struct shard *shard, struct functions_found *found, bool has_changed_variables) {
    struct cached_library *cached = found->library;
    struct function_own_copy *own = &cached->library->own;
    if (UNLIKELY(has_changed_variables))
        function_store_note_state(shard->server->functions, cached->library);
    if (UNLIKELY(has_changed_variables) && cached->cache == &shard->functions->for_others) {
        must(own->vm == NULL);
        own->compiled = cached->compiled;
        cached->compiled = (struct script_library){0};
        own->vm = functions_take_vm(cached->cache);
        script_vm_drop(own->vm, own->compiled.variables);
        own->compiled.variables = found->variables = 0;
    }
    if (found->vm != NULL && found->variables == 0) { /* the library's own VM, which gets no tick */
        script_vm_trim(own->vm);
        atomic_store_explicit(&own->vm_bytes, script_vm_used_bytes(own->vm), memory_order_relaxed);
    }
    functions_unref(cached);
}

uint32_t functions_flags(struct shard *shard, struct bytes name) {
    const struct function_index_entry *entry = functions_lookup(shard, &shard->functions->for_attempts, name);
    if (entry == NULL)
        return 0;
    const struct cached_library *cached = entry->owner;
    return cached->library->compiled.functions[entry->function].flags | SCRIPT_HAS_FLAGS;
}

bool functions_has_state(struct shard *shard, struct bytes name) {
    const struct function_index_entry *entry = functions_lookup(shard, &shard->functions->for_attempts, name);
    return entry != NULL && cached_has_state(entry->owner);
}

bool functions_may_publish(struct shard *shard, struct bytes name) {
    const struct function_index_entry *entry = functions_lookup(shard, &shard->functions->for_attempts, name);
    return entry != NULL && ((const struct cached_library *)entry->owner)->library->may_publish;
}

static size_t functions_cache_bytes(const struct functions_cache *cache) {
    return cache->vm != NULL ? script_vm_used_bytes(cache->vm) : 0;
}

size_t functions_vm_bytes(const struct shard *shard) {
    return functions_cache_bytes(&shard->functions->for_attempts) +
           functions_cache_bytes(&shard->functions->for_others) +
           (shard->index == 0 ? function_store_vm_bytes(shard->server->functions) : 0);
}

static void functions_sweep(struct functions_cache *cache) {
    LINK_FOR_EACH_SAFE (struct cached_library, cached, &cache->libraries, link) {
        if (cached_is_dropped(cached) || cached_has_state(cached))
            functions_evict(cached);
    }
    if (link_is_empty(&cache->libraries))
        script_vm_free(functions_take_vm(cache));
}

void functions_tick(struct shard *shard) {
    struct functions *f = shard->functions;
    script_vm_trim(f->for_attempts.vm);
    script_vm_trim(f->for_others.vm);
    uint64_t drops = atomic_load_explicit(&shard->server->functions->drops, memory_order_acquire);
    if (LIKELY(drops == f->drops))
        return;
    f->drops = drops;
    functions_sweep(&f->for_attempts);
    functions_sweep(&f->for_others);
}

int64_t functions_due_ms(const struct shard *shard) {
    return due_now_if(shard->functions->drops !=
                      atomic_load_explicit(&shard->server->functions->drops, memory_order_relaxed));
}

static void functions_deinit_cache(struct functions_cache *cache) {
    script_vm_free(functions_take_vm(cache));
    function_index_deinit(&cache->index);
}

void functions_deinit(struct shard *shard) {
    functions_deinit_cache(&shard->functions->for_attempts);
    functions_deinit_cache(&shard->functions->for_others);
}
