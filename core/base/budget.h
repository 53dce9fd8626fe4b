/* budget.h: the one way in which a long loop learns that it must stop.
 *
 * A shard serves all its clients on one thread, so a loop over a million items must pause from time to time. Reading a
 * clock for each item would cost more than many items do. The loop therefore counts its work, in estimated nanoseconds
 * of CPU time, and learns in return whether to go on:
 *
 *     while (has_more(job)) {
 *         do_one(job);
 *         if (!budget_spend(budget, ITEM_WORK))
 *             return false;
 *     }
 *
 * Spending only subtracts from a small *allowance*. When the allowance is used up, a callback of the budget's owner
 * decides whether to grant another. With an allowance of 25,000 and an ITEM_WORK of 50, the callback runs once per 500
 * items. It may read a clock, so an estimate only has to be right within a factor of a few. A budget without a callback
 * is a fixed amount of work. The estimates are constants, named *_WORK, and so do not depend on the machine.
 *
 * Each function's contract says what stopping means. A step pauses and is called again with a new budget, and work that
 * cannot pause gives up. A step makes progress with any budget that has not ended, however small.
 *
 * A budget belongs to one thread at a time. An owner that needs more state in its callback embeds the budget in a
 * struct of its own, and uses CONTAINER_OF. */
#pragma once

#include "core/base/attr.h"
#include "core/base/min_max.h"

#include <stddef.h>
#include <stdint.h>

enum {
    BUDGET_ALLOWANCE = 25000, /* the usual allowance: about a thousand times the cost of reading a clock */
    BUDGET_BLOCK_WORK = 50,   /* the work of freeing or examining one allocation */
};

struct budget;

/* Returns the next allowance, or 0 to end the budget, after which it is not called again. It runs in the middle of the
 * loop, so it must not touch the data that the loop uses. */
typedef int64_t budget_renewal(struct budget *budget);

/* Fields are private. */
struct budget {
    int64_t left;    /* what remains of the allowance; negative after a larger piece of work */
    int64_t granted; /* `left` plus all work spent */
    budget_renewal *renew;
};

/* A budget that begins with `allowance` and then calls `renew` for each further one. */
static inline struct budget budget_renewable(int64_t allowance, budget_renewal *renew) {
    return (struct budget){.left = allowance, .granted = allowance, .renew = renew};
}

/* A budget that ends after `work`. The macros give a pointer that is valid until the end of the enclosing block. */
static inline struct budget budget_fixed(int64_t work) {
    return (struct budget){.left = work, .granted = work};
}
#define BUDGET_FIXED(work) ((struct budget[]){budget_fixed(work)})
#define BUDGET_UNLIMITED   BUDGET_FIXED(INT64_MAX)

bool budget__renew(struct budget *budget);

/* Records work, which is not negative, at a place where the caller cannot stop. Never calls the owner. */
static inline void budget_charge(struct budget *budget, int64_t work) {
    budget->left -= work;
}

/* True if the caller may go on. Asks the owner if the allowance is used up. Once false, it stays false. */
static inline bool budget_has_left(struct budget *budget) {
    return LIKELY(budget->left > 0) || budget__renew(budget);
}

/* budget_charge, and then budget_has_left. For a piece of work whose cost is unknown, spend BUDGET_ALLOWANCE: the
 * owner is then asked after each piece. */
static inline bool budget_spend(struct budget *budget, int64_t work) {
    budget_charge(budget, work);
    return budget_has_left(budget);
}

/* True if the budget has ended. Never calls the owner, so a caller can learn why a function has returned early. */
static inline bool budget_has_ended(const struct budget *budget) {
    return budget->left <= 0 && budget->renew == NULL;
}

/* The work that may be spent before the owner is asked; 0 or less if there is none. */
static inline int64_t budget_allowance(const struct budget *budget) {
    return budget->left;
}

/* A fixed budget for a part of the work: at most `work_max`, and no more than `budget` allows without asking its
 * owner. Afterwards, charge `budget` with what the part has spent. */
static inline struct budget budget_part(const struct budget *budget, int64_t work_max) {
    return budget_fixed(MIN_OF(budget->left, work_max));
}

/* All work recorded so far, including any beyond the end. */
static inline int64_t budget_spent(const struct budget *budget) {
    return budget->granted - budget->left;
}
