/* shared_budget.h: memory that belongs to the server, and that shards borrow.
 *
 * A shard reports what it holds, and learns whether all shards together hold too much. So one shard may use the whole
 * budget, and the sum does not grow with the number of shards. A *loan* is a multiple of a step, rounded down: a shard
 * that holds less than a step does not access the budget, and one that holds more writes to it once per step.
 *
 *   I1  The budget's `bytes` is the sum of its loans, apart from updates in progress. It publishes no other data.
 *   I2  A shard without a loan never exceeds the budget. It has nothing to return, so nothing would end its wait.
 *
 * Any thread may use a budget. A loan belongs to the holder of one baton. Both start zeroed.
 *
 * Such budgets bound a snapshot's old values, the unwritten data of the AOF, the replication logs since the last
 * marker, and the compiled scripts. Beyond the first three, writes wait. */
#pragma once

#include "core/base/attr.h"

#include <stdatomic.h>
#include <stdint.h>

struct shared_budget {
    alignas(CACHE_LINE_BYTES) atomic_int_fast64_t bytes;
};

struct shared_budget_loan {
    int64_t bytes;
};

/* The sum of all loans. */
static inline int64_t shared_budget_bytes(const struct shared_budget *budget) {
    return atomic_load_explicit(&budget->bytes, memory_order_relaxed);
}

/* Sets the loan to the whole steps of `held_bytes`, which may be negative. */
static inline void shared_budget_borrow(struct shared_budget *budget, struct shared_budget_loan *loan,
                                        int64_t held_bytes, int64_t step_bytes) {
    int64_t change = held_bytes / step_bytes * step_bytes - loan->bytes;
    if (LIKELY(change == 0))
        return;
    loan->bytes += change;
    atomic_fetch_add_explicit(&budget->bytes, change, memory_order_relaxed); /* I1 */
}

/* Returns the whole loan. Call it before the loan is freed. */
static inline void shared_budget_return(struct shared_budget *budget, struct shared_budget_loan *loan) {
    shared_budget_borrow(budget, loan, 0, 1);
}

/* True if the loans exceed `bytes_max` together, and this one is among them (I2). */
static inline bool shared_budget_is_exceeded(const struct shared_budget *budget,
                                             const struct shared_budget_loan *loan, int64_t bytes_max) {
    return UNLIKELY(loan->bytes > 0) && shared_budget_bytes(budget) > bytes_max;
}
