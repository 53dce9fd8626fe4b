/* Tests the hash table against a membership flag per node. */
#include "core/ds/hashtable.h"

#include "core/base/mem.h"
#include "core/base/rng.h"

#include <criterion/criterion.h>

enum { THINGS = 5000 };

struct thing {
    struct hashtable_node node;
    bool is_in;
};

static unsigned times_found(const struct hashtable *table, const struct thing *thing) {
    unsigned found = 0;
    for (struct hashtable_node *n = hashtable_find(table, thing->node.hash); n; n = hashtable_find_next(n))
        found += n == &thing->node;
    return found;
}

Test(hashtable, keeps_all_nodes_across_resizes) {
    struct thing *things = mem_zalloc(THINGS * sizeof *things);
    struct hashtable table;
    struct rng rng;
    size_t count = 0;
    rng_init(&rng, 7);
    hashtable_init(&table);
    cr_expect_null(hashtable_find(&table, 1));
    for (int i = 0; i < THINGS; i++)
        things[i].node.hash = rng_below(&rng, 4) ? rng_next(&rng) : rng_below(&rng, 100); /* some collide */
    for (int step = 0; step < 60000; step++) {
        struct thing *thing = &things[rng_below(&rng, THINGS)];
        bool should_add = rng_below(&rng, 10) < (step / 10000 % 2 ? 1U : 8U);
        if (should_add && !thing->is_in)
            hashtable_add(&table, &thing->node);
        if (!should_add && thing->is_in)
            hashtable_remove(&table, &thing->node);
        count += (size_t)should_add - thing->is_in;
        thing->is_in = should_add;
        cr_assert_eq(times_found(&table, thing), should_add);
        cr_assert_eq(table.count, count);
        if (step % 1000 == 0)
            hashtable_check(&table);
    }
    for (int i = 0; i < THINGS; i++)
        cr_assert_eq(times_found(&table, &things[i]), things[i].is_in);
    for (int i = 0; i < THINGS; i++)
        if (things[i].is_in)
            hashtable_remove(&table, &things[i].node);
    hashtable_check(&table);
    cr_expect_leq(table.bucket_count, 16);
    hashtable_deinit(&table);
    mem_free(things);
}

static bool take_unless_in(void *ctx, struct hashtable_node *node) {
    ++*(size_t *)ctx;
    if (CONTAINER_OF(node, struct thing, node)->is_in)
        return false;
    *node = (struct hashtable_node){0}; /* as if freed */
    return true;
}

Test(hashtable, iteration_visits_each_node_left_by_remove_if_once) {
    struct thing *things = mem_zalloc(THINGS * sizeof *things);
    struct hashtable table = {0};
    struct rng rng;
    rng_init(&rng, 8);
    cr_assert_null(hashtable_first(&table));
    for (int i = 0; i < THINGS; i++) {
        things[i] = (struct thing){.node.hash = rng_next(&rng), .is_in = i % 10 == 0};
        hashtable_add(&table, &things[i].node);
    }
    size_t calls = 0;
    hashtable_remove_if(&table, take_unless_in, &calls);
    cr_assert_eq(calls, THINGS);
    hashtable_check(&table);
    size_t visited = 0;
    for (struct hashtable_node *n = hashtable_first(&table); n; n = hashtable_next(&table, n)) {
        struct thing *thing = CONTAINER_OF(n, struct thing, node);
        cr_assert(thing->is_in);
        thing->is_in = false;
        visited++;
    }
    cr_assert_eq(visited, THINGS / 10);
    hashtable_deinit(&table);
    mem_free(things);
}
