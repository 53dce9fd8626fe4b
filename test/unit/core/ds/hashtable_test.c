/* The growing table against a plain list of what must be in it. */
#include "core/ds/hashtable.h"

#include "core/base/mem.h"
#include "core/base/rng.h"

#include <criterion/criterion.h>

enum { THINGS = 5000 };

struct thing {
    struct hashtable_node node;
    bool is_in;
};

static unsigned times_found(const struct hashtable *chains, const struct thing *thing) {
    unsigned found = 0;
    for (struct hashtable_node *n = hashtable_find(chains, thing->node.hash); n; n = hashtable_find_next(n))
        found += n == &thing->node;
    return found;
}

Test(hashtable, grows_and_shrinks_and_forgets_nobody) {
    struct thing *things = mem_zalloc(THINGS * sizeof *things);
    struct hashtable chains;
    struct rng rng;
    size_t count = 0;
    rng_init(&rng, 7);
    hashtable_init(&chains);
    cr_expect_null(hashtable_find(&chains, 1));
    for (int i = 0; i < THINGS; i++)
        things[i].node.hash = rng_below(&rng, 4) ? rng_next(&rng) : rng_below(&rng, 100); /* some alike */
    for (int step = 0; step < 60000; step++) {
        struct thing *thing = &things[rng_below(&rng, THINGS)];
        bool wish = rng_below(&rng, 10) < (step / 10000 % 2 ? 1U : 8U);
        if (wish && !thing->is_in)
            hashtable_add(&chains, &thing->node);
        if (!wish && thing->is_in)
            hashtable_remove(&chains, &thing->node);
        count += (size_t)wish - thing->is_in;
        thing->is_in = wish;
        cr_assert_eq(times_found(&chains, thing), wish);
        cr_assert_eq(chains.count, count);
        if (step % 1000 == 0)
            hashtable_check(&chains);
    }
    for (int i = 0; i < THINGS; i++)
        cr_assert_eq(times_found(&chains, &things[i]), things[i].is_in);
    for (int i = 0; i < THINGS; i++)
        if (things[i].is_in)
            hashtable_remove(&chains, &things[i].node);
    hashtable_check(&chains);
    cr_expect_leq(chains.bucket_count, 16);
    hashtable_deinit(&chains);
    mem_free(things);
}
