/* functions.c: keeping up with the store.
 *
 * A call of a function costs a look into a hash table, and one at its library: whether the store has dropped it. Only
 * for a name that is not here, or not any more, the store is asked. */
#include "shards/scripting/functions.h"

#include "core/base/mem.h"
#include "core/script/script_library.h"
#include "shards/runtime/server.h"
#include "shards/script_store/function_index.h"
#include "shards/script_store/function_store.h"
#include "shards/scripting/scripting.h"

struct cached_library {
    struct function_library *library; /* a reference */
    struct script_library made;       /* without functions: it was not run yet */
    struct link link;
};

void functions_init(struct functions *f) {
    link_init_head(&f->known);
    function_index_init(&f->index);
}

static bool known_is_dropped(const struct cached_library *known) {
    return atomic_load_explicit(&known->library->is_dropped, memory_order_acquire);
}

static void functions_forget(struct functions *f, struct cached_library *known) {
    const struct script_library *names = &known->library->made;
    for (int i = 0; i < names->count; i++) {
        struct function_index_entry *place = function_index_find(&f->index, names->functions[i].name, false);
        if (place && place->owner == known)
            function_index_remove(&f->index, place);
    }
    script_library_drop(f->vm, &known->made);
    function_library_release(known->library);
    link_remove(&known->link);
    mem_free(known);
}

static void functions_forget_all(struct functions *f, bool only_dropped) {
    struct link *next;
    for (struct link *at = f->known.next; at != &f->known; at = next) {
        struct cached_library *known = CONTAINER_OF(at, struct cached_library, link);
        next = at->next;
        if (!only_dropped || known_is_dropped(known))
            functions_forget(f, known);
    }
}

/* Takes the reference. Whoever has one of its names here was dropped before it came. */
static void functions_learn(struct functions *f, struct function_library *library) {
    struct cached_library *known = mem_zalloc(sizeof *known);
    known->library = library;
    link_push_back(&f->known, &known->link);
    for (int i = 0; i < library->made.count; i++) {
        struct bytes name = library->made.functions[i].name;
        const struct function_index_entry *place = function_index_find(&f->index, name, false);
        if (place &&
            place->owner == known) /* two names that differ in their case only: the first one is found */
            continue;
        if (place)
            functions_forget(f, place->owner);
        function_index_add(&f->index, name, known, i);
    }
}

/* The function's library; NULL: there is none. */
static struct cached_library *functions_look(struct shard *shard, struct bytes name, int *function_out) {
    struct functions *f = shard->functions;
    const struct function_index_entry *place = function_index_find(&f->index, name, false);
    *function_out = 0;
    if (UNLIKELY(!place || known_is_dropped(place->owner))) {
        struct function_library *library = function_store_find(shard->server->functions, name);
        if (!library)
            return NULL;
        functions_learn(f, library);
        place = function_index_find(&f->index, name, false);
    }
    *function_out = place->function;
    return place->owner;
}

static bool functions_make(struct shard *shard, struct cached_library *known, struct resp_out *out) {
    struct functions *f = shard->functions;
    const struct function_library *library = known->library;
    if (!f->vm)
        f->vm = scripting_new_vm(shard);
    struct buf error;
    buf_init(&error);
    BUF_PUT_LIT(&error, "ERR ");
    struct bytes code = bytes_of(library->text.ptr + library->skip, library->text.len - library->skip);
    bool is_fine = script_library_run(f->vm, NULL, code, &known->made, &error) &&
                   known->made.count == library->made.count;
    if (!is_fine)
        resp_error(out, buf_bytes(&error));
    buf_deinit(&error);
    return is_fine;
}

bool functions_find(struct shard *shard, struct bytes name, struct functions_found *found_out,
                    struct resp_out *out) {
    int function;
    struct cached_library *known = functions_look(shard, name, &function);
    *found_out = (struct functions_found){0};
    if (!known) {
        resp_error(out, BYTES_LIT("ERR Function not found"));
        return false;
    }
    if (UNLIKELY(known->made.count == 0) && !functions_make(shard, known, out))
        return false;
    *found_out = (struct functions_found){
        .vm = shard->functions->vm,
        .function = &known->made.functions[function],
        .needs_global_txn = &known->library->needs_global_txn[function],
    };
    return true;
}

uint32_t functions_flags(struct shard *shard, struct bytes name) {
    int function;
    const struct cached_library *known = functions_look(shard, name, &function);
    return known ? known->library->made.functions[function].flags : 0;
}

bool functions_need_global_txn(struct shard *shard, struct bytes name) {
    int function;
    const struct cached_library *known = functions_look(shard, name, &function);
    return known && atomic_load_explicit(&known->library->needs_global_txn[function], memory_order_relaxed);
}

void functions_tick(struct shard *shard) {
    struct functions *f = shard->functions;
    uint64_t drops = atomic_load_explicit(&shard->server->functions->drops, memory_order_acquire);
    if (LIKELY(drops == f->drops))
        return;
    f->drops = drops;
    functions_forget_all(f, true);
    if (link_is_empty(&f->known)) {
        script_vm_free(f->vm);
        f->vm = NULL;
    }
}

void functions_deinit(struct shard *shard) {
    struct functions *f = shard->functions;
    functions_forget_all(f, false);
    function_index_deinit(&f->index);
    script_vm_free(f->vm);
}
