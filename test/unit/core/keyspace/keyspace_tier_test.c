/* keyspace_tier_test.c: the counts of stubs and movable bytes, and what the tier is told. */
#include "core/base/rng.h"
#include "core/keyspace/keyspace_tier.h"
#include "core/value/str.h"

#include <criterion/criterion.h>

enum { STEPS = 20000, KEYS = 8, VALUE_BYTES_MIN = 100, ENTRY_BYTES_MAX = 6000 };

static const char filler[2 * ENTRY_BYTES_MAX];
static bool is_live[STEPS + 1]; /* by location */
static size_t live_count;

static void on_stub(ATTR_UNUSED struct keyspace_tier *observer, uint64_t location, bool has_entered) {
    cr_assert_neq(is_live[location], has_entered);
    is_live[location] = has_entered;
    live_count = has_entered ? live_count + 1 : live_count - 1;
}

static struct keyspace_tier tier = {
    .value_bytes_min = VALUE_BYTES_MIN, .entry_bytes_max = ENTRY_BYTES_MAX, .on_stub = on_stub};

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

static void add_entry(void *ctx, struct entry *e, ATTR_UNUSED uint64_t hash) {
    struct keyspace_totals *sums = ctx;
    cr_assert(!entry_is_stub(e) || is_live[entry_location(e)]);
    sums->stubs += entry_is_stub(e);
    sums->movable_bytes += keyspace_tier_is_movable(&tier, e) ? entry_bytes(e) : 0;
}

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
    } else if (choice <= 4 && keyspace_tier_is_movable(&tier, e)) {
        keyspace_tier_exchange(ks, hash, e, entry_new_stub(e, location));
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
        cr_assert_eq(totals.movable_bytes, sums.movable_bytes);
        cr_assert_eq(totals.stubs, sums.stubs);
        cr_assert_eq(live_count, sums.stubs);
    }
    keyspace_set_totals(ks, NULL);
    cr_assert_eq(totals.stubs + totals.movable_bytes, 0);
    keyspace_free(ks);
    cr_assert_eq(live_count, 0);
}
