/* shard_conn.h: what a shard and its features keep for each connection.
 *
 * The layer net knows only struct conn. It allocates room for a struct shard_conn around each one
 * (conn_host.extra_bytes), so shard_conn_of costs no pointer and no second allocation.
 *
 * State that every connection or every command needs is inline. State that few connections need is behind an opaque
 * pointer: the feature named in the comment defines it, allocates it on first use and frees it.
 *
 * The rules of net/conn.h apply: only the holder of the connection's baton may use a field, unless its comment says
 * otherwise. The struct moves with the connection to another shard. */
#pragma once

#include "net/conn.h"
#include "shards/runtime/turn.h"

/* Values of shard_conn_route.destination that are no shard. */
enum { ROUTE_TO_SEVERAL = -1, ROUTE_TO_NONE = -2 };

/* What an outstanding command may still do, so that certain later ones must wait for it. */
enum route_hazard {
    ROUTE_EMITS_EVENTS, /* keyspace events; recorded only if there are subscribers */
    ROUTE_LOGS_DENIALS, /* entries of ACL LOG, as a script can add */
    ROUTE_WATCHES,      /* a WATCH, which an unwatch message could overtake */
    ROUTE_MAY_BE_LOST, /* a write that a crash can undo; later ones do not wait, but are chained (outbox.h) */
    ROUTE_HAZARD_COUNT,
};

/* Commands in a connection's input that must run together although one of them waits (route/route_stretch.h). */
struct shard_conn_stretch {
    uint64_t first_offset,
        last_offset;       /* the input offsets after its first and last command; 0: there is none */
    uint32_t unmeasured;   /* for a trial, the commands that it is to measure (turn_unmeasured_bit) */
    bool has_few_commands; /* the pipeline is exempt from being cut (I7 of turn.h) */
    bool is_last_late;     /* the last command has its place only when it has run */
    bool
        needs_only_wait; /* it has one place anyway, once the connection's earlier commands have been answered */
    bool needs_solo;     /* it has failed to run as a transaction */
};

/* What the router remembers of a connection's earlier commands, so that later ones do not overtake them
 * (shards/frontend/route/route.c). Positions are those of conn->order. */
struct shard_conn_route {
    uint64_t iteration;      /* the last event loop iteration in which its commands had to go into batches */
    int destination;         /* the shard that the commands of `iteration` went to */
    uint16_t last_writer;    /* a shard that the last write went to */
    bool looks_ahead;        /* short pipelines are always looked through (route_stretch.h) */
    bool has_retracted;      /* one has been taken back for that */
    bool has_seen_ahead;     /* no command of the current one has to wait for the server */
    uint16_t later_kinds;    /* what was found in its later windows (prefetch.h) */
    uint32_t searched_holds; /* client_pause_count_ended_holds at the last search */
    uint64_t searched_bytes; /* the input offset up to which that has been done */
    struct shard_conn_stretch stretch;
    uint64_t
        killed_offset; /* the input offset after a script that was killed in a stretch's failed transaction */
    /* If this equals conn->wait_position, it is enough that the last command before that position has run. Its reply
     * may still be held until its effects are committed. */
    uint64_t run_wait_position;
    uint64_t until[ROUTE_HAZARD_COUNT]; /* only the commands before this position have the hazard */
};

/* Limits how often a connection changes its shard (shards/frontend/clients/conn_balance.h). */
struct shard_conn_moves {
    int64_t next_ms; /* the connection is not chosen for a move before this time; monotonic */
    unsigned count;  /* how often it has been chosen */
};

/* The large replies on their way to a connection. Any shard adds to it. */
struct shard_conn_undelivered {
    atomic_size_t bytes;
    /* A lower bound of their memory, which leaves out the values that they share with keys. What a reply shares can
     * change on its way, so a delivery takes off its whole size. */
    atomic_size_t charged_bytes;
};

struct shard_conn {
    struct conn conn;

    bool is_queueing;          /* the connection is between MULTI and EXEC (txn/multi.h) */
    bool can_receive_pushes;   /* the connection is subscribed or tracks keys */
    bool is_asking;            /* ASKING applies to the next command or transaction */
    bool is_exempt_from_pause; /* CLIENT PAUSE does not suspend the connection */
    bool is_pinned;            /* another shard has recorded the connection's shard, so it must not move */
    struct shard_conn_moves moves;
    struct shard_conn_route route;

    /* Opaque state. Each pointer is NULL while the connection does not use the feature. */
    struct migrate_job *migrate_job;     /* the MIGRATE in progress (migration/migration.h) */
    struct slot_peer *slot_peer;         /* the options of CLUSTER SYNCSLOTS CONF (migration/migration.h) */
    struct multi *multi;                 /* queued commands and watched keys (txn/multi.h) */
    struct subscriptions *subscriptions; /* channels, patterns and tracking prefixes (pubsub/topics.h) */
    struct tracking_client *tracking;    /* the options of CLIENT TRACKING (pubsub/tracking.h) */
    struct intake_conn *intake;          /* a debt, or a wait for other shards (waiting/intake.h) */
    struct repl_link *repl_link;         /* set by REPLCONF, SYNC and PSYNC (replication/replication.h) */
    struct blocking_conn *blocking;      /* set by blocking commands (blocking/blocking_conn.h) */
    struct solo *solo;                   /* the solo that it has or waits for (route/solo.h) */
    struct reply_taker *reply_taker;     /* takes the next reply from another shard (inflight/reply.h) */
    /* The connection's use of the budget (waiting/cold_budget.h). Any shard may set it, once. */
    _Atomic(struct cold_client *) cold_client;

    struct turn_account turn;

    struct shard_conn_undelivered undelivered;
    size_t last_unsent_bytes; /* conn.stream.unsent_bytes at the last check for an idle client */
    size_t eviction_bytes;    /* the size that was last counted for maxmemory-clients */
    uint64_t reclaim_command; /* the number of the last command that waited for key eviction */

    struct hashtable_node id_node; /* in the shard's index by ID, until conn_close */
    struct link monitor_link;      /* in the shard's list of MONITOR clients */
};

/* The value of conn_host.extra_bytes in every host of a shard. */
enum { SHARD_CONN_EXTRA_BYTES = sizeof(struct shard_conn) - sizeof(struct conn) };

/* The shard's state for a connection of one of its hosts. As with strchr, the result is not const. */
static inline struct shard_conn *shard_conn_of(const struct conn *conn) {
    return CONTAINER_OF(conn, struct shard_conn, conn);
}

/* Completes a connection that conn_open or conn_new has just returned. */
static inline void shard_conn_init(struct conn *conn) {
    shard_conn_of(conn)->route.destination = ROUTE_TO_SEVERAL;
}

/* Takes `bytes`, usually 0, off shard_conn.undelivered. */
static inline void shard_conn_note_delivered(struct conn *conn, size_t bytes) {
    if (LIKELY(bytes == 0))
        return;
    struct shard_conn_undelivered *undelivered = &shard_conn_of(conn)->undelivered;
    atomic_fetch_sub_explicit(&undelivered->bytes, bytes, memory_order_relaxed);
    size_t charged = atomic_load_explicit(&undelivered->charged_bytes, memory_order_relaxed);
    while (!atomic_compare_exchange_weak(&undelivered->charged_bytes, &charged,
                                         charged > bytes ? charged - bytes : 0))
        continue;
}
