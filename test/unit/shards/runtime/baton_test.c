/* baton_test.c: the checks behind shard_assert_baton and shard_assert_own_thread. */
#include "shards/runtime/baton.h"

#include <criterion/criterion.h>
#include <pthread.h>

struct visitor {
    struct baton baton;
    bool has_taken, is_mine, is_own_thread;
};

static void *try_visit(void *ctx) {
    struct visitor *v = ctx;
    v->has_taken = baton_try_take(&v->baton, BATON_VISITOR);
    v->is_mine = baton_is_mine(&v->baton);
    v->is_own_thread = baton_is_own_thread(&v->baton);
    if (v->has_taken)
        baton_release(&v->baton);
    return NULL;
}

static void run_visitor(struct visitor *v) {
    pthread_t thread;
    cr_assert_eq(pthread_create(&thread, NULL, try_visit, v), 0);
    cr_assert_eq(pthread_join(thread, NULL), 0);
}

Test(baton, debug_builds_know_the_holder_and_the_own_thread) {
#ifdef NDEBUG
    const bool is_unchecked = true;
#else
    const bool is_unchecked = false;
#endif
    struct visitor v;
    baton_init(&v.baton);
    run_visitor(&v);
    cr_assert(v.is_mine && v.is_own_thread, "any thread may set up a shard");

    baton_claim(&v.baton);
    run_visitor(&v);
    cr_assert(!v.has_taken && v.is_mine == is_unchecked);
    cr_assert(baton_is_mine(&v.baton) && baton_is_own_thread(&v.baton));

    baton_release(&v.baton);
    cr_assert_eq(baton_is_mine(&v.baton), is_unchecked);
    run_visitor(&v);
    cr_assert(v.has_taken && v.is_mine && v.is_own_thread == is_unchecked);

    baton_reacquire(&v.baton);
    cr_assert(baton_is_mine(&v.baton));
}
