/* plan.c: the rules of plan.h; the first that applies decides. */
#include "shards/frontend/route/plan.h"

/* True if the request may cause both Pub/Sub messages and keyspace events. Only a transaction that runs in one place
 * keeps their order. */
static bool mixes_messages_and_events(const struct plan_needs *n) {
    return n->emits_events && !shard_set_is_empty(&n->subscribers);
}

static enum plan_method choose_method(const struct plan_needs *n) {
    if (n->shard_count == 1 && !(n->all_shards && n->has_tier))
        return PLAN_ONE_SHARD;
    bool fits_owner = !n->has_other_owners && (!n->conn || n->owner == n->coordinator);
    /* A rollback restores neither the connection's state nor the watches of lent keys. */
    if (n->all_shards || (n->may_retry && (n->conn || (n->watches && !fits_owner))))
        return PLAN_GLOBAL;
    if (fits_owner && shard_set_count(&n->subscribers) == shard_set_has(&n->subscribers, n->owner))
        return PLAN_ONE_SHARD;
    if (n->keeps_keys)
        return fits_owner && !n->uses_owners ? PLAN_PUBLISHING : PLAN_GLOBAL;
    if (n->split != PLAN_ONE_SHARD && !n->watches && !n->conn && !n->may_retry &&
        !mixes_messages_and_events(n))
        return n->split;
    if (n->uses_owners)
        return PLAN_GLOBAL;
    return fits_owner ? PLAN_PUBLISHING : PLAN_LEND;
}

bool plan_stops_all(const struct plan_needs *n) {
    return n->all_shards || n->conn || !n->may_retry;
}

struct plan plan_choose(const struct plan_needs *n) {
    enum plan_method method = choose_method(n);
    /* The keyspace event of a later command does not wait for the subscribers' lock, and could overtake the request's
     * messages. */
    bool may_be_overtaken =
        (method == PLAN_PUBLISHING || method == PLAN_LEND) && mixes_messages_and_events(n);
    bool may_fail = n->may_retry && (method != PLAN_GLOBAL || !plan_stops_all(n));
    return (struct plan){method, n->conn || n->may_link || may_be_overtaken || may_fail};
}
