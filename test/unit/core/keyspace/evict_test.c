/* Tests the LRU/LFU bits and the accuracy of victim selection. */
#include "core/keyspace/evict_pool.h"

#include "core/base/mem.h"

#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static struct evict_rules rules_of(enum evict_policy policy, int64_t now_ms) {
    return (struct evict_rules){policy, 5, 10, 1, now_ms, evict_from_idle(0, now_ms), NULL, 0, false};
}

static struct bytes key_of(char text[24], size_t id) {
    return bytes_of(text, (size_t)snprintf(text, 24, "k%zu", id));
}

static size_t id_of(const struct entry *e) {
    char text[24] = {0};
    memcpy(text, entry_key(e).ptr, entry_key(e).len);
    return (size_t)strtoull(text + 1, NULL, 10);
}

static struct entry *put(struct keyspace *ks, size_t id, int64_t expire_ms) {
    char text[24];
    struct bytes key = key_of(text, id);
    struct entry *e = entry_new_int(key, 1, expire_ms);
    keyspace_put(ks, keyspace_hash(ks, key), e);
    return e;
}

static struct evict_victim evict_pick(struct keyspace *ks, struct evict_pool *pool,
                                      const struct evict_rules *rules, struct rng *rng) {
    struct keyspace_totals totals = {.count = keyspace_count(ks), .expiring = keyspace_expiring_count(ks)};
    struct evict_source source = {.dbs = &ks, .db_count = 1, .totals = &totals, .rules = rules, .rng = rng};
    struct evict_victim victim = evict_pool_peek(pool, &source);
    if (victim.entry != NULL)
        evict_pool_pop(pool, rules);
    evict_pool_deinit(pool); /* with one database, each batch counts the keys again */
    return victim;
}

Test(evict, idle_time_survives_clock_wraparound) {
    struct entry *e = entry_new_int(BYTES_LIT("k"), 1, ENTRY_NO_EXPIRE);
    struct rng rng;
    rng_init(&rng, 1);
    static const int64_t starts[] = {0, 1700000000000, ((INT64_C(1) << 24) - 3) * 1000};
    for (size_t i = 0; i < COUNT_OF(starts); i++) {
        struct evict_rules rules = rules_of(EVICT_ALLKEYS_LRU, starts[i]);
        evict_touch_read(e, &rules, &rng);
        cr_assert_eq(evict_idle_ms(e, starts[i]), 0);
        cr_assert_eq(evict_idle_ms(e, starts[i] + 10000), 10000);
    }
    entry_set_lru(e, evict_from_idle(5000, 1700000000000));
    cr_assert_eq(evict_idle_ms(e, 1700000000000), 5000);
    entry_free(e);
}

Test(evict, lrm_records_only_writes) {
    struct entry *e = entry_new_int(BYTES_LIT("k"), 1, ENTRY_NO_EXPIRE);
    struct rng rng;
    rng_init(&rng, 1);
    struct evict_rules rules = rules_of(EVICT_ALLKEYS_LRM, 100000);
    evict_touch_read(e, &rules, &rng);
    cr_assert_eq(evict_idle_ms(e, 100000), 100000);
    evict_touch_write(e, &rules, &rng);
    cr_assert_eq(evict_idle_ms(e, 100000), 0);
    entry_free(e);
}

Test(evict, the_lfu_counter_rises_logarithmically_and_decays) {
    struct entry *e = entry_new_int(BYTES_LIT("k"), 1, ENTRY_NO_EXPIRE);
    struct rng rng;
    rng_init(&rng, 1);
    struct evict_rules rules = rules_of(EVICT_ALLKEYS_LFU, 6000000);
    entry_set_lru(e, evict_initial_lru(&rules));
    cr_assert_eq(evict_frequency(e, &rules), EVICT_LFU_START);
    uint8_t at[4];
    size_t hits = 0;
    for (size_t i = 0, goal = 100; i < 4; i++, goal *= 10) {
        for (; hits < goal; hits++)
            evict_touch_read(e, &rules, &rng);
        at[i] = evict_frequency(e, &rules);
    }
    /* Redis documents 10, 18, 49, 142 for these numbers of hits under factor 10. */
    cr_assert(at[0] >= 7 && at[0] <= 15);
    cr_assert(at[1] >= 14 && at[1] <= 24);
    cr_assert(at[2] >= 40 && at[2] <= 60);
    cr_assert(at[3] >= 125 && at[3] <= 160);
    rules.now_ms += 3 * 60000;
    cr_assert_eq(evict_frequency(e, &rules), at[3] - 3);
    rules.lfu_decay_min = 0;
    cr_assert_eq(evict_frequency(e, &rules), at[3]);
    entry_free(e);
}

/* Evicts half of 10000 entries whose age is their number; returns the mean age of the victims over the ideal. */
static double quality(enum evict_policy policy) {
    enum { KEYS = 10000 };
    struct keyspace *ks = keyspace_new(&(struct keyspace_options){.hash_seed = 11});
    struct rng rng;
    rng_init(&rng, 4);
    struct evict_rules rules = rules_of(policy, 1000000000);
    for (size_t id = 0; id < KEYS; id++) {
        struct entry *e = put(ks, id, 1000000000 + (int64_t)(KEYS - id) * 1000);
        if (evict_policy_is_lfu(policy))
            entry_set_lru(e, evict_from_frequency((uint8_t)(255 - id * 255 / KEYS), rules.now_ms));
        else
            entry_set_lru(e, evict_from_idle((int64_t)id * 1000, rules.now_ms));
    }
    struct evict_pool pool = {0};
    double sum = 0;
    for (size_t i = 0; i < KEYS / 2; i++) {
        struct evict_victim victim = evict_pick(ks, &pool, &rules, &rng);
        cr_assert_not_null(victim.entry);
        sum += (double)id_of(victim.entry);
        char text[24];
        cr_assert(keyspace_delete(ks, key_of(text, id_of(victim.entry)), victim.hash));
    }
    keyspace_check(ks);
    keyspace_free(ks);
    return sum / (KEYS / 2.0) / (KEYS * 0.75);
}

Test(evict, victims_are_nearly_the_oldest) {
    cr_assert_gt(quality(EVICT_ALLKEYS_LRU), 0.9);
    cr_assert_gt(quality(EVICT_ALLKEYS_LRM), 0.9);
    cr_assert_gt(quality(EVICT_ALLKEYS_LFU), 0.9);
    cr_assert_gt(quality(EVICT_VOLATILE_TTL), 0.9);
    cr_assert_lt(quality(EVICT_ALLKEYS_RANDOM), 0.75);
}

Test(evict, volatile_policies_touch_expiring_entries_only) {
    static const enum evict_policy policies[] = {EVICT_VOLATILE_LRU, EVICT_VOLATILE_LFU, EVICT_VOLATILE_LRM,
                                                 EVICT_VOLATILE_RANDOM, EVICT_VOLATILE_TTL};
    for (size_t p = 0; p < COUNT_OF(policies); p++) {
        struct keyspace *ks = keyspace_new(&(struct keyspace_options){.hash_seed = 12});
        for (size_t id = 0; id < 5000; id++)
            put(ks, id, id % 100 ? ENTRY_NO_EXPIRE : 2000000000);
        struct rng rng;
        rng_init(&rng, 4);
        struct evict_rules rules = rules_of(policies[p], 1000000000);
        struct evict_pool pool = {0};
        for (size_t i = 0; i < 50; i++) {
            struct evict_victim victim = evict_pick(ks, &pool, &rules, &rng);
            cr_assert_not_null(victim.entry);
            cr_assert(entry_has_expire(victim.entry));
            cr_assert(keyspace_delete(ks, entry_key(victim.entry), victim.hash));
        }
        cr_assert_null(evict_pick(ks, &pool, &rules, &rng).entry);
        cr_assert_eq(keyspace_count(ks), 4950);
        keyspace_free(ks);
    }
}

/* Enough keys to start with bucket sampling and end with single-key sampling. */
Test(evict, every_expiring_entry_of_a_large_table_is_found_and_no_other) {
    enum { KEYS = 20000, ONE_IN = 4 };
    struct keyspace *ks = keyspace_new(&(struct keyspace_options){.hash_seed = 14});
    for (size_t id = 0; id < KEYS; id++)
        put(ks, id, id % ONE_IN ? ENTRY_NO_EXPIRE : 2000000000);
    struct rng rng;
    rng_init(&rng, 4);
    struct evict_rules rules = rules_of(EVICT_VOLATILE_LRU, 1000000000);
    struct evict_pool pool = {0};
    for (size_t i = 0; i < KEYS / ONE_IN; i++) {
        struct evict_victim victim = evict_pick(ks, &pool, &rules, &rng);
        cr_assert(victim.entry != NULL && entry_has_expire(victim.entry));
        cr_assert(keyspace_delete(ks, entry_key(victim.entry), victim.hash));
    }
    cr_assert_null(evict_pick(ks, &pool, &rules, &rng).entry);
    keyspace_free(ks);
}

/* The victims stay in the tables, as the stubs of spilled values do. */
Test(evict, a_random_policy_chooses_each_key_of_each_database_about_equally_often) {
    enum { KEYS = 1600, DBS_MAX = 16, MEAN = 200 };
    for (size_t db_count = 1; db_count <= DBS_MAX; db_count *= 4) {
        struct keyspace *dbs[DBS_MAX];
        for (size_t db = 0; db < db_count; db++)
            dbs[db] = keyspace_new(&(struct keyspace_options){.hash_seed = 15});
        for (size_t id = 0; id < KEYS; id++)
            put(dbs[id % db_count], id, ENTRY_NO_EXPIRE);
        struct rng rng;
        rng_init(&rng, 4);
        struct evict_rules rules = rules_of(EVICT_ALLKEYS_RANDOM, 1000);
        struct keyspace_totals totals = {.count = KEYS};
        struct evict_source source = {
            .dbs = dbs, .db_count = (int)db_count, .totals = &totals, .rules = &rules, .rng = &rng};
        struct evict_pool pool = {0};
        unsigned chosen[KEYS] = {0};
        for (unsigned i = 0; i < KEYS * MEAN; i++) {
            chosen[id_of(evict_pool_peek(&pool, &source).entry)]++;
            evict_pool_pop(&pool, &rules);
        }
        for (size_t id = 0; id < KEYS; id++)
            cr_assert(chosen[id] > MEAN * 2 / 3 && chosen[id] < MEAN * 3 / 2, "%zu databases: %u times",
                      db_count, chosen[id]);
        evict_pool_deinit(&pool);
        for (size_t db = 0; db < db_count; db++)
            keyspace_free(dbs[db]);
    }
}

Test(evict, candidate_accessed_after_sampling_is_not_evicted) {
    struct keyspace *ks = keyspace_new(&(struct keyspace_options){.hash_seed = 13});
    struct rng rng;
    rng_init(&rng, 4);
    struct evict_rules rules = rules_of(EVICT_ALLKEYS_LRU, 1000000000);
    rules.samples = 64;
    for (size_t id = 0; id < 20; id++)
        entry_set_lru(put(ks, id, ENTRY_NO_EXPIRE), evict_from_idle((int64_t)id * 1000, rules.now_ms));
    struct evict_pool pool = {0};
    cr_assert_eq(id_of(evict_pick(ks, &pool, &rules, &rng).entry), 19);
    char text[24];
    for (size_t id = 10; id < 20; id++) {
        struct bytes key = key_of(text, id);
        evict_touch_read(keyspace_find(ks, key, keyspace_hash(ks, key)), &rules, &rng);
    }
    cr_assert_eq(id_of(evict_pick(ks, &pool, &rules, &rng).entry), 9);
    cr_assert_null(
        evict_pick(ks, &pool, &(struct evict_rules){.policy = EVICT_NOEVICTION, .samples = 5}, &rng).entry);
    keyspace_free(ks);
}

/* Ranks a model that has watched unused keys of all ages up to 1,000 ticks, with `hits` hits at the age of 900. */
static void learn(struct hit_model *model, unsigned hits) {
    struct hit_counts total = {0};
    for (uint32_t age = 0; age < 1000; age++)
        hit_model_expose(model, hit_model_initial(0), age, 10000);
    for (unsigned i = 0; i < hits; i++)
        (void)hit_model_touch(model, hit_model_initial(0), 900);
    hit_model_merge(model, &total, 0);
    hit_model_rank(model, &total);
}

Test(evict, auto_evicts_old_keys_first_unless_hits_come_late) {
    struct hit_model model = {0};
    learn(&model, 0);
    cr_assert_gt(hit_model_score(&model, 0, 600), hit_model_score(&model, 0, 50));
    learn(&model, 9000);
    cr_assert_lt(hit_model_score(&model, 0, 600), hit_model_score(&model, 0, 50));
    mem_free(model.tables);
}

Test(evict, auto_continues_the_history_of_an_evicted_key_across_clock_wraparound) {
    struct hit_model model = {0};
    uint32_t clock = UINT32_MAX - 20;
    hit_model_size_ghosts(&model, 100, 100000);
    uint32_t state = hit_model_touch(&model, hit_model_initial(clock), clock + 10);
    hit_model_add_ghost(&model, 0x12345678, state);
    cr_assert_eq(hit_model_uses(hit_model_create(&model, 0x87654321, clock + 100)), 0);
    cr_assert_eq(hit_model_uses(hit_model_create(&model, 0x12345678, clock + 100)), 2);
    hit_model_size_ghosts(&model, 0, 0);
    cr_assert_null(model.ghosts);
    mem_free(model.tables);
}

/* The table splits and merges with blessed keys in it, and every search finds one of the few others. */
Test(evict, exactly_the_keys_that_are_not_blessed_are_victims) {
    enum { KEYS = 6000, PLAIN_EVERY = 101 };
    struct keyspace *ks = keyspace_new(&(struct keyspace_options){0});
    struct keyspace_totals totals = {0};
    struct evict_pool pool = {0};
    struct rng rng;
    rng_init(&rng, 1);
    keyspace_set_totals(ks, &totals);
    for (size_t id = 0; id < KEYS; id++) {
        struct entry *e = put(ks, id, id % 3 ? 5000 : ENTRY_NO_EXPIRE);
        struct keyspace_edit edit;
        keyspace_edit_begin(ks, e, keyspace_hash(ks, entry_key(e)), &edit);
        entry_set_blessed(e, id % PLAIN_EVERY != 0);
        keyspace_edit_end(ks, &edit, e);
        keyspace_edit_end(ks, &edit, entry_set_expire(e, id % 2 ? 5000 : ENTRY_NO_EXPIRE));
    }
    static const struct {
        enum evict_policy policy;
        bool includes_blessed;
        size_t victims;
    } rounds[] = {{EVICT_VOLATILE_TTL, false, 30},
                  {EVICT_ALLKEYS_LRU, false, 30},
                  {EVICT_ALLKEYS_RANDOM, true, KEYS - 60}};
    for (size_t i = 0; i < COUNT_OF(rounds); i++) {
        struct evict_rules rules = rules_of(rounds[i].policy, 1000);
        struct evict_source source = {
            .dbs = &ks, .db_count = 1, .totals = &totals, .rules = &rules, .rng = &rng};
        rules.includes_blessed = rounds[i].includes_blessed;
        for (size_t left = rounds[i].victims; left != 0; left--) {
            struct evict_victim victim = evict_pool_peek(&pool, &source);
            must(evict_pool_eligible(&source) == left);
            must(entry_is_blessed(victim.entry) == rules.includes_blessed);
            evict_pool_pop(&pool, &rules);
            keyspace_delete(ks, entry_key(victim.entry), victim.hash);
            if (left % 500 == 20)
                keyspace_check(ks);
        }
        cr_assert_null(evict_pool_peek(&pool, &source).entry);
    }
    evict_pool_deinit(&pool);
    keyspace_free(ks);
}
