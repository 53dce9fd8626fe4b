/* counters.h: a shard's event counters, as INFO reports them. The holder of the baton increments them. */
#pragma once

#include <stdint.h>

struct shard_stats {
    uint64_t messages;        /* taken from the inbox */
    uint64_t batches;         /* sent */
    uint64_t hops;            /* commands sent to another shard */
    uint64_t visits;          /* made to others */
    uint64_t wakes;           /* of others */
    uint64_t coalesced_wakes; /* sleeps for several events (wake_coalescing.h) */
    uint64_t expiry_ns;       /* spent in active expiry */
    uint64_t expiry_overruns; /* slices of it that left work undone */
    uint64_t iterations;
    uint64_t iteration_ticks; /* spent in them, but for sleeping; of shards/runtime/cycles */
    uint64_t command_ticks;   /* of these, in commands */
    uint64_t order_locks;
    uint64_t txns;
    uint64_t global_txns; /* of these, the ones that acted as all shards (txn_global.h) */
    uint64_t connections;
    uint64_t rejected_connections;
    uint64_t evicted_clients;     /* closed for maxmemory-clients */
    uint64_t output_limit_closes; /* clients closed for too much unsent output */
    uint64_t query_limit_closes;  /* and for too much unfinished input */
    uint64_t denied_logins;       /* and, for want of rights, */
    uint64_t denied_commands;
    uint64_t denied_keys;
    uint64_t denied_channels;
};
