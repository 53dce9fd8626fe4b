/* borrow_hints.h: what a coordinator has learned about the scripts that borrow keys.
 *
 * A hint belongs to a *subject* (escalations.h). Calls whose first key has a hash tag have hints of their own, because
 * one script often serves both kinds of key. A wrong or lost hint costs only time. The caller holds the shard's
 * baton. */
#pragma once

#include "core/base/bytes.h"
#include "core/base/min_max.h"
#include "shards/execute/txn/name_templates.h"
#include "shards/request/inflight/key_list.h"

#include <stdatomic.h>
#include <stdint.h>

struct loan_set;
struct request;
struct shard;

enum {
    BORROW_HINTS = 256,
    /* After this many calls in a row that had no need to borrow, the next one does not. */
    BORROW_HINTS_CREDIT = 32,
};

struct borrow_hint {
    uint64_t id;
    /* Bit i: some call has used declared key i. The last bit stands for all later keys too. */
    uint64_t used_keys;
    size_t kept_bytes; /* the most that the last call has kept while it waited (borrow_budget.h) */
    struct name_templates templates;         /* of its undeclared keys */
    unsigned learned_calls, predicted_calls; /* may wrap around */
    unsigned credit;                         /* calls borrow while it is not 0 */
};

/* Initially all zero. */
struct borrow_hints {
    struct borrow_hint *items;
};

/* One for the server, which any shard may use. Initially all zero. */
struct borrow_recalls {
    _Atomic int64_t quiet_until_ms; /* see borrow_hints_may_attempt; monotonic */
};

/* The keys that the call of a script is expected to use. */
struct expected_keys {
    struct key_list list; /* the declared keys that earlier calls have used, and then the predicted ones */
    struct buf predicted; /* packed; empty if no name is predicted */
};

void borrow_hints_deinit(struct borrow_hints *hints);

/* Identifies the hint for a call. `first_key` is empty if it declares no key. */
uint64_t borrow_hints_id(uint64_t subject, struct bytes first_key);

/* The hint, or NULL. Valid until the next borrow_hints_get. */
struct borrow_hint *borrow_hints_find(const struct borrow_hints *hints, uint64_t id);

/* Like borrow_hints_find, but adds a missing hint, without credit. That may displace another. */
struct borrow_hint *borrow_hints_get(struct borrow_hints *hints, uint64_t id);

/* Fills `keys_out` for the call of a script with `key_count` declared keys. Borrows the request's arguments until
 * borrow_hints_free_expected. */
void borrow_hints_expect(const struct shard *shard, const struct borrow_hint *hint,
                         const struct request *request, unsigned key_count, struct expected_keys *keys_out);
void borrow_hints_free_expected(struct expected_keys *keys);

/* Updates the templates from the loans of a script that has succeeded. Returns true if each key that it has used was
 * declared (loan.is_declared) or predicted. */
bool borrow_hints_learn_names(struct borrow_hint *hint, const struct request *request, unsigned key_count,
                              struct loan_set *loans);

/* For a hint without credit: true if the next call may run as an attempt on its expected keys, and false if it should
 * borrow them. Such an attempt recalls loans, so there is none soon after borrow_hints_note_recall. And only a borrower
 * notices a predicted key that the script no longer uses, so a few calls always borrow. */
bool borrow_hints_may_attempt(const struct shard *shard, struct borrow_hint *hint);

/* Records that a borrower with this hint, which may be NULL, has failed because of a recall. */
void borrow_hints_note_recall(const struct shard *shard, const struct borrow_hint *hint);

/* The bit of used_keys for a declared key. */
static inline uint64_t borrow_hints_bit(unsigned index) {
    return UINT64_C(1) << MIN_OF(index, 63);
}
