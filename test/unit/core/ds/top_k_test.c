/* top_k_test.c: compares the summary with exact counts. */
#include "core/ds/top_k.h"

#include "core/base/keyhash.h"
#include "core/base/rng.h"

#include <criterion/criterion.h>

static void add(struct top_k *top, uint32_t number, uint64_t weight) {
    struct bytes name = bytes_of(&number, sizeof number);
    top_k_add(top, (struct top_k_item){keyhash_hash(name, 1), weight, name});
}

static uint32_t number_of(struct top_k_item item) {
    uint32_t number;
    memcpy(&number, item.name.ptr, sizeof number);
    return number;
}

Test(top_k, few_items_are_exact_and_sorted) {
    struct top_k *top = top_k_new(8);
    struct top_k_item items[3];
    for (uint32_t i = 0; i < 16; i++)
        add(top, i * 5 % 8, i * 5 % 8);
    cr_assert_eq(top_k_list(top, 0, items), 0);
    cr_assert_eq(top_k_list(top, 3, items), 3);
    for (uint32_t i = 0; i < 3; i++) {
        cr_assert_eq(number_of(items[i]), 7 - i);
        cr_assert_eq(items[i].weight, 2 * (7 - i));
    }
    top_k_free(top);
}

Test(top_k, every_weight_is_within_the_error_bound) {
    enum { CAPACITY = 64, ITEMS = 5000, ADDS = 100000, LATE = ITEMS - 1 };
    uint64_t exact[ITEMS] = {0}, reported[ITEMS] = {0}, total = 0;
    struct top_k *top = top_k_new(CAPACITY);
    struct top_k_item items[CAPACITY];
    struct rng rng;
    rng_init(&rng, 7);
    for (unsigned i = 0; i < ADDS; i++) {
        uint32_t number = (uint32_t)rng_below(&rng, i % 3 ? ITEMS : 4);
        if (i > ADDS / 2 && i % 5 == 0)
            number = LATE;
        uint64_t weight = 1 + rng_below(&rng, 100);
        add(top, number, weight);
        exact[number] += weight;
        total += weight;
    }
    for (unsigned i = top_k_list(top, CAPACITY, items); i-- > 0;)
        reported[number_of(items[i])] = items[i].weight;
    cr_assert_eq(number_of(items[0]), LATE);
    for (unsigned i = 0; i < ITEMS; i++) {
        cr_assert_leq(reported[i], exact[i]);
        cr_assert_leq(exact[i] - reported[i], 2 * total / CAPACITY);
    }
    top_k_free(top);
}
