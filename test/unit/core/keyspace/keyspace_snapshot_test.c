/* Makes random writes during a snapshot and compares its output with a copy taken at the start. */
#include "core/keyspace/keyspace_snapshot.h"

#include "core/base/mem.h"
#include "core/keyspace/expire.h"
#include "core/value/str.h"
#include "test/unit/seed.h"

#include <criterion/criterion.h>
#include <stdio.h>

enum { KEYS = 3000, ABSENT = -1, TEXT_MAX = 24 };

struct model {
    struct rng rng;
    struct keyspace *ks;
    int64_t now[KEYS];      /* value, or ABSENT */
    int64_t at_start[KEYS]; /* the values when the snapshot began */
    int64_t saved[KEYS];
    size_t saved_early;
    struct keyspace_snapshot snapshot;
    int64_t clock_ms;
};

static struct bytes key_of(char *text, size_t id) {
    return bytes_of(text, (size_t)snprintf(text, TEXT_MAX, "key%zu", id));
}

static int64_t value_of(const struct entry *e) {
    char scratch[NUM_INT_TEXT_MAX];
    struct bytes text = str_view(e, scratch);
    int64_t value;
    cr_assert(num_parse_int(text, &value));
    return value;
}

static size_t id_of(const struct entry *e) {
    struct bytes key = entry_key(e);
    int64_t id = 0;
    cr_assert(num_parse_int(bytes_of(key.ptr + 3, key.len - 3), &id));
    return (size_t)id;
}

static void record_saved(struct model *m, const struct entry *e) {
    size_t id = id_of(e);
    cr_assert_eq(m->saved[id], ABSENT, "key%zu was saved twice", id);
    m->saved[id] = value_of(e);
}

static void on_save(void *ctx, struct keyspace *ks, struct entry *e) {
    struct model *m = ctx;
    cr_assert_eq(ks, m->ks);
    record_saved(m, e);
    m->saved_early++;
}

static enum keyspace_snapshot_action on_visit(void *ctx, struct entry *e) {
    struct model *m = ctx;
    record_saved(m, e);
    return rng_below(&m->rng, 50) == 0 ? KEYSPACE_SNAPSHOT_PAUSE : KEYSPACE_SNAPSHOT_SAVED;
}

static void put(struct model *m, size_t id, int64_t value) {
    char text[TEXT_MAX];
    struct bytes key = key_of(text, id);
    int64_t expire_ms = rng_below(&m->rng, 10) ? ENTRY_NO_EXPIRE : m->clock_ms + 1000000;
    keyspace_put(m->ks, keyspace_hash(m->ks, key), entry_new_int(key, value, expire_ms));
    m->now[id] = value;
}

static void edit(struct model *m, size_t id, int64_t value) {
    char text[TEXT_MAX];
    struct bytes key = key_of(text, id);
    uint64_t hash = keyspace_hash(m->ks, key);
    struct entry *e = keyspace_find(m->ks, key, hash);
    struct keyspace_edit edit;
    keyspace_edit_begin(m->ks, e, hash, &edit);
    e = rng_below(&m->rng, 2) ? str_set_int(e, value) : str_replace(e, BYTES_LIT("7"));
    if (rng_below(&m->rng, 3) == 0)
        e = entry_set_expire(e, ENTRY_NO_EXPIRE); /* may move it */
    keyspace_edit_end(m->ks, &edit, e);
    m->now[id] = value_of(e);
}

static void on_expired(void *ctx, struct entry *e, uint64_t hash) {
    struct model *m = ctx;
    (void)hash;
    m->now[id_of(e)] = ABSENT;
}

static void change(struct model *m) {
    char text[TEXT_MAX];
    size_t id = rng_below(&m->rng, KEYS);
    int64_t value = (int64_t)rng_below(&m->rng, 1000);
    unsigned what = (unsigned)rng_below(&m->rng, 8);
    struct bytes key = key_of(text, id);
    if (what < 3) {
        put(m, id, value);
    } else if (what < 6) {
        if (m->now[id] != ABSENT)
            edit(m, id, value);
    } else {
        keyspace_delete(m->ks, key, keyspace_hash(m->ks, key));
        m->now[id] = ABSENT;
    }
    if (rng_below(&m->rng, 2000) == 0) {
        m->clock_ms += 400000;
        struct expire_job job = {.now_ms = m->clock_ms, .on_expired = on_expired, .ctx = m};
        expire_step(m->ks, &job);
    }
}

static void run_snapshot(struct model *m, size_t changes_max) {
    struct keyspace_snapshot_cursor subhash = {0};
    memcpy(m->at_start, m->now, sizeof m->now);
    for (size_t i = 0; i < KEYS; i++)
        m->saved[i] = ABSENT;
    m->snapshot = (struct keyspace_snapshot){on_save, m};
    keyspace_snapshot_begin(m->ks, &m->snapshot);
    do {
        for (size_t i = rng_below(&m->rng, changes_max); i > 0; i--)
            change(m);
        keyspace_check(m->ks);
    } while (!keyspace_snapshot_step(m->ks, &subhash, (struct keyspace_snapshot_visitor){on_visit, m}));
    keyspace_snapshot_end(m->ks);
    keyspace_check(m->ks);
    for (size_t i = 0; i < KEYS; i++)
        cr_assert_eq(m->saved[i], m->at_start[i], "key%zu: saved %ld, was %ld", i, m->saved[i],
                     m->at_start[i]);
}

Test(keyspace_snapshot, saves_point_in_time_state_under_writes) {
    for (uint64_t seed = 1; seed <= 20; seed += test_stride()) {
        struct model *m = mem_zalloc(sizeof *m);
        rng_init(&m->rng, seed);
        m->ks = keyspace_new(&(struct keyspace_options){.hash_seed = seed});
        for (size_t i = 0; i < KEYS; i++)
            m->now[i] = ABSENT;
        for (size_t i = 0; i < seed * 400; i++)
            change(m);
        for (int round = 0; round < 4; round++)
            run_snapshot(m, round % 2 ? 2000 : 100);
        cr_expect_gt(m->saved_early, 0);
        keyspace_free(m->ks);
        mem_free(m);
    }
}
