/* function_store.c: changing the set of libraries, and loading into it.
 *
 * Whether a library is sound, and which functions it has, is found out by running it, in an interpreter that is made
 * for this and thrown away: nothing that other libraries did can change the outcome, no shard is disturbed, and 500
 * ms are the limit, as in Redis. The shards then run it again in their own interpreters, when they need it.
 *
 * A change takes some libraries out of the index and enters others. Two functions of one name show then, and all is
 * put back. Only when everything has its place do libraries come and go. It costs what these libraries cost, however
 * many there are. */
#include "shards/script_store/function_store.h"

#include "core/base/mem.h"
#include "core/rdb/rdb_dump.h"
#include "core/rdb/rdb_reader.h"
#include "core/resp/resp_parse.h"
#include "shards/script_store/function_index.h"

#include <time.h>

enum {
    STORE_LOAD_MS_MAX = 500,
    STORE_LOAD_MEMORY_MAX = 256 * 1024 * 1024,
    STORE_RDB_LIBRARY = 245,       /* opcode of the record: a string, the text */
    STORE_RDB_LIBRARY_EARLY = 246, /* of release candidates of Redis 7.0 */
};

/* ---- libraries and lists of them ---- */

void function_library_release(struct function_library *library) {
    if (atomic_fetch_sub_explicit(&library->refs, 1, memory_order_acq_rel) != 1)
        return;
    script_library_drop(NULL, &library->made);
    mem_free(library->needs_global_txn);
    mem_free(library);
}

static void library_hold(struct function_library *library) {
    atomic_fetch_add_explicit(&library->refs, 1, memory_order_relaxed);
}

/* Takes the reference. */
static void list_add(struct function_list *list, struct function_library *library) {
    bool is_full = (list->count & (list->count - 1)) == 0; /* at 0, 1, 2, 4 ... */
    if (is_full)
        list->items =
            mem_realloc(list->items, (list->count ? 2 * list->count : 1) * sizeof(struct function_library *));
    list->items[list->count++] = library;
}

void function_list_deinit(struct function_list *list) {
    for (unsigned i = 0; i < list->count; i++)
        function_library_release(list->items[i]);
    mem_free(list->items);
    *list = (struct function_list){0};
}

/* ---- judging a library ---- */

struct store_judge {
    int64_t deadline_ms; /* 0: none */
};

static int64_t judge_now_ms(void) {
    struct timespec t;
    clock_gettime(CLOCK_MONOTONIC, &t);
    return (int64_t)t.tv_sec * 1000 + t.tv_nsec / 1000000;
}

static bool judge_must_stop(void *ctx, struct script_run *run) {
    (void)run;
    const struct store_judge *judge = ctx;
    return judge->deadline_ms != 0 && judge_now_ms() > judge->deadline_ms;
}

/* What redis.log says is heard when a shard loads the library, and once is enough. */
static void judge_log(void *ctx, int level, struct bytes text) {
    (void)ctx;
    (void)level;
    (void)text;
}

/* Finds out which functions the library has. */
static bool judge_run(struct function_library *library, const char *redis_version, bool is_replay,
                      struct buf *error) {
    struct store_judge judge = {is_replay ? 0 : judge_now_ms() + STORE_LOAD_MS_MAX};
    struct script_host door = {.ctx = &judge, .must_stop = judge_must_stop, .log = judge_log};
    struct script_vm *vm = script_vm_new(&door, redis_version, STORE_LOAD_MEMORY_MAX);
    struct script_run run = {0};
    struct bytes code = bytes_of(library->text.ptr + library->skip, library->text.len - library->skip);
    bool is_fine = script_library_run(vm, &run, code, &library->made, error);
    script_vm_free(vm);
    if (is_fine && library->made.count == 0) {
        BUF_PUT_LIT(error, "No functions registered");
        return false;
    }
    return is_fine;
}

/* Makes a library of the text, which is copied. NULL: `error` gets the reason. */
static struct function_library *library_make(const struct function_store *store, struct bytes text,
                                             bool is_replay, struct buf *error) {
    struct resp_parser line;
    struct bytes name;
    size_t skip;
    resp_parser_init(&line);
    if (!script_library_name(text, &line, &name, &skip, error)) {
        resp_parser_deinit(&line);
        return NULL;
    }
    struct function_library *library = mem_zalloc(sizeof *library + name.len + text.len);
    char *copy = (char *)(library + 1);
    memcpy(copy, name.ptr, name.len);
    memcpy(copy + name.len, text.ptr, text.len);
    resp_parser_deinit(&line);
    library->name = bytes_of(copy, name.len);
    library->text = bytes_of(copy + name.len, text.len);
    library->skip = skip;
    atomic_init(&library->refs, 1);
    if (!judge_run(library, store->redis_version, is_replay, error)) {
        function_library_release(library);
        return NULL;
    }
    library->needs_global_txn = mem_zalloc((size_t)library->made.count * sizeof *library->needs_global_txn);
    return library;
}

/* ---- changes, under the mutex ---- */

static struct function_library *store_get(const struct function_store *store, struct bytes name) {
    const struct function_index_entry *place = function_index_find(&store->index, name, true);
    return place ? place->owner : NULL;
}

/* Takes whatever the library has in the index out of it. */
static void store_leave(struct function_store *store, const struct function_library *library) {
    struct function_index_entry *place = function_index_find(&store->index, library->name, true);
    if (place && place->owner == library)
        function_index_remove(&store->index, place);
    for (int i = 0; i < library->made.count; i++) {
        place = function_index_find(&store->index, library->made.functions[i].name, false);
        if (place && place->owner == library)
            function_index_remove(&store->index, place);
    }
}

/* Enters its names. A library may have two that differ in their case only; the first one is found. False: another
 * library has one of them; what has been entered stays. */
static bool store_enter(struct function_store *store, struct function_library *library, struct buf *error) {
    if (store_get(store, library->name)) {
        buf_printf(error, "Library '%.*s' already exists", (int)library->name.len, library->name.ptr);
        return false;
    }
    function_index_add(&store->index, library->name, library, FUNCTION_INDEX_LIBRARY);
    for (int i = 0; i < library->made.count; i++) {
        struct bytes name = library->made.functions[i].name;
        const struct function_index_entry *place = function_index_find(&store->index, name, false);
        if (!place) {
            function_index_add(&store->index, name, library, i);
        } else if (place->owner != library) {
            buf_printf(error, "Function %.*s already exists", (int)name.len, name.ptr);
            return false;
        }
    }
    return true;
}

static void store_count(struct function_store *store, const struct function_library *library, bool is_new) {
    unsigned sign = is_new ? 1 : UINT32_MAX;
    atomic_fetch_add_explicit(&store->library_count, sign, memory_order_relaxed);
    atomic_fetch_add_explicit(&store->function_count, sign * (unsigned)library->made.count,
                              memory_order_relaxed);
    atomic_fetch_add_explicit(&store->bytes, is_new ? library->text.len : -library->text.len,
                              memory_order_relaxed);
}

/* Libraries of `gone` have left the index, those of `come` have entered it. Takes the latter. */
static void store_commit(struct function_store *store, struct function_list *gone,
                         struct function_list *come) {
    for (unsigned i = 0; i < gone->count; i++) {
        struct function_library *library = gone->items[i];
        link_remove(&library->link);
        store_count(store, library, false);
        atomic_store_explicit(&library->is_dropped, true, memory_order_release);
    }
    atomic_fetch_add_explicit(&store->drops, gone->count, memory_order_release);
    for (unsigned i = 0; i < come->count; i++) {
        library_hold(come->items[i]);
        link_push_back(&store->libraries, &come->items[i]->link);
        store_count(store, come->items[i], true);
    }
    function_list_deinit(gone); /* the store's references */
}

/* Takes all libraries out of the index, and notes them. */
static void store_leave_all(struct function_store *store, struct function_list *gone) {
    for (struct link *at = store->libraries.next; at != &store->libraries; at = at->next)
        list_add(gone, CONTAINER_OF(at, struct function_library, link));
    function_index_deinit(&store->index);
}

/* Takes those out that the new ones replace. False: they may not be replaced. */
static bool store_leave_same(struct function_store *store, const struct function_list *come,
                             bool is_replacing, struct function_list *gone, struct buf *error) {
    for (unsigned i = 0; i < come->count; i++) {
        struct function_library *old = store_get(store, come->items[i]->name);
        if (old && !is_replacing) {
            buf_printf(error, "Library %.*s already exists", (int)old->name.len, old->name.ptr);
            return false;
        }
        if (old) {
            store_leave(store, old);
            list_add(gone, old);
        }
    }
    return true;
}

/* Makes the new libraries known, all or none. */
static bool store_change(struct function_store *store, struct function_list *come, enum function_restore how,
                         struct buf *error) {
    struct function_list gone = {0};
    bool is_fine = true;
    pthread_mutex_lock(&store->mutex);
    if (how == FUNCTION_RESTORE_FLUSH)
        store_leave_all(store, &gone);
    else
        is_fine = store_leave_same(store, come, how == FUNCTION_RESTORE_REPLACE, &gone, error);
    for (unsigned i = 0; i < come->count && is_fine; i++)
        is_fine = store_enter(store, come->items[i], error);
    if (is_fine) {
        store_commit(store, &gone, come);
    } else {
        for (unsigned i = 0; i < come->count; i++)
            store_leave(store, come->items[i]);
        for (unsigned i = 0; i < gone.count; i++)
            must(store_enter(store, gone.items[i], error));
        mem_free(gone.items);
    }
    pthread_mutex_unlock(&store->mutex);
    return is_fine;
}

/* ---- the store ---- */

void function_store_init(struct function_store *store, const char *redis_version) {
    *store = (struct function_store){.redis_version = redis_version};
    pthread_mutex_init(&store->mutex, NULL);
    link_init_head(&store->libraries);
    function_index_init(&store->index);
}

void function_store_deinit(struct function_store *store) {
    function_store_flush(store);
    pthread_mutex_destroy(&store->mutex);
}

struct function_library *function_store_find(struct function_store *store, struct bytes function) {
    pthread_mutex_lock(&store->mutex);
    const struct function_index_entry *place = function_index_find(&store->index, function, false);
    struct function_library *library = place ? place->owner : NULL;
    if (library)
        library_hold(library);
    pthread_mutex_unlock(&store->mutex);
    return library;
}

struct function_list function_store_list(struct function_store *store) {
    struct function_list list = {0};
    pthread_mutex_lock(&store->mutex);
    for (struct link *at = store->libraries.next; at != &store->libraries; at = at->next) {
        struct function_library *library = CONTAINER_OF(at, struct function_library, link);
        library_hold(library);
        list_add(&list, library);
    }
    pthread_mutex_unlock(&store->mutex);
    return list;
}

/* Redis refuses a name that is taken before it runs the library. */
static bool store_may_load(struct function_store *store, struct bytes text, struct buf *error) {
    struct resp_parser line;
    struct bytes name;
    size_t skip;
    resp_parser_init(&line);
    bool may = script_library_name(text, &line, &name, &skip, error);
    pthread_mutex_lock(&store->mutex);
    if (may && store_get(store, name)) {
        buf_printf(error, "Library '%.*s' already exists", (int)name.len, name.ptr);
        may = false;
    }
    pthread_mutex_unlock(&store->mutex);
    resp_parser_deinit(&line);
    return may;
}

bool function_store_load(struct function_store *store, struct bytes text, struct function_load how,
                         struct buf *name, struct buf *error) {
    if (!how.is_replacing && !store_may_load(store, text, error))
        return false;
    struct function_library *library = library_make(store, text, how.is_replay, error);
    if (!library)
        return false;
    struct function_list come = {0};
    list_add(&come, library);
    buf_put_bytes(name, library->name);
    bool is_fine = store_change(store, &come,
                                how.is_replacing ? FUNCTION_RESTORE_REPLACE : FUNCTION_RESTORE_APPEND, error);
    function_list_deinit(&come);
    return is_fine;
}

bool function_store_delete(struct function_store *store, struct bytes name) {
    struct function_list gone = {0};
    pthread_mutex_lock(&store->mutex);
    struct function_library *library = store_get(store, name);
    if (library) {
        store_leave(store, library);
        list_add(&gone, library);
        store_commit(store, &gone, &(struct function_list){0});
    }
    pthread_mutex_unlock(&store->mutex);
    return library != NULL;
}

void function_store_flush(struct function_store *store) {
    must(store_change(store, &(struct function_list){0}, FUNCTION_RESTORE_FLUSH, NULL));
}

/* ---- as RDB has them ---- */

void function_store_save(struct function_store *store, struct rdb_writer *w) {
    struct function_list list = function_store_list(store);
    for (unsigned i = 0; i < list.count; i++) {
        rdb_writer_byte(w, STORE_RDB_LIBRARY);
        rdb_writer_string(w, list.items[i]->text);
    }
    function_list_deinit(&list);
}

/* Makes the libraries of the records. False: one of them cannot be made. */
static bool store_read(const struct function_store *store, struct rdb_reader *r, bool is_replay,
                       struct function_list *list, struct buf *error) {
    while (rdb_reader_left(r) != 0) {
        struct rdb_string text;
        struct function_library *library = NULL;
        uint8_t opcode = rdb_reader_byte(r);
        if (opcode != STORE_RDB_LIBRARY) {
            if (opcode == STORE_RDB_LIBRARY_EARLY)
                BUF_PUT_LIT(error, "Pre-release function format not supported.");
            else
                BUF_PUT_LIT(error, "given type is not a function");
            return false;
        }
        rdb_reader_string(r, &text);
        if (rdb_reader_has_failed(r))
            BUF_PUT_LIT(error, "Failed loading library payload");
        else
            library = library_make(store, text.bytes, is_replay, error);
        rdb_string_deinit(&text);
        if (!library)
            return false;
        list_add(list, library);
    }
    return true;
}

bool function_store_restore(struct function_store *store, struct bytes payload, enum function_restore how,
                            bool is_replay, struct buf *error) {
    struct function_list come = {0};
    struct bytes records;
    if (!rdb_dump_strip_footer(payload, &records)) {
        BUF_PUT_LIT(error, "DUMP payload version or checksum are wrong");
        return false;
    }
    struct rdb_reader r;
    rdb_reader_init(&r, records);
    bool is_fine = store_read(store, &r, is_replay, &come, error) && store_change(store, &come, how, error);
    function_list_deinit(&come);
    return is_fine;
}
