/* recent_uses_test.c: second uses are recognised, and a pass over many keys is not. */
#include "shards/storage/memory/recent_uses.h"

#include <criterion/criterion.h>

enum { COUNT = 100 };

static uint64_t hash_of(uint64_t key) {
    return (key + 1) * UINT64_C(0x9e3779b97f4a7c15);
}

Test(recent_uses, a_second_use_is_recent_until_the_size_changes_much) {
    struct recent_uses recent = {0};
    cr_assert(!recent_uses_note(&recent, 0, COUNT));
    cr_assert(recent_uses_note(&recent, 0, 2 * COUNT - 1));
    cr_assert_eq(recent_uses_bytes(&recent), 2 * COUNT);
    cr_assert(!recent_uses_note(&recent, 0, 2 * COUNT));
    cr_assert(!recent_uses_note(&recent, 0, COUNT));
    recent_uses_deinit(&recent);
}

Test(recent_uses, passes_over_many_keys_have_no_recent_use) {
    struct recent_uses recent = {0};
    unsigned hits = 0;
    for (unsigned i = 0; i < 100 * COUNT; i++)
        hits += recent_uses_note(&recent, hash_of(i % (20 * COUNT)), COUNT);
    cr_assert_leq(hits, 5);
    recent_uses_deinit(&recent);
}

Test(recent_uses, two_keys_that_share_a_place_are_both_recognised) {
    struct recent_uses recent = {0};
    bool was_recent[2] = {false, false};
    for (unsigned i = 0; i < 200; i++)
        was_recent[i % 2] |= recent_uses_note(&recent, hash_of(i % 2), 1);
    cr_assert(was_recent[0] && was_recent[1]);
    recent_uses_deinit(&recent);
}
