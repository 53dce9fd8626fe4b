/* function_store.c: validates libraries and changes the library set atomically.
 *
 * A library is validated, and its functions are discovered, by running it in a temporary VM. Other libraries cannot
 * affect the result, and no shard's VM is touched. The time limit is 500 ms, as in Redis, but of CPU time, so that a
 * busy machine does not affect the result either. Shards load the library again on demand.
 *
 * A change first removes the old libraries from the index and adds the new ones. A name conflict rolls the index
 * back; otherwise the change is committed. Its cost depends only on the libraries involved. */
#include "shards/storage/script_store/function_store.h"

#include "core/base/budget.h"
#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "core/config/version.h"
#include "core/io/io_system.h"
#include "core/log/logger.h"
#include "core/rdb/rdb_dump.h"
#include "core/rdb/rdb_reader.h"
#include "core/resp/resp_parse.h"
#include "shards/storage/script_store/function_index.h"
#include "shards/storage/script_store/script_store.h"

enum {
    STORE_LOAD_MS_MAX = 500,
    STORE_RDB_LIBRARY = 245,       /* RDB opcode, followed by the source as a string */
    STORE_RDB_LIBRARY_EARLY = 246, /* opcode in Redis 7.0 release candidates */
};

/* ---- libraries and lists of them ---- */

void function_library_release(struct function_library *library) {
    if (atomic_fetch_sub_explicit(&library->refs, 1, memory_order_acq_rel) != 1)
        return;
    script_library_drop(NULL, &library->compiled);
    script_library_drop(NULL, &library->own.compiled);
    script_vm_free(library->own.vm);
    mem_free(library);
}

static void library_hold(struct function_library *library) {
    atomic_fetch_add_explicit(&library->refs, 1, memory_order_relaxed);
}

void function_list_deinit(struct function_list *list) {
    for (size_t i = 0; i < list->count; i++)
        function_library_release(list->items[i]);
    DYNARRAY_DEINIT(list);
}

/* ---- validation ---- */

struct validator {
    int64_t cpu_deadline_ms; /* on the thread's CPU clock; 0: none */
    int64_t check_ms;        /* the monotonic time before which that cannot have passed */
    const struct logger *logger;
};

static bool validator_is_due(void *ctx) {
    const struct validator *validator = ctx;
    return validator->cpu_deadline_ms != 0 && io_clock_ms(CLOCK_MONOTONIC) > validator->check_ms;
}

/* Reading the CPU clock takes a system call, so it is done only when the deadline may have passed. */
static bool validator_must_stop(void *ctx, [[maybe_unused]] struct script_run *run) {
    struct validator *validator = ctx;
    if (!validator_is_due(validator))
        return false;
    int64_t left_ms = validator->cpu_deadline_ms - io_clock_ms(CLOCK_THREAD_CPUTIME_ID);
    validator->check_ms = io_clock_ms(CLOCK_MONOTONIC) + left_ms;
    return left_ms < 0;
}

static void validator_log(void *ctx, int level, struct bytes text) {
    const struct validator *validator = ctx;
    if (validator->logger)
        logger_log(validator->logger, (enum loglevel)(LOGLEVEL_DEBUG + level), "%.*s", (int)text.len,
                   text.ptr);
}

/* Runs the library in a temporary VM, to learn which functions it registers. Returns false, with the reason in `error`,
 * if it fails or registers none. */
static bool validate_library(struct function_library *library, const struct function_store *store,
                             struct function_limits limits, struct buf *error) {
    struct validator validator = {
        .cpu_deadline_ms = limits.is_replay ? 0 : io_clock_ms(CLOCK_THREAD_CPUTIME_ID) + STORE_LOAD_MS_MAX,
        .logger = store->logger};
    struct script_host host = {.ctx = &validator,
                               .must_stop = validator_must_stop,
                               .is_due = validator_is_due,
                               .log = validator_log};
    struct script_vm *vm =
        script_vm_new(&host, COMPATIBLE_REDIS_VERSION, limits.is_replay ? SIZE_MAX : limits.memory_bytes);
    struct script_run run = {0};
    struct bytes code = bytes_of(library->text.ptr + library->skip, library->text.len - library->skip);
    bool ok = script_library_run(vm, &run, code, &library->compiled, error);
    script_vm_free(vm);
    if (ok && library->compiled.count == 0) {
        BUF_PUT_LIT(error, "No functions registered");
        return false;
    }
    return ok;
}

/* Gives a validated library with a copy of the source, or NULL with the reason in `error`. */
static struct function_library *library_make(const struct function_store *store, struct bytes text,
                                             struct function_limits limits, struct buf *error) {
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
    library->may_publish = script_store_may_publish(text);
    atomic_init(&library->refs, 1);
    if (!validate_library(library, store, limits, error)) {
        function_library_release(library);
        return NULL;
    }
    return library;
}

/* ---- changes, under the mutex ---- */

static struct function_library *find_library(const struct function_store *store, struct bytes name) {
    const struct function_index_entry *entry = function_index_find(&store->index, name, true);
    return entry ? entry->owner : NULL;
}

/* Removes the library's names from the index. */
static void store_unindex(struct function_store *store, const struct function_library *library) {
    struct function_index_entry *entry = function_index_find(&store->index, library->name, true);
    if (entry && entry->owner == library)
        function_index_remove(&store->index, entry);
    for (int i = 0; i < library->compiled.count; i++) {
        entry = function_index_find(&store->index, library->compiled.functions[i].name, false);
        if (entry && entry->owner == library)
            function_index_remove(&store->index, entry);
    }
}

/* Adds the library's names to the index. If two of its functions differ only in case, the first wins. Returns false on
 * a conflict with another library; the names added so far then stay in the index. */
static bool store_index(struct function_store *store, struct function_library *library, struct buf *error) {
    if (find_library(store, library->name)) {
        buf_printf(error, "Library '%.*s' already exists", (int)library->name.len, library->name.ptr);
        return false;
    }
    function_index_add(&store->index, library->name, library, FUNCTION_INDEX_LIBRARY);
    for (int i = 0; i < library->compiled.count; i++) {
        struct bytes name = library->compiled.functions[i].name;
        const struct function_index_entry *entry = function_index_find(&store->index, name, false);
        if (!entry) {
            function_index_add(&store->index, name, library, i);
        } else if (entry->owner != library) {
            buf_printf(error, "Function %.*s already exists", (int)name.len, name.ptr);
            return false;
        }
    }
    return true;
}

/* Estimates the memory of a library. A short source can register many functions, or long descriptions. */
static uint64_t count_library_bytes(const struct function_library *library) {
    size_t function_bytes = sizeof(struct script_function) + sizeof(struct function_index_entry);
    return sizeof *library + library->name.len + library->text.len + library->compiled.text_bytes +
           (size_t)library->compiled.count * function_bytes;
}

static uint64_t count_held_bytes(const struct function_list *list) {
    uint64_t bytes = 0;
    for (size_t i = 0; i < list->count; i++)
        bytes += count_library_bytes(list->items[i]);
    return bytes;
}

/* True if all libraries together may have this size. They count towards maxmemory, and no eviction of keys can free
 * them. The caller holds the mutex, or runs a command on shard 0. */
static bool store_may_hold(const struct function_store *store, uint64_t bytes, struct function_limits limits,
                           struct buf *error) {
    if (limits.is_replay || bytes <= store->held_bytes || bytes <= limits.held_bytes)
        return true;
    BUF_PUT_LIT(error, "the function libraries would be too large; delete some, or raise maxmemory");
    return false;
}

static void store_count(struct function_store *store, const struct function_library *library, bool is_new) {
    unsigned sign = is_new ? 1 : UINT32_MAX;
    atomic_fetch_add_explicit(&store->library_count, sign, memory_order_relaxed);
    atomic_fetch_add_explicit(&store->function_count, sign * (unsigned)library->compiled.count,
                              memory_order_relaxed);
    atomic_fetch_add_explicit(&store->bytes, is_new ? library->text.len : -library->text.len,
                              memory_order_relaxed);
}

/* Commits a change that the index already reflects: drops `removed` and takes a new reference to each of `added`. */
static void store_commit(struct function_store *store, struct function_list *removed,
                         struct function_list *added) {
    store->held_bytes += count_held_bytes(added) - count_held_bytes(removed);
    for (size_t i = 0; i < removed->count; i++) {
        struct function_library *library = removed->items[i];
        link_remove(&library->link);
        store_count(store, library, false);
        atomic_store_explicit(&library->is_dropped, true, memory_order_release);
    }
    atomic_fetch_add_explicit(&store->drops, removed->count, memory_order_release);
    for (size_t i = 0; i < added->count; i++) {
        library_hold(added->items[i]);
        link_push_back(&store->libraries, &added->items[i]->link);
        store_count(store, added->items[i], true);
    }
    function_list_deinit(removed); /* releases the store's references */
}

/* Removes all libraries from the index and lists them in `removed`. */
static void store_unindex_all(struct function_store *store, struct function_list *removed) {
    LINK_FOR_EACH (struct function_library, library, &store->libraries, link)
        DYNARRAY_PUSH(removed, library);
    function_index_deinit(&store->index);
}

/* Removes the libraries that the new ones replace. Returns false if replacing is not allowed. */
static bool store_unindex_replaced(struct function_store *store, const struct function_list *added,
                                   enum function_restore how, struct function_list *removed,
                                   struct buf *error) {
    for (size_t i = 0; i < added->count; i++) {
        struct function_library *old = find_library(store, added->items[i]->name);
        if (old && how != FUNCTION_RESTORE_REPLACE &&
            !(how == FUNCTION_RESTORE_REPEAT && bytes_equal(old->text, added->items[i]->text))) {
            buf_printf(error, "Library %.*s already exists", (int)old->name.len, old->name.ptr);
            return false;
        }
        if (old) {
            store_unindex(store, old);
            DYNARRAY_PUSH(removed, old);
        }
    }
    return true;
}

/* Installs the new libraries atomically. */
static bool store_change(struct function_store *store, struct function_list *added, enum function_restore how,
                         struct function_limits limits, struct buf *error) {
    struct function_list removed = {0};
    bool ok = true;
    pthread_mutex_lock(&store->mutex);
    if (how == FUNCTION_RESTORE_FLUSH)
        store_unindex_all(store, &removed);
    else
        ok = store_unindex_replaced(store, added, how, &removed, error);
    for (size_t i = 0; i < added->count && ok; i++)
        ok = store_index(store, added->items[i], error);
    uint64_t bytes = store->held_bytes - count_held_bytes(&removed) + count_held_bytes(added);
    ok = ok && store_may_hold(store, bytes, limits, error);
    if (ok) {
        store_commit(store, &removed, added);
    } else {
        for (size_t i = 0; i < added->count; i++)
            store_unindex(store, added->items[i]);
        for (size_t i = 0; i < removed.count; i++)
            must(store_index(store, removed.items[i], error));
        DYNARRAY_DEINIT(&removed);
    }
    pthread_mutex_unlock(&store->mutex);
    return ok;
}

/* ---- the store ---- */

void function_store_init(struct function_store *store) {
    *store = (struct function_store){0};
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
    const struct function_index_entry *entry = function_index_find(&store->index, function, false);
    struct function_library *library = entry ? entry->owner : NULL;
    if (library)
        library_hold(library);
    pthread_mutex_unlock(&store->mutex);
    return library;
}

void function_store_note_state(struct function_store *store, struct function_library *library) {
    if (!atomic_exchange(&library->has_state, true))
        atomic_fetch_add(&store->drops, 1);
}

size_t function_store_vm_bytes(struct function_store *store) {
    size_t bytes = 0;
    pthread_mutex_lock(&store->mutex);
    LINK_FOR_EACH (struct function_library, library, &store->libraries, link)
        bytes += atomic_load_explicit(&library->own.vm_bytes, memory_order_relaxed);
    pthread_mutex_unlock(&store->mutex);
    return bytes;
}

struct function_list function_store_list(struct function_store *store) {
    struct function_list list = {0};
    pthread_mutex_lock(&store->mutex);
    LINK_FOR_EACH (struct function_library, library, &store->libraries, link) {
        library_hold(library);
        DYNARRAY_PUSH(&list, library);
    }
    pthread_mutex_unlock(&store->mutex);
    return list;
}

/* True if the source has a valid header and its library's name is free. This is checked before the library runs,
 * because Redis reports the errors in that order. */
static bool store_may_load(struct function_store *store, struct bytes text, struct buf *error) {
    struct resp_parser line;
    struct bytes name;
    size_t skip;
    resp_parser_init(&line);
    bool may = script_library_name(text, &line, &name, &skip, error);
    pthread_mutex_lock(&store->mutex);
    if (may && find_library(store, name)) {
        buf_printf(error, "Library '%.*s' already exists", (int)name.len, name.ptr);
        may = false;
    }
    pthread_mutex_unlock(&store->mutex);
    resp_parser_deinit(&line);
    return may;
}

bool function_store_load(struct function_store *store, struct bytes text, struct function_load how,
                         struct buf *name, struct buf *error) {
    if (!how.is_replacing && !how.is_repeat && !store_may_load(store, text, error))
        return false;
    struct function_library *library = library_make(store, text, how.limits, error);
    if (!library)
        return false;
    struct function_list added = {0};
    DYNARRAY_PUSH(&added, library);
    buf_put_bytes(name, library->name);
    enum function_restore policy = how.is_repeat ? FUNCTION_RESTORE_REPEAT : FUNCTION_RESTORE_APPEND;
    bool ok =
        store_change(store, &added, how.is_replacing ? FUNCTION_RESTORE_REPLACE : policy, how.limits, error);
    function_list_deinit(&added);
    return ok;
}

bool function_store_delete(struct function_store *store, struct bytes name) {
    struct function_list removed = {0};
    pthread_mutex_lock(&store->mutex);
    struct function_library *library = find_library(store, name);
    if (library) {
        store_unindex(store, library);
        DYNARRAY_PUSH(&removed, library);
        store_commit(store, &removed, &(struct function_list){0});
    }
    pthread_mutex_unlock(&store->mutex);
    return library != NULL;
}

void function_store_flush(struct function_store *store) {
    must(store_change(store, &(struct function_list){0}, FUNCTION_RESTORE_FLUSH,
                      (struct function_limits){.held_bytes = SIZE_MAX}, NULL));
    atomic_fetch_add(&store->flushes, 1);
}

/* ---- RDB format ---- */

void function_store_save(struct function_store *store, struct rdb_writer *w) {
    struct function_list list = function_store_list(store);
    for (size_t i = 0; i < list.count; i++) {
        rdb_writer_byte(w, STORE_RDB_LIBRARY);
        rdb_writer_string(w, list.items[i]->text);
    }
    function_list_deinit(&list);
}

/* Creates a library from each record. Returns false if one is invalid. A short payload can have many libraries that
 * each take much time and memory, so the limits are checked after each one. */
static bool store_read(const struct function_store *store, struct rdb_reader *r,
                       struct function_limits limits, struct function_list *list, struct buf *error) {
    uint64_t bytes = 0;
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
            library = library_make(store, text.bytes, limits, error);
        rdb_string_deinit(&text);
        if (!library)
            return false;
        DYNARRAY_PUSH(list, library);
        bytes += count_library_bytes(library);
        if (!store_may_hold(store, bytes, limits, error))
            return false;
        if (limits.budget != NULL && !budget_spend(limits.budget, BUDGET_ALLOWANCE))
            return false;
    }
    return true;
}

bool function_store_restore(struct function_store *store, struct bytes payload, enum function_restore how,
                            struct function_limits limits, struct buf *error) {
    struct function_list added = {0};
    struct bytes records;
    if (!rdb_dump_strip_footer(payload, &records)) {
        BUF_PUT_LIT(error, "DUMP payload version or checksum are wrong");
        return false;
    }
    struct rdb_reader r;
    rdb_reader_init(&r, records);
    bool ok = store_read(store, &r, limits, &added, error) && store_change(store, &added, how, limits, error);
    function_list_deinit(&added);
    return ok;
}
