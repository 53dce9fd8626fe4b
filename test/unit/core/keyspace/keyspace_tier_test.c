/* keyspace_tier_test.c: the counts of stubs, marks and movable bytes, and what the tier and the compressor are told. */
#include "core/base/rng.h"
#include "core/keyspace/evict_pool.h"
#include "core/keyspace/keyspace_tier.h"
#include "core/value/str.h"

#include <criterion/criterion.h>

enum { STEPS = 20000, KEYS = 8, VALUE_BYTES_MIN = 100, ENTRY_BYTES_MAX = 6000 };

static const char filler[2 * ENTRY_BYTES_MAX];
static bool is_live[STEPS + 1]; /* by location */
static size_t live_count;

static void on_stub([[maybe_unused]] struct keyspace_tier *observer, uint64_t location, bool has_entered) {
    cr_assert_neq(is_live[location], has_entered);
    is_live[location] = has_entered;
    live_count = has_entered ? live_count + 1 : live_count - 1;
}

static size_t cold_bytes(uint64_t location) {
    return location * 2;
}

static struct keyspace_tier tier = {.value_bytes_min = VALUE_BYTES_MIN,
                                    .entry_bytes_max = ENTRY_BYTES_MAX,
                                    .cold_bytes = cold_bytes,
                                    .on_stub = on_stub};

static bool is_movable(size_t key_bytes, size_t value_bytes) {
    struct entry *e =
        entry_new_str(bytes_of(filler, key_bytes), bytes_of(filler, value_bytes), ENTRY_NO_EXPIRE);
    bool result = keyspace_tier_is_movable(&tier, e);
    entry_free(e);
    return result;
}

Test(keyspace_tier, only_values_within_the_limits_are_movable) {
    cr_assert(is_movable(1, VALUE_BYTES_MIN));
    cr_assert(is_movable(1, ENTRY_BYTES_MAX - 1000));
    cr_assert(!is_movable(1, VALUE_BYTES_MIN / 2));
    cr_assert(!is_movable(2 * VALUE_BYTES_MIN, 1));
    cr_assert(!is_movable(1, ENTRY_BYTES_MAX));
}

static void add_entry(void *ctx, struct entry *e, [[maybe_unused]] uint64_t hash) {
    struct keyspace_totals *sums = ctx;
    cr_assert(!entry_is_stub(e) || is_live[entry_location(e)]);
    sums->stubs += entry_is_stub(e);
    sums->classes[KEYSPACE_MOVABLE].bytes += keyspace_tier_is_movable(&tier, e) ? entry_bytes(e) : 0;
}

/* With the location 0, nothing moves to flash. */
static void change_a_key(struct keyspace *ks, struct rng *rng, uint64_t location) {
    struct bytes key = bytes_of(filler, rng_below(rng, KEYS));
    size_t bound = sizeof filler >> rng_below(rng, 10);
    struct bytes text = bytes_of(filler, rng_below(rng, bound));
    uint64_t hash = keyspace_hash(ks, key), choice = rng_below(rng, 8);
    struct entry *e = keyspace_find(ks, key, hash);
    struct keyspace_edit edit;
    if (e == NULL || choice == 0) {
        keyspace_put(ks, hash, entry_new_str(key, text, ENTRY_NO_EXPIRE));
    } else if (choice == 1) {
        keyspace_delete(ks, key, hash);
    } else if (choice == 2) {
        keyspace_put(ks, hash, keyspace_take(ks, key, hash));
    } else if (choice == 3 && entry_is_stub(e)) {
        keyspace_tier_exchange(ks, hash, e, entry_new_str(key, text, entry_expire_ms(e)));
        entry_free(e);
    } else if (choice <= 4 && location != 0 && keyspace_tier_is_movable(&tier, e)) {
        keyspace_tier_exchange(ks, hash, e, entry_new_stub(e, location, entry_method(e)));
        entry_free(e);
    } else {
        keyspace_edit_begin(ks, e, hash, &edit);
        if (choice == 5 || entry_is_stub(e))
            e = entry_set_expire(e, rng_below(rng, 2) ? 1000 : ENTRY_NO_EXPIRE);
        else
            e = choice == 6 ? str_append(e, text) : str_replace(e, text);
        keyspace_edit_end(ks, &edit, e);
    }
}

Test(keyspace_tier, counts_stay_exact_under_random_changes) {
    struct keyspace *ks = keyspace_new(&(struct keyspace_options){.tier = &tier});
    struct keyspace_totals totals = {0};
    struct rng rng;
    rng_init(&rng, 1);
    keyspace_set_totals(ks, &totals);
    for (uint64_t step = 1; step < STEPS / 2 || live_count == 0; step++) {
        struct keyspace_totals sums = {0};
        cr_assert_leq(step, STEPS);
        change_a_key(ks, &rng, step);
        keyspace_check(ks);
        keyspace_scan(ks, 0, SIZE_MAX, (struct keyspace_visitor){add_entry, &sums});
        cr_assert_eq(totals.classes[KEYSPACE_MOVABLE].bytes, sums.classes[KEYSPACE_MOVABLE].bytes);
        cr_assert_eq(totals.stubs, sums.stubs);
        cr_assert_eq(live_count, sums.stubs);
    }
    keyspace_set_totals(ks, NULL);
    cr_assert_eq(totals.stubs + totals.classes[KEYSPACE_MOVABLE].bytes, 0);
    keyspace_free(ks);
    cr_assert_eq(live_count, 0);
}

/* SET can move an entry twice, for its value and its expiry, and the heap may reuse the first block's page at once. */
Test(keyspace_tier, an_entry_may_return_to_its_address_with_another_size) {
    struct keyspace *ks = keyspace_new(&(struct keyspace_options){.tier = &tier});
    struct keyspace_totals totals = {0};
    struct keyspace_edit edit;
    struct bytes key = BYTES_LIT("key");
    struct entry *large = entry_new_str(key, bytes_of(filler, 2 * VALUE_BYTES_MIN), ENTRY_NO_EXPIRE),
                 *small = entry_new_str(key, BYTES_LIT("small"), ENTRY_NO_EXPIRE),
                 *e = entry_new_str(key, bytes_of(filler, 2 * VALUE_BYTES_MIN), ENTRY_NO_EXPIRE);
    keyspace_set_totals(ks, &totals);
    keyspace_put(ks, keyspace_hash(ks, key), e);
    const struct entry *contents[] = {small, large};
    for (size_t i = 0; i < COUNT_OF(contents); i++) {
        keyspace_edit_begin(ks, e, keyspace_hash(ks, key), &edit);
        memcpy(e, contents[i], entry_size(contents[i]));
        keyspace_edit_end(ks, &edit, e);
        keyspace_check(ks);
        cr_assert_eq(totals.classes[KEYSPACE_MOVABLE].bytes, contents[i] == large ? entry_bytes(large) : 0);
    }
    keyspace_set_totals(ks, NULL);
    keyspace_free(ks);
    entry_free(large);
    entry_free(small);
}

/* ---- marks ---- */

enum { METHODS = 4 };

struct compression_sums {
    int64_t uses[METHODS], values, stored_bytes, marked, marked_bytes;
};

static struct compression_sums told;

static bool admit([[maybe_unused]] struct keyspace_compressor *observer,
                  [[maybe_unused]] const struct keyspace *ks, [[maybe_unused]] int db, const struct entry *e,
                  size_t bytes) {
    cr_assert_eq(bytes, entry_bytes(e));
    return bytes >= VALUE_BYTES_MIN;
}

static void count_use([[maybe_unused]] struct keyspace_compressor *observer, unsigned method, int change) {
    cr_assert(method != 0 && method < METHODS);
    told.uses[method] += change;
    cr_assert_geq(told.uses[method], 0);
}

static void count_value([[maybe_unused]] struct keyspace_compressor *observer,
                        struct entry_compressed_sizes sizes, int change) {
    told.values += change;
    told.stored_bytes += change * (int64_t)sizes.stored_bytes;
}

static struct keyspace_compressor compressor = {
    .admit = admit, .count_use = count_use, .count_value = count_value};

static struct entry *append(struct keyspace *ks, struct entry *e, size_t bytes) {
    struct keyspace_edit edit;
    keyspace_edit_begin(ks, e, keyspace_hash(ks, entry_key(e)), &edit);
    e = str_append(e, bytes_of(filler, bytes));
    keyspace_edit_end(ks, &edit, e);
    return e;
}

Test(keyspace_tier, a_mark_is_decided_by_a_review_or_a_new_size) {
    struct keyspace *ks = keyspace_new(&(struct keyspace_options){.compressor = &compressor});
    struct entry *e = entry_new_str(BYTES_LIT("key"), bytes_of(filler, 2 * VALUE_BYTES_MIN), ENTRY_NO_EXPIRE);
    keyspace_put(ks, keyspace_hash(ks, entry_key(e)), e);
    cr_assert(!entry_is_compressible(e));
    compressor.is_enabled = true;
    keyspace_tier_review(ks, e);
    cr_assert_eq(keyspace_tier_class(NULL, e), KEYSPACE_COMPRESSIBLE);
    keyspace_tier_unmark(ks, e);
    cr_assert(!entry_is_compressible(e));
    cr_assert(entry_is_compressible(e = append(ks, e, ENTRY_BYTES_MAX)));
    keyspace_tier_unmark(ks, e);
    cr_assert(!entry_is_compressible(e = append(ks, e, 0)));
    keyspace_tier_review(ks, e);
    compressor.is_enabled = false;
    cr_assert(!entry_is_compressible(append(ks, e, sizeof filler)));
    keyspace_check(ks);
    keyspace_free(ks);
}

static void add_compression(void *ctx, struct entry *e, [[maybe_unused]] uint64_t hash) {
    struct compression_sums *sums = ctx;
    sums->uses[entry_method(e)] += entry_method(e) != 0;
    sums->values += entry_is_compressed(e);
    sums->stored_bytes += entry_is_compressed(e) ? (int64_t)entry_compressed_value(e).len : 0;
    sums->marked += entry_is_compressible(e);
    sums->marked_bytes += entry_is_compressible(e) ? (int64_t)entry_bytes(e) : 0;
}

static void change_a_mark(struct keyspace *ks, struct rng *rng) {
    struct bytes key = bytes_of(filler, rng_below(rng, KEYS));
    uint64_t hash = keyspace_hash(ks, key), choice = rng_below(rng, 8);
    struct entry *e = keyspace_find(ks, key, hash);
    if (e == NULL || choice == 0) {
        compressor.is_enabled = rng_below(rng, 4) != 0;
        keyspace_tier_review(ks, NULL);
    } else if (choice <= 2 || entry_is_stub(e)) {
        keyspace_tier_review(ks, e);
    } else if (choice == 3) {
        keyspace_tier_unmark(ks, e);
    } else if (entry_is_compressible(e)) {
        struct entry_packed packed = {bytes_of(filler, 1 + rng_below(rng, 3 * VALUE_BYTES_MIN)), 1000,
                                      1 + (unsigned)rng_below(rng, METHODS - 1)};
        keyspace_tier_exchange(ks, hash, e, entry_new_compressed(e, packed));
        entry_free(e);
    }
}

static void change_marks_at_random(struct keyspace_tier *flash) {
    struct keyspace *ks = keyspace_new(&(struct keyspace_options){.tier = flash, .compressor = &compressor});
    struct keyspace_totals totals = {0};
    struct rng rng;
    rng_init(&rng, 1);
    keyspace_set_totals(ks, &totals);
    for (uint64_t step = 1; step < STEPS / 4 || told.values == 0; step++) {
        struct compression_sums sums = {0};
        cr_assert_leq(step, STEPS);
        change_a_key(ks, &rng, flash != NULL ? step : 0);
        change_a_mark(ks, &rng);
        keyspace_check(ks);
        keyspace_scan(ks, 0, SIZE_MAX, (struct keyspace_visitor){add_compression, &sums});
        told.marked = (int64_t)totals.classes[KEYSPACE_COMPRESSIBLE].count;
        told.marked_bytes = (int64_t)totals.classes[KEYSPACE_COMPRESSIBLE].bytes;
        cr_assert(memcmp(&told, &sums, sizeof sums) == 0, "at step %d", (int)step);
    }
    keyspace_set_totals(ks, NULL);
    cr_assert_eq(totals.classes[KEYSPACE_COMPRESSIBLE].bytes, 0);
    keyspace_free(ks);
    cr_assert_eq(told.values + told.stored_bytes + told.uses[1] + told.uses[2] + told.uses[3], 0);
    cr_assert_eq(live_count, 0);
}

Test(keyspace_tier, marks_and_uses_stay_exact_without_a_tier) {
    change_marks_at_random(NULL);
}

Test(keyspace_tier, marks_and_uses_stay_exact_with_a_tier) {
    change_marks_at_random(&tier);
}

/* ---- sampling ---- */

enum { SMALL_KEYS = 20000, MOVABLE_KEYS = 1000, SURVEYS = 20000 };

static void add_estimate(void *ctx, const struct entry *e, double keys) {
    unsigned number;
    memcpy(&number, entry_key(e).ptr, sizeof number);
    cr_assert_lt(number, MOVABLE_KEYS);
    ((double *)ctx)[number] += keys / SURVEYS;
}

Test(keyspace_tier, each_movable_value_is_sampled_however_rare_its_size_and_database_are) {
    struct keyspace *dbs[2];
    struct keyspace_totals totals = {0};
    struct evict_pool pool = {0};
    struct rng rng;
    double estimates[MOVABLE_KEYS] = {0};
    rng_init(&rng, 1);
    for (unsigned db = 0; db < COUNT_OF(dbs); db++)
        keyspace_set_totals(dbs[db] = keyspace_new(&(struct keyspace_options){.tier = &tier}), &totals);
    for (unsigned i = 0; i < MOVABLE_KEYS + SMALL_KEYS; i++) {
        struct bytes key = bytes_of(&i, sizeof i), value = bytes_of(filler, i >= MOVABLE_KEYS ? 1
                                                                            : i % 100 == 0    ? 4000
                                                                                              : 200);
        keyspace_put(dbs[i < 3], keyspace_hash(dbs[0], key), entry_new_str(key, value, ENTRY_NO_EXPIRE));
    }
    struct evict_source source = {.dbs = dbs,
                                  .db_count = COUNT_OF(dbs),
                                  .totals = &totals,
                                  .rules = &(struct evict_rules){.policy = EVICT_ALLKEYS_LRU},
                                  .rng = &rng,
                                  .class = KEYSPACE_MOVABLE};
    for (unsigned i = 0; i < SURVEYS; i++)
        evict_pool_survey(&pool, &source, add_estimate, estimates);
    for (unsigned i = 0; i < MOVABLE_KEYS; i++)
        cr_assert_float_eq(estimates[i], 1, 0.25, "key %u counts as %f keys", i, estimates[i]);
    evict_pool_deinit(&pool);
    keyspace_free(dbs[0]);
    keyspace_free(dbs[1]);
}
