/* shard_loads.h: how many connections and how much work each shard has, for placing connections.
 *
 * The values are packed, so that comparing 64 shards reads few cache lines. They change only when a connection opens,
 * closes, moves or subscribes, and a few times per second. Any thread; they publish no other data. */
#pragma once

#include "core/base/shard_set.h"

#include <stdatomic.h>

/* Per server; zero-initialize it. */
struct shard_loads {
    alignas(CACHE_LINE_BYTES) atomic_uint conns[SHARDS_MAX]; /* connections, including those in transit */
    atomic_uint conns_sum;                                   /* of `conns`; a move does not change it */
    _Atomic uint64_t placements;       /* connections that have been sent to a shard; see intake_wait.c */
    _Atomic uint64_t subscriptions;    /* counts the changes of subscriptions; likewise */
    _Atomic uint64_t work[SHARDS_MAX]; /* recent work; see balance_policy.c */
    atomic_bool is_stuck[SHARDS_MAX];  /* see watchdog.h; such a shard gets no new connections */
    atomic_uint reserve_conns;  /* the connections of all shards that were accepted beyond maxclients */
    atomic_uint priority_conns; /* those from priority-subnets, including sockets on their way */
    unsigned first_candidate;   /* see accept.c; shard 0 only */
};
