/* borrow_budget.h: the server's one budget for the memory that suspended borrowers keep (txn_borrow.h).
 *
 * A borrower waits its turn for a *charge* before it begins, as large as its last run or call has needed. It raises
 * that whenever it is about to keep more. If there is no room then, it is rolled back, which frees its memory and its
 * keys, and waits for the larger charge.
 *
 * The budget is a fraction of maxmemory (memory_policy.h). A borrower that needs more than all of it runs alone. The
 * caller holds the baton of the borrower's coordinator. */
#pragma once

#include "core/base/attr.h"

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

struct shard;

/* server->borrow_budget. Fields are private, and publish no other data; any thread. */
struct borrow_budget {
    alignas(CACHE_LINE_BYTES) _Atomic int64_t asked_bytes;
    _Atomic int64_t returned_bytes;
};

/* Zero it to begin. */
struct borrow_charge {
    size_t kept_bytes;     /* the most that the request has kept; borrow_budget_try_cover raises it */
    bool is_refused;       /* that function has returned false */
    int64_t bytes, ticket; /* private */
};

/* Queues an empty charge for a borrower that is expected to keep `kept_bytes`. Returns false if so little needs none.
 * Charges are granted in this order, and nothing announces that. */
bool borrow_budget_ask(const struct shard *shard, struct borrow_charge *charge,
                       size_t kept_bytes) ATTR_MUST_USE;
bool borrow_budget_is_granted(const struct shard *shard, const struct borrow_charge *charge);

/* Raises a granted or empty charge, so that it covers `kept_bytes`. Returns false if there is no room for that now. */
bool borrow_budget_try_cover(const struct shard *shard, struct borrow_charge *charge,
                             size_t kept_bytes) ATTR_MUST_USE;

/* Ends a granted or empty charge. */
void borrow_budget_release(const struct shard *shard, const struct borrow_charge *charge);
