/* Fibers: interleaving, reuse, nesting and longjmp. */
#include "core/os/fiber.h"

#include <criterion/criterion.h>
#include <setjmp.h>

struct fiber_job {
    struct fiber *fiber;
    int depth, sum;
    jmp_buf on_error;
};

/* Suspends once at each depth, with a large frame whose content must survive. */
static int add_depths(struct fiber_job *job, int depth) {
    volatile int frame[2048];
    if (depth == 0)
        return 0;
    frame[depth] = depth;
    fiber_suspend(job->fiber);
    int below = add_depths(job, depth - 1);
    return below + frame[depth];
}

static void run_sum(void *ctx) {
    struct fiber_job *job = ctx;
    job->sum = add_depths(job, job->depth);
}

Test(fiber, interleaved_fibers_keep_their_stacks_and_can_be_reused) {
    struct fiber_job a = {.fiber = fiber_new()}, b = {.fiber = fiber_new()};
    for (int depth = 0; depth <= 200; depth += 100) {
        a.depth = b.depth = depth;
        cr_assert_eq(fiber_start(a.fiber, run_sum, &a), depth == 0);
        cr_assert_eq(fiber_start(b.fiber, run_sum, &b), depth == 0);
        for (int i = 1; i <= depth; i++) {
            cr_assert_eq(fiber_resume(b.fiber), i == depth);
            cr_assert_eq(fiber_resume(a.fiber), i == depth);
        }
        cr_assert_eq(a.sum, depth * (depth + 1) / 2);
        cr_assert_eq(b.sum, a.sum);
    }
    cr_assert_eq(fiber_start(a.fiber, run_sum, &a), false);
    fiber_free(a.fiber);
    fiber_free(b.fiber);
}

static void run_jump(void *ctx) {
    struct fiber_job *job = ctx;
    if (setjmp(job->on_error) == 0) {
        fiber_suspend(job->fiber);
        longjmp(job->on_error, 1);
    }
    job->sum = 1;
}

static void run_nested(void *ctx) {
    struct fiber_job *job = ctx, inner = {.fiber = fiber_new()};
    cr_assert_eq(fiber_start(inner.fiber, run_jump, &inner), false);
    fiber_suspend(job->fiber);
    cr_assert_eq(fiber_resume(inner.fiber), true);
    job->sum = inner.sum;
    fiber_free(inner.fiber);
}

Test(fiber, a_fiber_runs_another_that_uses_longjmp) {
    struct fiber_job job = {.fiber = fiber_new()};
    cr_assert_eq(fiber_start(job.fiber, run_nested, &job), false);
    cr_assert_eq(fiber_resume(job.fiber), true);
    cr_assert_eq(job.sum, 1);
    fiber_free(job.fiber);
}
