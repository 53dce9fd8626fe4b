/* Snapshots of databases that are modified, flushed and swapped during the scan, checked against a model. */
#include "core/exec/engine_snapshot.h"

#include "core/base/mem.h"
#include "core/config/sections/process.h"
#include "core/value/str.h"

#include <criterion/criterion.h>
#include <stdio.h>

enum { DBS = 4, KEYS = 700, ABSENT = -1, TEXT_MAX = 24 };

struct model {
    struct rng rng;
    struct config config;
    struct engine engine;
    struct engine_snapshot snapshot;
    int64_t now[DBS][KEYS];
    int64_t at_start[DBS][KEYS];
    int64_t reported[DBS][KEYS];
};

static struct bytes key_of(char *text, size_t id) {
    return bytes_of(text, (size_t)snprintf(text, TEXT_MAX, "k%zu", id));
}

static void record(struct model *m, int db, const struct entry *e) {
    char scratch[NUM_INT_TEXT_MAX];
    struct bytes key = entry_key(e);
    int64_t id = 0, value = 0;
    cr_assert(num_parse_int(bytes_of(key.ptr + 1, key.len - 1), &id));
    cr_assert(num_parse_int(str_view(e, scratch), &value));
    cr_assert_eq(m->reported[db][id], ABSENT, "k%ld of database %d was reported twice", id, db);
    m->reported[db][id] = value;
}

static void on_save(void *ctx, int db, struct entry *e) {
    record(ctx, db, e);
}

static enum keyspace_snapshot_action on_visit(void *ctx, int db, struct entry *e) {
    struct model *m = ctx;
    record(m, db, e);
    return rng_below(&m->rng, 100) == 0 ? KEYSPACE_SNAPSHOT_PAUSE : KEYSPACE_SNAPSHOT_SAVED;
}

static void flush_db(int64_t *keys) {
    for (size_t i = 0; i < KEYS; i++)
        keys[i] = ABSENT;
}

static void swap(struct model *m, int a, int b) {
    int64_t held[KEYS];
    engine_swap_dbs(&m->engine, a, b);
    memcpy(held, m->now[a], sizeof held);
    memcpy(m->now[a], m->now[b], sizeof held);
    memcpy(m->now[b], held, sizeof held);
}

static void change(struct model *m) {
    char text[TEXT_MAX];
    int db = (int)rng_below(&m->rng, DBS);
    size_t id = rng_below(&m->rng, KEYS);
    struct bytes key = key_of(text, id);
    struct keyspace *ks = engine_get_db(&m->engine, db);
    uint64_t hash = keyspace_hash(ks, key);
    uint64_t what = rng_below(&m->rng, 500);
    if (what == 0) {
        engine_drop_db(&m->engine, db);
        flush_db(m->now[db]);
    } else if (what == 1) {
        swap(m, db, (int)rng_below(&m->rng, DBS));
    } else if (what < 100) {
        keyspace_delete(ks, key, hash);
        m->now[db][id] = ABSENT;
    } else {
        m->now[db][id] = (int64_t)rng_below(&m->rng, 1000);
        keyspace_put(ks, hash, entry_new_int(key, m->now[db][id], ENTRY_NO_EXPIRE));
    }
    engine_free_step(&m->engine, BUDGET_FIXED(20 * BUDGET_BLOCK_WORK));
}

static void run_snapshot(struct model *m, bool is_cancelled) {
    memcpy(m->at_start, m->now, sizeof m->now);
    for (int db = 0; db < DBS; db++)
        flush_db(m->reported[db]);
    struct engine_snapshot_ops ops = {on_save, on_visit, m};
    engine_snapshot_begin(&m->snapshot, &m->engine, &ops);
    if (is_cancelled)
        engine_snapshot_cancel(&m->snapshot);
    do {
        for (size_t i = rng_below(&m->rng, 300); i > 0; i--)
            change(m);
    } while (!engine_snapshot_step(&m->snapshot));
    cr_assert_null(m->engine.snapshot);
    for (int db = 0; db < DBS && !is_cancelled; db++)
        for (size_t i = 0; i < KEYS; i++)
            cr_assert_eq(m->reported[db][i], m->at_start[db][i], "k%zu of database %d", i, db);
    for (int db = 0; db < DBS; db++)
        if (m->engine.dbs[db] != NULL)
            keyspace_check(m->engine.dbs[db]);
}

Test(engine_snapshot, reports_all_databases_as_of_its_start) {
    static struct model model;
    for (uint64_t seed = 1; seed <= 20; seed++) {
        struct model *m = &model;
        memset(m, 0, sizeof *m);
        rng_init(&m->rng, seed);
        config_init_defaults(&m->config);
        config_process_mut(&m->config)->databases = DBS;
        engine_init(&m->engine, &m->config, seed, 0, 1, NULL);
        for (int db = 0; db < DBS; db++)
            flush_db(m->now[db]);
        for (int i = 0; i < 3000; i++)
            change(m);
        for (int round = 0; round < 6; round++)
            run_snapshot(m, round % 3 == 2);
        struct engine_snapshot_ops ops = {on_save, on_visit, m};
        engine_snapshot_begin(&m->snapshot, &m->engine, &ops);
        engine_drop_db(&m->engine, 0);
        engine_deinit(&m->engine); /* with a snapshot in progress */
        config_deinit(&m->config);
    }
}
