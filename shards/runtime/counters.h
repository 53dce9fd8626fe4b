/* counters.h: a shard's event counters, as INFO reports them. The holder of the baton increments them. */
#pragma once

#include <stdint.h>

/* The kind of request that needed a global transaction (txn_global.h). */
enum global_stop_cause {
    GLOBAL_STOP_SCRIPT,
    GLOBAL_STOP_MULTI,
    GLOBAL_STOP_SORT,
    GLOBAL_STOP_INDIRECT, /* a command that finds its keys itself, or follows linked keys */
    GLOBAL_STOP_ADMIN,
    GLOBAL_STOP_CAUSES,
};

struct global_stop_stats {
    uint64_t count;
    uint64_t ticks; /* time (cycles.h) from requesting the shard locks until the shards are resumed */
};

struct shard_counters {
    uint64_t messages;        /* messages taken from the inbox */
    uint64_t batches;         /* batches sent */
    uint64_t hops;            /* commands sent to another shard */
    uint64_t visits;          /* visits to other shards */
    uint64_t wakes;           /* wake-ups of other shards */
    uint64_t coalesced_wakes; /* sleeps for several events (wake_coalescing.h) */
    uint64_t writer_holds;    /* connections that this shard has held back (writer_hold.h) */
    uint64_t cut_turns;       /* turns that ended with input left (turn.h) */
    uint64_t expiry_ns;       /* time spent in active expiry */
    uint64_t expiry_overruns; /* expiry slices that ran out of time */
    uint64_t expiry_keys;     /* keys removed by active expiry */
    uint64_t expiry_fields;   /* hash fields removed by active expiry */
    uint64_t slow_commands;   /* commands that reached slowlog-log-slower-than */
    uint64_t slow_sum_us;
    uint64_t slow_max_us;
    uint64_t over_limit_ms; /* time above maxmemory; on shard 0 only */
    uint64_t defrag_hits;   /* blocks moved by active defragmentation */
    uint64_t defrag_misses;
    uint64_t defrag_key_hits;
    uint64_t defrag_key_misses;
    uint64_t defrag_ns;
    uint64_t iterations;
    uint64_t iteration_ticks; /* cycles.h ticks in the event loop, excluding sleep */
    uint64_t command_ticks;   /* the part of iteration_ticks that was spent in commands */
    uint64_t multicasts;      /* multicasts of batches */
    uint64_t txns;            /* transactions that this shard has started with key locks or shard locks */
    /* Global transactions that stopped all shards, by cause. They also count in `txns`. */
    struct global_stop_stats global_stops[GLOBAL_STOP_CAUSES];
    struct global_stop_stats partial_stops; /* global transactions that stopped only some shards */
    uint64_t partial_stop_shards;           /* the sum of the shards that the partial stops have stopped */
    uint64_t stops;                         /* times that a global transaction has stopped this shard */
    uint64_t rollbacks;                     /* failed attempts of scripts and EXEC */
    uint64_t unconfirmed_replies;           /* errors in place of replies that replicas did not acknowledge */
    uint64_t connections;
    uint64_t rejected_connections;
    uint64_t moved_clients;       /* clients taken over from other shards */
    uint64_t evicted_clients;     /* closed for maxmemory-clients */
    uint64_t output_limit_closes; /* clients closed for client-output-buffer-limit */
    uint64_t query_limit_closes;  /* clients closed for client-query-buffer-limit */
    uint64_t denied_logins;       /* the denied_* counters count ACL denials, by cause */
    uint64_t denied_commands;
    uint64_t denied_keys;
    uint64_t denied_channels;
    uint64_t denied_databases;
    uint64_t denied_certificates;
};
