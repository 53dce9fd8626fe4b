/* Tests that prefetching never changes a lookup's result, even if the keyspace changes in between. */
#include "core/keyspace/expire.h"
#include "core/keyspace/keyspace.h"
#include "core/value/str.h"

#include <criterion/criterion.h>
#include <stdio.h>

enum { KEYS = 40, KEY_TEXT_MAX = 24, VALUE_BYTES_MAX = 1000, EXPIRE_MS = 1000 };

static struct bytes key_of(char text[KEY_TEXT_MAX], uint64_t id) {
    return bytes_of(text, (size_t)snprintf(text, KEY_TEXT_MAX, "long-key:%u", (unsigned)id));
}

/* Distinct hashes with equal fragments, so most candidates are false matches. */
static uint64_t hash_same_fragment(struct bytes key, uint64_t seed) {
    (void)seed;
    return (uint8_t)key.ptr[key.len - 1];
}

static void change(struct keyspace *ks, struct rng *rng) {
    static const char zeros[VALUE_BYTES_MAX] = {0};
    char text[KEY_TEXT_MAX];
    struct bytes key = key_of(text, rng_below(rng, KEYS));
    struct bytes value = bytes_of(zeros, rng_below(rng, VALUE_BYTES_MAX));
    uint64_t hash = keyspace_hash(ks, key);
    struct entry *e = keyspace_find(ks, key, hash);
    uint64_t roll = rng_below(rng, 100);
    if (e == NULL || roll < 30) {
        keyspace_put(ks, hash, entry_new_str(key, value, roll % 8 ? ENTRY_NO_EXPIRE : EXPIRE_MS));
    } else if (roll < 60) {
        keyspace_delete(ks, key, hash);
    } else if (roll < 95) {
        struct keyspace_edit edit;
        keyspace_edit_begin(ks, e, hash, &edit);
        keyspace_edit_end(ks, &edit, str_replace(e, value));
    } else {
        expire_step(ks, &(struct expire_job){.now_ms = 100 * EXPIRE_MS});
    }
}

static void follow_plans(uint64_t (*hash)(struct bytes, uint64_t)) {
    struct keyspace *ks = keyspace_new(&(struct keyspace_options){.hash_seed = 3, .hash = hash});
    struct rng rng;
    rng_init(&rng, 1);
    for (int round = 0; round < 300; round++) {
        char texts[KEYSPACE_PLAN_MAX][KEY_TEXT_MAX];
        struct bytes keys[KEYSPACE_PLAN_MAX];
        struct keyspace_plan plan;
        keyspace_plan_init(&plan);
        for (uint64_t i = 0, count = rng_below(&rng, KEYSPACE_PLAN_MAX + 1); i < count; i++) {
            keys[i] = key_of(texts[i], rng_below(&rng, KEYS));
            keyspace_plan_add(&plan, keyspace_hash(ks, keys[i]), true);
        }
        keyspace_prefetch_batch(ks, &plan);
        for (unsigned i = 0; i < plan.count; i++) {
            change(ks, &rng);
            keyspace_check(ks);
            if (rng_below(&rng, 10) != 0)
                cr_assert_eq(keyspace_find_next(ks, keys[i], plan.hashes[i]),
                             keyspace_find(ks, keys[i], plan.hashes[i]));
        }
    }
    keyspace_free(ks);
}

Test(keyspace_prefetch, entries_can_be_removed_or_moved_after_prefetch) {
    follow_plans(NULL);
}

Test(keyspace_prefetch, false_matches_can_be_removed_or_moved_after_prefetch) {
    follow_plans(hash_same_fragment);
}
