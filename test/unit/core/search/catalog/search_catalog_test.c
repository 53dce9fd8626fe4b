/* Indexing runs in bounded steps whatever has changed, writers are held while it is behind, and indexes that are
 * defined together share one scan. Work is counted, not timed. */
#include "core/config/sections/memory.h"
#include "core/search/catalog/search_catalog_internal.h"
#include "core/search/catalog/search_definitions.h"
#include "test/unit/core/handlers/cmd_harness.h"

enum { STEP_WORK_MAX = 4 * BUDGET_ALLOWANCE, DIMENSION = 8 };

struct fixture {
    struct harness h;
    enum search_cause cause;
    bool is_editing; /* change() passes its HSET off as an edit */
    bool is_held;
    unsigned scan_batches;
    size_t index_count; /* as last passed to growth_bytes_max */
};

static void on_changed(void *ctx, [[maybe_unused]] int db, struct bytes key, uint64_t hash,
                       [[maybe_unused]] bool is_implicit) {
    struct fixture *f = ctx;
    if (f->h.engine.indexes.count != 0)
        search_catalog_note_changed(f->h.engine.indexes.catalog, key, hash, f->cause);
}

static void on_defined([[maybe_unused]] void *ctx) {
}

static bool may_be_lent([[maybe_unused]] void *ctx, [[maybe_unused]] uint64_t hash) {
    return false;
}

static bool may_scan(void *ctx, [[maybe_unused]] bool is_loaded) {
    ((struct fixture *)ctx)->scan_batches++;
    return true;
}

static size_t growth_bytes_max(void *ctx, [[maybe_unused]] size_t document_bytes, size_t index_count) {
    ((struct fixture *)ctx)->index_count = index_count;
    return SIZE_MAX;
}

static void hold_writer(void *ctx, [[maybe_unused]] struct link *writers) {
    ((struct fixture *)ctx)->is_held = true;
}

static void release_writers(void *ctx, [[maybe_unused]] struct link *writers) {
    ((struct fixture *)ctx)->is_held = false;
}

static void init(struct fixture *f) {
    static const struct search_catalog_ops ops = {.on_defined = on_defined,
                                                  .may_be_lent = may_be_lent,
                                                  .may_scan = may_scan,
                                                  .growth_bytes_max = growth_bytes_max,
                                                  .hold_writer = hold_writer,
                                                  .release_writers = release_writers};
    *f = (struct fixture){0};
    harness_init(&f->h);
    f->h.engine.effects_on = false;
    f->h.engine.ops = (struct engine_ops){.ctx = f, .on_changed = on_changed, .search = &ops};
}

/* `arguments` are those of FT.CREATE, separated by spaces. */
static struct search_handle *define(struct fixture *f, const char *arguments) {
    struct bytes argv[16];
    int argc = 0;
    for (const char *at = arguments; *at != '\0'; at += argv[argc++].len, at += *at == ' ')
        argv[argc] = bytes_of(at, strcspn(at, " "));
    struct buf why = {0};
    struct search_schema *schema = search_schema_new(argv, argc, &why);
    cr_assert_not_null(schema);
    return search_definitions_put(&f->h.engine, schema, false)->handle;
}

static struct search_handle *define_empty(struct fixture *f, const char *arguments) {
    struct search_handle *handle = define(f, arguments);
    cr_assert_eq(search_catalog_catch_up(handle, BUDGET_UNLIMITED), SEARCH_CATALOG_CURRENT);
    return handle;
}

/* HSET of the field f, or DEL if `value` is a NULL pointer. The key is "<prefix>:<id>". */
static void change(struct fixture *f, unsigned prefix, unsigned id, struct bytes value) {
    char key[32];
    struct bytes argv[] = {bytes_cstr(value.ptr ? "HSET" : "DEL"),
                           bytes_of(key, (size_t)snprintf(key, sizeof key, "%u:%u", prefix, id)),
                           BYTES_LIT("f"), value};
    f->cause = value.ptr == NULL ? SEARCH_CAUSE_OTHER
               : f->is_editing   ? SEARCH_CAUSE_EDIT
                                 : SEARCH_CAUSE_WRITE;
    f->h.reply.len = 0;
    harness_exec(&f->h.engine, &f->h.db, 2, value.ptr != NULL ? 4 : 2, argv, &f->h.reply);
}

static struct buf words(unsigned first, unsigned count) {
    struct buf text = {0};
    for (unsigned i = first; i < first + count; i++)
        buf_printf(&text, "w%u,", i);
    return text;
}

/* One step of the background work. It must be short, except for copying `copied_bytes`. */
static bool step(struct fixture *f, size_t copied_bytes) {
    struct search_catalog *catalog = f->h.engine.indexes.catalog;
    struct budget budget = budget_fixed(BUDGET_ALLOWANCE);
    search_catalog_backlog_step(catalog, &budget);
    cr_assert_lt(budget_spent(&budget), STEP_WORK_MAX + (int64_t)copied_bytes / 4);
    return search_catalog_has_backlog(catalog);
}

static unsigned finish(struct fixture *f, const struct search_handle *handle, size_t copied_bytes) {
    unsigned steps = 1;
    while (step(f, copied_bytes))
        steps++;
    search_index_check(handle->index);
    return steps;
}

Test(search_catalog, one_huge_document_is_added_changed_and_removed_in_short_steps) {
    static const char *const schemas[] = {"i SCHEMA f TEXT", "i SCHEMA f TAG"};
    for (size_t i = 0; i < COUNT_OF(schemas); i++) {
        struct fixture f;
        init(&f);
        struct search_handle *handle = define_empty(&f, schemas[i]);
        for (unsigned first = 0; first <= 5000; first += 5000) {
            struct buf text = words(first, 10000);
            change(&f, 0, 0, buf_bytes(&text));
            cr_assert(step(&f, text.len) && search_catalog__count_documents(handle) == 1);
            cr_assert_gt(finish(&f, handle, text.len), 500);
            cr_assert_eq(search_index_info(handle->index).postings, 10000);
            buf_deinit(&text);
        }
        change(&f, 0, 0, BYTES_NONE);
        cr_assert_gt(finish(&f, handle, 0), 500);
        cr_assert_eq(search_index_info(handle->index).postings, 0);
        harness_deinit(&f.h);
    }
}

Test(search_catalog, an_index_can_be_dropped_or_its_key_changed_at_any_point_of_an_update) {
    struct buf old = words(0, 20), new = words(10, 20);
    for (int64_t work = 1; work < 150000; work += 1999) {
        struct fixture f;
        init(&f);
        struct search_handle *handle = define_empty(&f, "i SCHEMA f TEXT");
        change(&f, 0, 0, buf_bytes(&old));
        search_catalog_read_changes(handle->catalog, BUDGET_FIXED(work));
        change(&f, 0, 0, buf_bytes(&new));
        cr_assert_eq(search_catalog__count_documents(handle), 1);
        (void)finish(&f, handle, 0);
        cr_assert_eq(search_index_info(handle->index).postings, 20);
        change(&f, 0, (unsigned)work % 2, buf_bytes(&old));
        search_catalog_read_changes(handle->catalog, BUDGET_FIXED(work));
        harness_deinit(&f.h);
    }
    buf_deinit(&old);
    buf_deinit(&new);
}

Test(search_catalog, a_writer_of_vectors_is_held_and_the_backlog_stays_bounded) {
    struct fixture f;
    init(&f);
    struct search_handle *handle =
        define_empty(&f, "i SCHEMA f VECTOR HNSW 8 TYPE FLOAT32 DIM 8 DISTANCE_METRIC L2 EF_CONSTRUCTION 10");
    unsigned holds = 0;
    for (unsigned id = 0; id < 800; id++) {
        float vector[DIMENSION];
        for (size_t i = 0; i < DIMENSION; i++)
            vector[i] = (float)rng_below(&f.h.engine.rng, 1000);
        change(&f, 0, id, bytes_of(vector, sizeof vector));
        cr_assert_leq(handle->changes.table.count + search_index_unlinked_count(handle->index),
                      SEARCH_BACKLOG_HIGH + 1);
        cr_assert_eq(search_catalog__count_documents(handle), id + 1);
        for (holds += f.is_held; f.is_held;)
            cr_assert(step(&f, 0));
    }
    cr_assert_gt(holds, 4);
    harness_deinit(&f.h);
}

Test(search_catalog, mass_deletion_holds_nobody_and_a_writer_waits_for_little_of_it) {
    struct fixture f;
    init(&f);
    struct search_handle *handle = define_empty(&f, "i PREFIX 1 0: SCHEMA f TEXT");
    struct search_handle *other = define_empty(&f, "other PREFIX 1 1: SCHEMA f TEXT");
    struct buf text = words(0, 20);
    for (unsigned id = 0; id < 2000; id++)
        change(&f, 0, id, buf_bytes(&text));
    (void)finish(&f, handle, 0);
    for (unsigned id = 0; id < 1000; id++)
        change(&f, 0, id, BYTES_NONE);
    change(&f, 1, 0, buf_bytes(&text));
    cr_assert(!f.is_held &&
              search_catalog_catch_up(other, BUDGET_FIXED(STEP_WORK_MAX)) == SEARCH_CATALOG_CURRENT);
    change(&f, 0, 0, buf_bytes(&text));
    cr_assert(f.is_held);
    for (unsigned id = 1000; id < 2000; id++)
        change(&f, 0, id, BYTES_NONE);
    cr_assert_eq(search_catalog__count_documents(handle), 1);
    while (f.is_held)
        cr_assert(step(&f, 0));
    cr_assert_gt(search_index_info(handle->index).documents, 2000 - 2 * SEARCH_BACKLOG_STEP);
    (void)finish(&f, handle, 0);
    cr_assert_eq(search_index_info(handle->index).documents, 1);
    buf_deinit(&text);
    harness_deinit(&f.h);
}

Test(search_catalog, writers_cannot_starve_a_query) {
    struct fixture f;
    init(&f);
    struct search_handle *handle = define_empty(&f, "i SCHEMA f TEXT");
    struct buf text = words(0, 100);
    search_catalog_hold(handle);
    for (unsigned id = 0; id < 200; id++)
        change(&f, 0, id, buf_bytes(&text));
    for (unsigned id = 200; search_catalog_catch_up(handle, BUDGET_FIXED(1)) != SEARCH_CATALOG_CURRENT;) {
        (void)step(&f, 0);
        for (unsigned i = 0; i < 10 && !f.is_held; i++)
            change(&f, 0, id++, buf_bytes(&text));
        cr_assert_lt(id, 300);
    }
    cr_assert(!f.is_held);
    search_catalog_release(handle);
    buf_deinit(&text);
    harness_deinit(&f.h);
}

Test(search_catalog, edits_hold_their_client_only_while_a_query_waits_and_cannot_starve_it) {
    enum { DOCUMENTS = SEARCH_BACKLOG_HIGH + 50 };
    struct fixture f;
    init(&f);
    f.is_editing = true;
    struct search_handle *handle = define_empty(&f, "i SCHEMA f TEXT");
    struct buf text = words(0, 100);
    for (unsigned id = 0; id < DOCUMENTS; id++)
        change(&f, 0, id, buf_bytes(&text));
    cr_assert(!f.is_held);
    search_catalog_hold(handle);
    for (unsigned edits = 0; search_catalog_catch_up(handle, BUDGET_FIXED(1)) != SEARCH_CATALOG_CURRENT;) {
        for (unsigned i = 0; i < 10 && !f.is_held; i++)
            change(&f, 0, edits++ % DOCUMENTS, buf_bytes(&text));
        cr_assert_lt(edits, DOCUMENTS);
    }
    cr_assert(!f.is_held);
    search_catalog_release(handle);
    buf_deinit(&text);
    harness_deinit(&f.h);
}

Test(search_catalog, the_document_of_an_evicted_key_is_garbage_until_it_is_freed) {
    struct fixture f;
    init(&f);
    struct engine *engine = &f.h.engine;
    struct search_handle *handle = define_empty(&f, "i SCHEMA f TEXT");
    struct buf text = words(0, 1000);
    change(&f, 0, 0, buf_bytes(&text));
    (void)finish(&f, handle, text.len);
    change(&f, 0, 0, BYTES_NONE);
    engine->indexes.ops->on_evicted(handle->catalog, BYTES_LIT("0:0"),
                                    keyhash_hash(BYTES_LIT("0:0"), engine->hash_seed));
    unsigned steps = 1;
    while (!engine_free_step(engine, BUDGET_FIXED(BUDGET_ALLOWANCE)))
        steps++;
    cr_assert(steps > 50 && search_index_info(handle->index).documents == 0);
    buf_deinit(&text);
    harness_deinit(&f.h);
}

static unsigned scan_batches_for(unsigned index_count) {
    struct fixture f;
    struct search_handle *handles[50];
    init(&f);
    for (unsigned id = 0; id < 1000; id++)
        change(&f, id % 50, id, BYTES_LIT("1"));
    for (unsigned i = 0; i < index_count; i++) {
        char arguments[64];
        snprintf(arguments, sizeof arguments, "i%u PREFIX 1 %u: SCHEMA f NUMERIC", i, i);
        handles[i] = define(&f, arguments);
    }
    while (search_catalog_has_scans(handles[0]->catalog))
        search_catalog_scan_step(handles[0]->catalog, BUDGET_FIXED(BUDGET_ALLOWANCE));
    for (unsigned i = 0; i < index_count; i++)
        cr_assert_eq(search_index_info(handles[i]->index).documents, 20);
    cr_assert_eq(f.h.engine.indexes.scanning_count, 0);
    harness_deinit(&f.h);
    return f.scan_batches;
}

Test(search_catalog, one_scan_serves_all_indexes_that_are_defined_together) {
    cr_assert_eq(scan_batches_for(50), scan_batches_for(1));
}

static int64_t work_of_one_write(unsigned index_count) {
    struct fixture f;
    char definition[32];
    init(&f);
    config_memory_mut(&f.h.config)->maxmemory = 1 << 30;
    for (unsigned i = 0; i < index_count; i++) {
        (void)snprintf(definition, sizeof definition, "i%u SCHEMA f TAG", i);
        (void)define_empty(&f, definition);
    }
    change(&f, 0, 0, BYTES_LIT("tag"));
    struct budget budget = budget_fixed(INT32_MAX);
    search_catalog_read_changes(f.h.engine.indexes.catalog, &budget);
    cr_assert_eq(f.index_count, index_count);
    harness_deinit(&f.h);
    return budget_spent(&budget);
}

Test(search_catalog, the_work_of_a_write_under_maxmemory_is_linear_in_the_indexes_of_its_key) {
    cr_assert_leq(work_of_one_write(400), 11 * work_of_one_write(40));
}
