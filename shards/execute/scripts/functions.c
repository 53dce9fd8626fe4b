/* functions.c: keeps the shard's library cache consistent with the store.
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
    struct script_library compiled;   /* empty until loaded into this shard's VM */
    struct link link;
    uint64_t calls;
    unsigned
        refs; /* the cache's, and one for each call, which may be suspended while the cache drops the library */
};

void functions_init(struct functions *f) {
    link_init_head(&f->cached);
    function_index_init(&f->index);
}

static bool cached_is_dropped(const struct cached_library *cached) {
    return atomic_load_explicit(&cached->library->is_dropped, memory_order_acquire);
}

static void functions_unref(struct cached_library *cached) {
    if (--cached->refs != 0)
        return;
    function_library_release(cached->library);
    mem_free(cached);
}

static void functions_evict(struct functions *f, struct cached_library *cached) {
    const struct script_library *names = &cached->library->compiled;
    for (int i = 0; i < names->count; i++) {
        struct function_index_entry *entry = function_index_find(&f->index, names->functions[i].name, false);
        if (entry && entry->owner == cached)
            function_index_remove(&f->index, entry);
    }
    script_library_drop(f->vm, &cached->compiled);
    link_remove(&cached->link);
    functions_unref(cached);
}

static void functions_evict_all(struct functions *f, bool only_dropped) {
    LINK_FOR_EACH_SAFE (struct cached_library, cached, &f->cached, link) {
        if (!only_dropped || cached_is_dropped(cached))
            functions_evict(f, cached);
    }
}

/* Caches a library and takes the reference. Any cached library with a conflicting name was already dropped from the
 * store. */
static void functions_cache(struct functions *f, struct function_library *library) {
    struct cached_library *cached = mem_zalloc_uncounted(sizeof *cached);
    cached->library = library;
    cached->refs = 1;
    link_push_back(&f->cached, &cached->link);
    for (int i = 0; i < library->compiled.count; i++) {
        struct bytes name = library->compiled.functions[i].name;
        const struct function_index_entry *entry = function_index_find(&f->index, name, false);
        if (entry && entry->owner == cached) /* names differ only in case: the first wins */
            continue;
        if (entry)
            functions_evict(f, entry->owner);
        function_index_add(&f->index, name, cached, i);
    }
}

/* Returns the cached library that has this function, and the function's index in it. Asks the store if the library is
 * not cached or has been dropped. Returns NULL if there is no such function. */
static struct cached_library *functions_lookup(struct shard *shard, struct bytes name, int *function_out) {
    struct functions *f = shard->functions;
    const struct function_index_entry *entry = function_index_find(&f->index, name, false);
    *function_out = 0;
    if (UNLIKELY(!entry || cached_is_dropped(entry->owner))) {
        struct function_library *library = function_store_find(shard->server->functions, name);
        if (!library)
            return NULL;
        functions_cache(f, library);
        entry = function_index_find(&f->index, name, false);
    }
    *function_out = entry->function;
    return entry->owner;
}

static bool functions_load(struct shard *shard, struct cached_library *cached, struct resp_out *out) {
    struct functions *f = shard->functions;
    const struct function_library *library = cached->library;
    if (!f->vm)
        f->vm = scripting_new_vm(shard);
    struct buf error;
    buf_init(&error);
    BUF_PUT_LIT(&error, "ERR ");
    struct bytes code = bytes_of(library->text.ptr + library->skip, library->text.len - library->skip);
    bool ok = script_library_run(f->vm, NULL, code, &cached->compiled, &error) &&
              cached->compiled.count == library->compiled.count;
    if (!ok)
        resp_error(out, buf_bytes(&error));
    buf_deinit(&error);
    return ok;
}

bool functions_find(struct shard *shard, struct bytes name, struct functions_found *found_out,
                    struct resp_out *out) {
    struct functions *f = shard->functions;
    /* All libraries share the VM, so one that keeps much in its variables would leave the others no memory. */
    if (f->vm != NULL &&
        UNLIKELY(!script_vm_set_limit(f->vm, scripting_memory_limit(shard->engine.config)))) {
        functions_evict_all(f, false);
        script_vm_free(f->vm);
        f->vm = NULL;
    }
    int function;
    struct cached_library *cached = functions_lookup(shard, name, &function);
    *found_out = (struct functions_found){0};
    if (!cached) {
        resp_error(out, BYTES_LIT("ERR Function not found"));
        return false;
    }
    if (UNLIKELY(cached->compiled.count == 0) && !functions_load(shard, cached, out))
        return false;
    *found_out = (struct functions_found){
        .vm = f->vm,
        .function = &cached->compiled.functions[function],
        .source = cached->library->text,
        .name = cached->library->compiled.functions[function].name,
        .library_calls = &cached->calls,
        .library = cached,
    };
    cached->calls++;
    cached->refs++;
    return true;
}

void functions_release(struct functions_found *found) {
    functions_unref(found->library);
}

uint32_t functions_flags(struct shard *shard, struct bytes name) {
    int function;
    const struct cached_library *cached = functions_lookup(shard, name, &function);
    return cached ? cached->library->compiled.functions[function].flags | SCRIPT_HAS_FLAGS : 0;
}

void functions_tick(struct shard *shard) {
    struct functions *f = shard->functions;
    script_vm_trim(f->vm);
    uint64_t drops = atomic_load_explicit(&shard->server->functions->drops, memory_order_acquire);
    if (LIKELY(drops == f->drops))
        return;
    f->drops = drops;
    functions_evict_all(f, true);
    if (link_is_empty(&f->cached)) {
        script_vm_free(f->vm);
        f->vm = NULL;
    }
}

int64_t functions_due_ms(const struct shard *shard) {
    return due_now_if(shard->functions->drops !=
                      atomic_load_explicit(&shard->server->functions->drops, memory_order_relaxed));
}

void functions_deinit(struct shard *shard) {
    struct functions *f = shard->functions;
    functions_evict_all(f, false);
    function_index_deinit(&f->index);
    script_vm_free(f->vm);
}
