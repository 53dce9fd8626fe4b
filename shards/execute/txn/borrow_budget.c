/* borrow_budget.c: a semaphore of bytes with tickets.
 *
 * asked_bytes less returned_bytes is the sum of all charges, granted or waiting. The *ticket* of a waiting charge is
 * asked_bytes before it was added. It is granted once enough of what lies before the ticket has been returned.
 *
 *   I1  The granted charges fit into the budget. A raise counts the waiting ones too, so it never overtakes them.
 *   I2  A borrower that waits for its charge has no key, and one that has keys never waits for a charge. So there is no
 *       deadlock.
 *   I3  A charge is twice what its borrower keeps, since Lua lets its heap double between two collections. Each refusal
 *       therefore at least doubles it, up to the whole budget, and that is never refused. */
#include "shards/execute/txn/borrow_budget.h"

#include "core/base/min_max.h"
#include "core/config/memory_policy.h"
#include "core/config/sections/memory.h"
#include "core/config/sections/scripts.h"
#include "shards/runtime/server.h"
#include "shards/runtime/yield.h"

enum {
    BORROW_BUDGET_BYTES_MAX = 64 << 20,
    /* Of a script-memory-limit that has been set. Suspended scripts share their interpreter with the running one. */
    BORROW_BUDGET_LUA_DIVISOR = 4,
    BORROW_UNCHARGED_BYTES = 16 << 10, /* so most borrowers write no shared cache line */
};

static int64_t borrow_budget_bytes(const struct shard *shard) {
    uint64_t maxmemory = config_memory(shard->engine.config)->maxmemory;
    uint64_t lua_bytes = config_scripts(shard->engine.config)->script_memory_limit;
    uint64_t bytes = BORROW_BUDGET_BYTES_MAX;
    if (maxmemory != 0)
        bytes = CLAMP(maxmemory / MEMORY_SUSPENDED_DIVISOR, (uint64_t)MEMORY_SUSPENDED_BYTES_MIN, bytes);
    if (lua_bytes != 0)
        bytes = CLAMP(lua_bytes / BORROW_BUDGET_LUA_DIVISOR, (uint64_t)BORROW_UNCHARGED_BYTES, bytes);
    return (int64_t)bytes;
}

static int64_t borrow_charge_bytes(const struct shard *shard, size_t kept_bytes) {
    return MIN_OF(2 * (int64_t)kept_bytes, borrow_budget_bytes(shard)); /* I3 */
}

bool borrow_budget_ask(const struct shard *shard, struct borrow_charge *charge, size_t kept_bytes) {
    dcheck(charge->bytes == 0);
    if (LIKELY(kept_bytes <= BORROW_UNCHARGED_BYTES))
        return false;
    charge->bytes = borrow_charge_bytes(shard, kept_bytes);
    charge->ticket = atomic_fetch_add(&shard->server->borrow_budget->asked_bytes, charge->bytes);
    return true;
}

/* The budget may have been lowered below the charge. */
bool borrow_budget_is_granted(const struct shard *shard, const struct borrow_charge *charge) {
    int64_t before = charge->ticket - atomic_load(&shard->server->borrow_budget->returned_bytes);
    return before <= 0 || before + charge->bytes <= borrow_budget_bytes(shard);
}

bool borrow_budget_try_cover(const struct shard *shard, struct borrow_charge *charge, size_t kept_bytes) {
    if (YIELD_RANDOM(0) % 64 == 1) /* simulations have no large data */
        kept_bytes += (size_t)borrow_budget_bytes(shard) / 4;
    charge->kept_bytes = MAX_OF(kept_bytes, charge->kept_bytes);
    if (LIKELY((int64_t)kept_bytes <= MAX_OF(charge->bytes, BORROW_UNCHARGED_BYTES)))
        return true;
    struct borrow_budget *budget = shard->server->borrow_budget;
    int64_t added = borrow_charge_bytes(shard, kept_bytes) - charge->bytes;
    if (added <= 0) /* it has the whole budget */
        return true;
    int64_t asked = atomic_load(&budget->asked_bytes);
    do {
        charge->is_refused =
            asked + added - atomic_load(&budget->returned_bytes) > borrow_budget_bytes(shard); /* I1 */
        if (charge->is_refused)
            return false;
        YIELD_POINT();
    } while (!atomic_compare_exchange_strong(&budget->asked_bytes, &asked, asked + added));
    charge->bytes += added;
    return true;
}

void borrow_budget_release(const struct shard *shard, const struct borrow_charge *charge) {
    if (UNLIKELY(charge->bytes != 0))
        atomic_fetch_add(&shard->server->borrow_budget->returned_bytes, charge->bytes);
}
