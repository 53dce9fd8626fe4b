/* plan.h: chooses the cheapest way to run a request that may need several shards.
 *
 * The choice is a pure function of what the request needs, and the same for a multi-key command, a script and EXEC.
 * route_plan.c finds the needs. For example, if `a` and `b` have different owners:
 *
 *   MULTI; INCR a; INCR a; EXEC       PLAN_ONE_SHARD
 *   MGET a b                          PLAN_FAN_OUT
 *   MULTI; INCR a; INCR b; EXEC       PLAN_ONE_PHASE
 *   RENAME a b                        PLAN_LEND
 *   SORT a BY weight_*                PLAN_BORROW, once an attempt has missed a key
 *   MULTI; INCR a; DBSIZE; EXEC       PLAN_GLOBAL
 *
 * A failed attempt (txn_retry.h) adds what it lacked to the needs and plans again. Any thread. */
#pragma once

#include "core/base/shard_set.h"

/* Where a request runs, in order of increasing cost. */
enum plan_method {
    PLAN_ONE_SHARD, /* on the owner of all its keys */
    PLAN_FAN_OUT,   /* on each owner, for its keys (fanout.h) */
    PLAN_ONE_PHASE, /* each command of EXEC on its own shard (txn_one_phase.h) */
    PLAN_PUBLISHING, /* on the owner of all its keys, with other shards' subscribers locked (txn_publishing.h) */
    PLAN_LEND,       /* on the coordinator, with lent keys and any subscribers locked (txn_lend.h) */
    PLAN_BORROW,     /* on the coordinator, which borrows each key when it is needed (txn_borrow.h) */
    PLAN_GLOBAL,     /* with all shards stopped (txn_global.h) */
};

struct plan_needs {
    unsigned shard_count;
    unsigned coordinator;
    unsigned owner;               /* the owner of the first key; the coordinator if there is no key */
    struct shard_set subscribers; /* shards with subscribers that the request publishes to */
    /* How the request can run without bringing its keys together: PLAN_FAN_OUT or PLAN_ONE_PHASE.
     * PLAN_ONE_SHARD means that it cannot be split. */
    enum plan_method split;
    bool has_other_owners; /* some key does not belong to `owner` */
    bool all_shards;       /* the request has a server-wide command, or is known to need one */
    bool conn;             /* the request uses its connection, or changes how later commands are admitted */
    bool is_irreversible;  /* the request changes something that a rollback does not restore */
    bool watches;          /* the request depends on WATCH */
    bool has_all_keys;     /* engine_has_all_keys: no request waits for a key, so all run in their order */
    bool may_retry;     /* the request has a script, patterns or linked keys, and may turn out to need more */
    bool borrows;       /* with may_retry: the request is known to need more */
    bool lends;         /* with may_retry: a failed attempt has found all the keys */
    bool keeps_keys;    /* keys may not leave their owner, which checks and counts their slot */
    bool uses_owners;   /* the request may use other keys of its keys' owners, so none may be lent */
    bool may_link;      /* the request may link keys, which changes how later commands are routed */
    bool emits_events;  /* someone subscribes to keyspace events */
    bool orders_events; /* the request's events must come from one shard (event_order.h) */
};

struct plan {
    enum plan_method method;
    bool sets_wait_position; /* later commands of the connection must wait for the reply */
};

struct plan plan_choose(const struct plan_needs *needs);
