/* plan.c: the rules of plan.h; the first that applies decides.
 *
 * An EXEC that may follow a link to another shard (linked_keys.h) may be retried. So it runs like a script with
 * undeclared keys: it has an undo log, and borrows the keys that it lacks. */
#include "shards/frontend/route/plan.h"

/* True if the request may cause both Pub/Sub messages and keyspace events. Only a transaction that runs in one place
 * keeps their order. */
static bool mixes_messages_and_events(const struct plan_needs *n) {
    return n->emits_events && !shard_set_is_empty(&n->subscribers);
}

/* True if splitting the request could change the order of its events. */
static bool would_reorder_events(const struct plan_needs *n) {
    return mixes_messages_and_events(n) || n->orders_events;
}

static enum plan_method choose_method(const struct plan_needs *n) {
    if (n->has_all_keys)
        return PLAN_ONE_SHARD;
    bool fits_owner = !n->has_other_owners && (!n->conn || n->owner == n->coordinator);
    if (n->all_shards || (n->may_retry && n->is_irreversible))
        return PLAN_GLOBAL;
    if (n->lends && !n->keeps_keys && !n->uses_owners)
        return PLAN_LEND;
    bool cannot_lend = n->watches || (n->conn && n->keeps_keys); /* lending would end the watches */
    if (n->borrows || n->lends || (n->may_retry && cannot_lend && !fits_owner))
        return PLAN_BORROW;
    if (fits_owner && shard_set_count(&n->subscribers) == shard_set_has(&n->subscribers, n->owner))
        return PLAN_ONE_SHARD;
    if (n->keeps_keys)
        return fits_owner && !n->uses_owners ? PLAN_PUBLISHING : PLAN_GLOBAL;
    if (n->split != PLAN_ONE_SHARD && !n->watches && !n->conn && !n->may_retry && !would_reorder_events(n))
        return n->split;
    if (n->uses_owners)
        return PLAN_GLOBAL;
    return fits_owner ? PLAN_PUBLISHING : PLAN_LEND;
}

struct plan plan_choose(const struct plan_needs *n) {
    enum plan_method method = choose_method(n);
    /* The keyspace event of a later command does not wait for the subscribers' lock, and could overtake the request's
     * messages. */
    bool may_be_overtaken =
        (method == PLAN_PUBLISHING || method == PLAN_LEND) && mixes_messages_and_events(n);
    bool may_fail = n->may_retry && method != PLAN_GLOBAL;
    return (struct plan){method, n->conn || n->may_link || may_be_overtaken || may_fail};
}
