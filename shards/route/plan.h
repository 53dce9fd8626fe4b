/* plan.h: chooses the cheapest way to run a request that may need several shards.
 *
 * The choice is a pure function of what the request needs, and the same for a multi-key command, a script and EXEC. A
 * failed attempt (txn_retry.h) adds what it lacked and plans again. Any thread. */
#pragma once

#include "core/base/shard_set.h"

#include <stdbool.h>

/* In order of increasing cost. */
enum plan_method {
    PLAN_ONE_SHARD, /* on the owner of all its keys */
    PLAN_POP,       /* a blocking pop, on the owner of one key (txn_pop.h) */
    PLAN_FAN_OUT,   /* on each owner, for its keys (fanout.h) */
    PLAN_ONE_PHASE, /* each command of EXEC on its own shard (txn_one_phase.h) */
    PLAN_PUBLISHING, /* on the owner of all its keys, with other shards' subscribers locked (txn_publishing.h) */
    PLAN_LEND,       /* on the coordinator, with lent keys and any subscribers locked (txn_lend.h) */
    PLAN_GLOBAL,     /* with its shards, or all, stopped (txn_global.h) */
};

struct plan_needs {
    unsigned shard_count;
    unsigned coordinator;
    unsigned owner;               /* of the first key; the coordinator if there is none */
    struct shard_set subscribers; /* shards that it publishes to */
    /* How its keys can be served without bringing them together: PLAN_POP, PLAN_FAN_OUT or PLAN_ONE_PHASE.
     * PLAN_ONE_SHARD if they cannot. */
    enum plan_method split;
    bool has_other_owners;
    bool all_shards;   /* its keys are not known, or it has a server-wide command */
    bool conn;         /* it uses its connection, or changes how later commands are admitted */
    bool watches;      /* it depends on WATCH */
    bool may_retry;    /* it has a script or linked keys, and may turn out to need more */
    bool keeps_keys;   /* keys may not leave their owner, which checks and counts their slot */
    bool uses_owners;  /* it may use other keys of the shards that own its keys, so none may be lent */
    bool may_link;     /* it may link keys, which changes how later commands are routed */
    bool emits_events; /* someone subscribes to keyspace events */
};

struct plan {
    enum plan_method method;
    bool sets_wait_position; /* later commands of the connection must wait for the reply */
};

struct plan plan_choose(const struct plan_needs *needs);

/* With PLAN_GLOBAL: true if all shards must stop, false if it is an attempt on those that it is known to need. */
bool plan_stops_all(const struct plan_needs *needs);
