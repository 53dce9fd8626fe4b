/* plan.h: the ways in which a request can run, and the choice of the cheapest.
 *
 * The choice is a pure function of what the request needs, and the same for a multi-key command, a script and EXEC.
 * route_plan.c finds the needs. A failed attempt (txn_retry.h) adds what it lacked, and plans again. Any thread.
 *
 * Each way ends in call_run (call.h), in a run (run.h) that says where the keys are. Local keys may be locked, and the
 * request then waits (lock_wait.h). Three more things call a handler, and need no plan of their own:
 *
 *   - EXEC and scripts, on the keys of their request (nested_call.h);
 *   - a write that has woken a blocked command (wait_queue.h), perhaps in a serving transaction (txn_serve.h);
 *   - a busy script, for SCRIPT KILL and the like (busy_commands.h).
 *
 * A *stretch*, a part of a pipeline that a wait would divide (route_stretch.h), adds no way either. It is planned like
 * an EXEC, or else is a *solo*: its commands take their usual ways while the other clients wait (solo.h). */
#pragma once

#include "core/base/shard_set.h"

/* In order of increasing cost. In the examples, `a` and `b` have different owners. */
enum plan_method {
    PLAN_ONE_SHARD, /* INCR a. Local keys, on the owner of them all (execute.h). */
    PLAN_FAN_OUT,   /* MGET a b. Local keys, on each owner; the coordinator merges the replies (fanout.h). */
    PLAN_ONE_PHASE, /* An EXEC of INCR a and INCR b. Local keys, each command on its owner (txn_one_phase.h). */
    /* An EXEC of INCR a and PUBLISH. Local keys, with the subscribers of other shards locked (txn_publishing.h). */
    PLAN_PUBLISHING,
    PLAN_LEND, /* RENAME a b. Lent keys, on the coordinator, with any subscribers locked (txn_lend.h). */
    /* SORT a BY weight_*, once an attempt has missed a key. Borrowed keys, on the coordinator (txn_borrow.h). */
    PLAN_BORROW,
    PLAN_GLOBAL, /* An EXEC with DBSIZE. All keys, on the coordinator, with all shards stopped (txn_global.h). */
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
