/* Tests the zset dict: lookups, and that a scan returns each stable member exactly once across resizes. */
#include "core/ds/zset_dict.h"

#include "core/base/rng.h"
#include "test/unit/seed.h"

#include <criterion/criterion.h>
#include <stdio.h>

enum { STABLE = 2000, TRANSIENT = 20000 };

static struct zset_member *stable[STABLE];
static struct zset_member *transient[TRANSIENT];

static struct zset_member *element(const char *kind, unsigned n) {
    char name[32];
    snprintf(name, sizeof name, "%s%u", kind, n);
    return zset_member_new(bytes_cstr(name), n, true);
}

static void add(struct zset_dict *ix, struct zset_member *e) {
    zset_dict_add(ix, e, zset_dict_hash(ix, zset_member_name(e)));
}

static void take(struct zset_dict *ix, struct zset_member *e) {
    zset_dict_remove(ix, e, zset_dict_hash(ix, zset_member_name(e)));
    mem_free(e);
}

static void count_visit(void *ctx, struct zset_member *e) {
    unsigned *seen = ctx;
    if (zset_member_name(e).ptr[0] == 's')
        seen[(size_t)e->score]++;
}

/* Adds and removes transient members. */
static void churn(struct zset_dict *ix, struct rng *rng, unsigned times, unsigned range) {
    for (unsigned i = 0; i < times; i++) {
        unsigned n = (unsigned)rng_below(rng, range);
        if (transient[n] == NULL) {
            transient[n] = element("p", n);
            add(ix, transient[n]);
        } else {
            take(ix, transient[n]);
            transient[n] = NULL;
        }
    }
}

Test(zset_dict, scan_returns_stable_members_exactly_once) {
    static const size_t counts[] = {1, 10, 100, 1000};
    for (uint64_t seed = 1; seed <= test_rounds(8); seed++) {
        struct rng rng;
        rng_init(&rng, seed);
        struct zset_dict ix;
        zset_dict_init(&ix, seed);
        unsigned stable_count = seed % 2 == 0 ? STABLE : 60;
        for (unsigned i = 0; i < stable_count; i++)
            add(&ix, stable[i] = element("s", i));
        unsigned seen[STABLE] = {0};
        uint64_t cursor = 0;
        do {
            cursor =
                zset_dict_scan(&ix, cursor, counts[seed % 4], (struct zset_dict_visitor){count_visit, seen});
            cr_assert_lt(cursor, 8 * (STABLE + TRANSIENT));
            churn(&ix, &rng, 300, rng_below(&rng, 3) == 0 ? TRANSIENT : TRANSIENT / 16);
        } while (cursor != 0);
        zset_dict_check(&ix);
        for (unsigned i = 0; i < stable_count; i++)
            cr_assert_eq(seen[i], 1, "seed %llu: %u came %u times", (unsigned long long)seed, i, seen[i]);
        for (unsigned i = 0; i < TRANSIENT; i++)
            if (transient[i] != NULL) {
                take(&ix, transient[i]);
                transient[i] = NULL;
            }
        zset_dict_check(&ix);
        for (unsigned i = 0; i < stable_count; i++)
            take(&ix, stable[i]);
        zset_dict_check(&ix);
        cr_assert_eq(ix.count, 0);
        zset_dict_deinit(&ix);
    }
}

Test(zset_dict, lookups_are_correct_across_resizes) {
    struct zset_dict ix;
    zset_dict_init(&ix, 3);
    for (unsigned i = 0; i < TRANSIENT; i++) {
        struct zset_member *e = transient[i] = element("p", i);
        struct bytes name = zset_member_name(e);
        uint64_t hash = zset_dict_hash(&ix, name);
        cr_assert_null(zset_dict_find(&ix, name, hash));
        zset_dict_add(&ix, e, hash);
        cr_assert_eq(zset_dict_find(&ix, name, hash), e);
        if (i < 600 || i % 1000 == 0)
            zset_dict_check(&ix);
    }
    cr_expect_leq((double)ix.bytes / TRANSIENT, 14.0);
    for (unsigned i = 0; i < TRANSIENT; i++) {
        struct bytes name = zset_member_name(transient[i]);
        uint64_t hash = zset_dict_hash(&ix, name);
        cr_assert_eq(zset_dict_find(&ix, name, hash), transient[i]);
        zset_dict_remove(&ix, transient[i], hash);
        cr_assert_null(zset_dict_find(&ix, name, hash));
        mem_free(transient[i]);
        if (i > TRANSIENT - 600 || i % 1000 == 0)
            zset_dict_check(&ix);
    }
    zset_dict_deinit(&ix);
}
