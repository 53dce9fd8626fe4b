/* Tests that active expiry is timely, respects its budget and does no work when nothing is due. */
#include "core/keyspace/expire.h"
#include "core/keyspace/expire_schedule.h"
#include "core/value/hash.h"

#include <criterion/criterion.h>
#include <stdio.h>

struct observer {
    size_t expired;
    int64_t work; /* of the last step */
    size_t limit; /* budget checks until the step must end */
    int64_t now_ms;
};

static void on_expired(void *ctx, struct entry *e, uint64_t hash) {
    struct observer *w = ctx;
    (void)hash;
    cr_assert_leq(entry_expire_ms(e), w->now_ms);
    w->expired++;
}

static void put(struct keyspace *ks, size_t id, int64_t expire_ms) {
    char text[24];
    struct bytes key = bytes_of(text, (size_t)snprintf(text, sizeof(text), "k%zu", id));
    keyspace_put(ks, keyspace_hash(ks, key), entry_new_int(key, 1, expire_ms));
}

static size_t step(struct keyspace *ks, struct observer *w, int64_t now_ms) {
    struct expire_job job = {.now_ms = now_ms,
                             .on_expired = on_expired,
                             .budget =
                                 BUDGET_FIXED(w->limit ? (int64_t)w->limit * BUDGET_ALLOWANCE : INT64_MAX),
                             .ctx = w};
    w->now_ms = now_ms;
    size_t removed = expire_step(ks, &job);
    w->work = budget_spent(job.budget);
    return removed;
}

static struct keyspace *filled(size_t count, int64_t first_ms, int64_t spread_ms) {
    struct keyspace *ks = keyspace_new(&(struct keyspace_options){.hash_seed = 3});
    for (size_t id = 0; id < count; id++)
        put(ks, id, id % 2 ? first_ms + (int64_t)id % spread_ms : ENTRY_NO_EXPIRE);
    return ks;
}

Test(expire, small_keyspace_expires_within_milliseconds) {
    struct keyspace *ks = filled(10, 1000, 1);
    struct observer w = {0};
    cr_assert_eq(step(ks, &w, 999), 0);
    cr_assert_eq(step(ks, &w, 1020), 5);
    cr_assert_eq(w.expired, 5);
    cr_assert_eq(keyspace_count(ks), 5);
    cr_assert_eq(expire_next_ms(ks), INT64_MAX);
    keyspace_check(ks);
    keyspace_free(ks);
}

Test(expire, one_key_is_removed_as_soon_as_it_is_due) {
    struct keyspace *ks = filled(1000, 1000, 1);
    struct observer w = {.now_ms = 1001};
    struct expire_job job = {.now_ms = w.now_ms, .on_expired = on_expired, .ctx = &w};
    put(ks, 3, 2000);
    const struct bytes keys[] = {BYTES_LIT("k1"), BYTES_LIT("k2"), BYTES_LIT("k3"), BYTES_LIT("missing")};
    for (size_t i = 0; i < COUNT_OF(keys); i++)
        cr_assert_not(expire_key(ks, keys[i], keyspace_hash(ks, keys[i]), &job));
    cr_assert_eq(w.expired, 1);
    cr_assert_eq(keyspace_count(ks), 999);
    cr_assert_null(keyspace_find(ks, keys[0], keyspace_hash(ks, keys[0])));
    keyspace_check(ks);
    keyspace_free(ks);
}

Test(expire, step_does_no_work_when_nothing_is_due) {
    struct keyspace *ks = filled(50000, 1000000, 1000);
    struct observer w = {.limit = 1};
    for (int64_t now_ms = 0; now_ms < 1000000; now_ms += 50000)
        cr_assert_eq(step(ks, &w, now_ms), 0);
    cr_assert_eq(w.work, 0);
    cr_assert_geq(expire_next_ms(ks), 1000000);
    keyspace_free(ks);
}

Test(expire, step_respects_budget_and_resumes) {
    struct keyspace *ks = filled(50000, 1000, 1);
    struct observer w = {.limit = 1};
    size_t steps = 0;
    size_t removed = 0;
    while (keyspace_expiring_count(ks) > 0) {
        size_t now = step(ks, &w, 9000);
        cr_assert_leq(now, 64);
        removed += now;
        cr_assert_lt(++steps, 5000);
    }
    cr_assert_eq(removed, 25000);
    cr_assert_eq(keyspace_count(ks), 25000);
    keyspace_check(ks);
    keyspace_free(ks);
}

Test(expire, staggered_expiry_stays_within_lateness_limit) {
    struct keyspace *ks = filled(20000, 1000, 60000);
    struct observer w = {0};
    for (int64_t now_ms = 0; now_ms <= 70000; now_ms += 100) {
        step(ks, &w, now_ms);
        size_t due = 0;
        for (size_t id = 1; id < 20000; id += 2)
            due += 1000 + (int64_t)id % 60000 <= now_ms - EXPIRE_LATENESS_MS;
        cr_assert_geq(w.expired, due);
    }
    cr_assert_eq(w.expired, 10000);
    keyspace_free(ks);
}

Test(expire, shortened_ttl_is_rescheduled) {
    struct keyspace *ks = filled(1000, 1000000, 10);
    struct bytes key = BYTES_LIT("k2");
    uint64_t hash = keyspace_hash(ks, key);
    struct entry *e = keyspace_find(ks, key, hash);
    struct keyspace_edit edit;
    keyspace_edit_begin(ks, e, hash, &edit);
    e = entry_set_expire(e, 500);
    keyspace_edit_end(ks, &edit, e);
    cr_assert_eq(keyspace_expiring_count(ks), 501);
    struct observer w = {0};
    cr_assert_eq(step(ks, &w, 500 + EXPIRE_LATENESS_MS), 1);
    cr_assert_null(keyspace_find(ks, key, hash));
    keyspace_free(ks);
}

/* A hash with one field that has a TTL. */
static void put_hash(struct keyspace *ks, size_t id, int64_t due_ms, int64_t expire_ms) {
    char text[24];
    struct hash_limits limits = {.fields_max = 10, .string_bytes_max = 10};
    struct bytes key = bytes_of(text, (size_t)snprintf(text, sizeof(text), "h%zu", id));
    struct entry *e = hash_new_entry(key);
    cr_assert_eq(hash_put(e, &limits, BYTES_LIT("f"), BYTES_LIT("v"), due_ms), HASH_ADDED);
    if (expire_ms != ENTRY_NO_EXPIRE)
        e = entry_set_expire(e, expire_ms);
    keyspace_put(ks, keyspace_hash(ks, key), e);
}

static void forget(void *ctx, const struct hash_item *item) {
    (void)item;
    ++*(size_t *)ctx;
}

struct fields_observer {
    size_t removed;
    int64_t now_ms;
};

static bool expire_fields(void *ctx, struct entry *e, uint64_t hash) {
    struct fields_observer *w = ctx;
    (void)hash;
    cr_assert(hash_remove_expired(e, w->now_ms, 10, (struct hash_visitor){forget, &w->removed}));
    return hash_count(e) == 0;
}

Test(expire, fields_expire_and_empty_hash_is_deleted) {
    struct keyspace *ks = filled(2000, 1000000, 10);
    struct fields_observer w = {0, 999};
    struct expire_job job = {.expire_fields = expire_fields, .ctx = &w};
    for (size_t id = 0; id < 300; id++)
        put_hash(ks, id, 1000 + (int64_t)id, id % 3 ? ENTRY_NO_EXPIRE : 500000);
    cr_assert_eq(keyspace_subexpiring_count(ks), 300);
    cr_assert_eq(keyspace_expiring_count(ks), 1100);
    for (; w.now_ms <= 1300 + EXPIRE_LATENESS_MS; w.now_ms += 50) {
        job.now_ms = w.now_ms;
        expire_step(ks, &job);
        cr_assert_leq(w.removed, w.now_ms < 1000 ? 0 : (size_t)(w.now_ms - 999));
        keyspace_check(ks);
    }
    cr_assert_eq(w.removed, 300);
    cr_assert_eq(keyspace_count(ks), 2000);
    cr_assert_eq(keyspace_subexpiring_count(ks), 0);
    cr_assert_eq(keyspace_expiring_count(ks), 1000);
    keyspace_free(ks);
}

Test(expire, key_with_only_field_ttls_is_not_sampled_as_volatile) {
    struct keyspace *ks = keyspace_new(&(struct keyspace_options){.hash_seed = 3});
    struct rng rng;
    rng_init(&rng, 1);
    for (size_t id = 0; id < 3000; id++)
        put_hash(ks, id, 1000, ENTRY_NO_EXPIRE);
    cr_assert_null(keyspace_random_expiring(ks, &rng));
    put(ks, 1, 5000);
    for (int i = 0; i < 20; i++)
        cr_assert(entry_has_expire(keyspace_random_expiring(ks, &rng)));
    keyspace_free(ks);
}

Test(expire, the_schedule_names_only_due_databases_and_lets_them_take_turns) {
    enum { COUNT = 1000 };
    struct expire_schedule *schedule = expire_schedule_new();
    struct keyspace *dbs[COUNT];
    struct observer w = {0};
    for (int db = 0; db < COUNT; db++) {
        dbs[db] = keyspace_new(&(struct keyspace_options){.hash_seed = 3});
        expire_schedule_attach(schedule, db, dbs[db]);
        put(dbs[db], 0, 9000);
    }
    cr_assert_eq(expire_schedule_next(schedule, 2000, &(uint64_t){0}), -1);
    put(dbs[7], 1, 1000);
    put(dbs[999], 1, 1000);
    cr_assert_eq(expire_schedule_next(schedule, 2000, &(uint64_t){0}), 7);
    uint64_t passed = 0; /* a new round, although the last has left database 7 due */
    cr_assert_eq(expire_schedule_next(schedule, 2000, &passed), 999);
    cr_assert_eq(expire_schedule_next(schedule, 2000, &passed), 7);
    cr_assert_eq(expire_schedule_next(schedule, 2000, &passed), -1);
    cr_assert_eq(step(dbs[7], &w, 2000), 1);
    expire_schedule_attach(schedule, 999, dbs[0]); /* as SWAPDB does */
    expire_schedule_attach(schedule, 0, dbs[999]);
    cr_assert_eq(expire_schedule_next(schedule, 2000, &(uint64_t){0}), 0);
    cr_assert_eq(step(dbs[999], &w, 2000), 1);
    cr_assert_eq(expire_schedule_next(schedule, 2000, &(uint64_t){0}), -1);
    for (int db = 0; db < COUNT; db++)
        keyspace_free(dbs[db]);
    expire_schedule_free(schedule);
}
