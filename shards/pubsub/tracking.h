/* tracking.h: invalidation messages for client-side caching (CLIENT TRACKING).
 *
 * By default a key's owner records its readers (tracking_table.h) and invalidates them once, when the key changes. A
 * BCAST client receives all changed keys that match its prefixes, batched per event loop iteration. FLUSHALL and
 * FLUSHDB send a null invalidation to every tracking client.
 *
 * An invalidation follows the replies to all of the client's earlier commands, so a stale value never arrives after
 * it. With REDIRECT it takes one more hop:
 *
 *   key owner -> the client's shard -> the shard of the redirect target
 *
 * The caller holds the shard's baton. */
#pragma once

#include "core/base/buf.h"
#include "core/base/link.h"
#include "core/base/sync.h"
#include "shards/pubsub/tracking_table.h"
#include "shards/runtime/request.h"
#include "shards/runtime/shard_conn.h"
#include "shards/runtime/task.h"

#include <stdatomic.h>

struct shard;

/* The flags of a connection's tracking mode. */
enum tracking_flag {
    TRACKING_ON = 1 << 0,
    TRACKING_BROADCAST = 1 << 1, /* track prefixes instead of keys read */
    TRACKING_OPTIN = 1 << 2,     /* track only after CLIENT CACHING YES */
    TRACKING_OPTOUT = 1 << 3,    /* do not track after CLIENT CACHING NO */
    TRACKING_NOLOOP = 1 << 4,    /* ignore the client's own writes */
    TRACKING_CACHING = 1 << 5,   /* CLIENT CACHING was the last command */
    TRACKING_BROKEN = 1 << 6,    /* the redirect target has disconnected */
};

/* The options of one connection (shard_conn.tracking). The struct exists exactly while its tracking is on. */
struct tracking_client {
    uint64_t redirect; /* the ID of the client that receives the invalidations; 0: no redirect */
    /* The connection's next reply position when a flush last invalidated all its keys, and when an invalidation that no
     * client had caused last overtook its blocked command. */
    uint64_t flush_position, eviction_position;
    uint16_t redirect_shard; /* the shard of that client */
    uint8_t mode;            /* a mask of enum tracking_flag */
};

/* The connection's mask of enum tracking_flag; 0 while tracking is off. */
static inline uint8_t tracking_mode(const struct conn *conn) {
    const struct tracking_client *client = shard_conn_of(conn)->tracking;
    return client != NULL ? client->mode : 0;
}

/* The ID of the connection's redirect target; 0 without a redirect, or while tracking is off. */
static inline uint64_t tracking_redirect_id(const struct conn *conn) {
    const struct tracking_client *client = shard_conn_of(conn)->tracking;
    return client != NULL ? client->redirect : 0;
}

struct tracking {
    struct tracking_table table;        /* this shard's keys and their readers */
    struct hashtable changed;           /* keys to broadcast at the end of the iteration */
    struct link dropped;                /* flushed tables waiting for lazy free */
    struct task free_task;              /* frees the tables in `dropped` */
    struct buf held;                    /* reads and changes by a script that may be rolled back */
    bool is_broadcasting;               /* some shard may have BCAST clients */
    uint64_t flushed_at;                /* identifies the last flush, so that it is announced only once */
    uint32_t clients;                   /* local connections with tracking on */
    bool is_observing;                  /* see shard_observe_changes */
    uint64_t summed_keys, summed_bytes; /* the part of `table` that the totals of tracking_shared include */
    atomic_uint_fast64_t published_tracked; /* number of keys in `table`; any thread may read */
};

/* Per server; any thread. */
struct tracking_shared {
    /* The size of all tables. A shard adds its changes in batches, so that a read rarely writes here. */
    atomic_uint_fast64_t total_keys, total_bytes;
    struct ck_spinlock_fas evict_lock; /* held by the one shard that is enforcing tracking-table-max-keys */
};

void tracking_init(struct tracking *tracking);
void tracking_deinit(struct tracking *tracking);

/* True if the command reads keys directly, not through nested commands. */
static inline bool tracking_is_read(const struct command *command) {
    return (command->flags & CMD_READONLY) && command->keyspec_count != 0 &&
           command->group != GROUP_SCRIPTING;
}

/* Returns REQUEST_TRACK if the keys read by this command must be tracked, else 0. Consumes CLIENT CACHING,
 * unless the command is EXEC. */
uint8_t tracking_flag(struct conn *conn, const struct command *command);

/* Like tracking_flag, for the rest of a transaction after CLIENT TRACKING or CLIENT CACHING has run in it. */
uint8_t tracking_flag_in_exec(const struct conn *conn);

/* Ends the effect of CLIENT CACHING, which lasts for one command, or to the end of a transaction. */
void tracking_end_caching(struct conn *conn);

/* Records that `reader` has read a key of this shard. */
void tracking_note_key(struct shard *shard, uint64_t reader, struct bytes key, uint64_t hash);

/* Ends an attempt of a script that could be rolled back (undo_log.h). Up to 1 MiB of the attempt's reads and changes
 * have been set aside. They are applied if `is_kept`, and otherwise discarded. */
void tracking_end_attempt(struct shard *shard, bool is_kept);

/* Returns the reader ID (tracking_table.h) of the request's client. */
uint64_t tracking_reader(const struct request *request);

/* True if tracking needs to observe this shard's key changes. */
static inline bool tracking_is_on(const struct tracking *tracking) {
    return tracking->held.len != 0 || tracking->table.keys.count != 0 || tracking->is_broadcasting;
}

/* Sends invalidations for a created, modified or deleted key. */
void tracking_note_changed(struct shard *shard, int db, struct bytes key, uint64_t hash, bool is_implicit);

/* Starts reporting this shard's key changes to BCAST clients. */
void tracking_begin_broadcast(struct shard *shard);

/* engine_ops.on_db_replaced: forgets all tracked keys, and sends a null invalidation to the shard's tracking
 * clients. A flush of this shard only (port_request.h) keeps the tracked keys, because their readers on other shards
 * get no null invalidation. */
void tracking_note_flush(struct shard *shard, bool is_shard_only);

/* True if a flushed table has not been freed yet. */
static inline bool tracking_has_garbage(const struct tracking *tracking) {
    return !link_is_empty(&tracking->dropped);
}

/* Frees flushed tables until the budget ends. */
void tracking_free_step(struct tracking *tracking, struct budget *budget);

/* This blocked request has been served, by another shard if `is_remote`, and its client is no longer blocked. If an
 * invalidation may have overtaken the reply, sends another one, which follows the reply. */
void tracking_note_served(struct shard *shard, const struct request *request, bool is_remote);

/* Evicts and invalidates tracked keys in excess of tracking-table-max-keys, or of the table's share of maxmemory. */
void tracking_enforce_limit(struct shard *shard);

/* True if tracking_enforce_limit may have keys to evict. */
bool tracking_is_over_limit(const struct shard *shard);

/* Applies a new configuration. If the table exceeds its share of a lowered maxmemory, all keys are invalidated. */
void tracking_configure(struct shard *shard);

/* Sends an invalidation to a local client or its redirect target. `keys` is a RESP array, or empty for all keys. */
void tracking_send_invalidation(struct shard *shard, struct conn *conn, struct bytes keys);

/* Turns tracking on for the connection, or replaces its options. */
void tracking_start(struct conn *conn, struct tracking_client options);

/* Turns tracking off for the connection. */
void tracking_stop(struct conn *conn);

/* ---- broadcasts (tracking_broadcast.c) ---- */

/* Sends a changed key to all shards with BCAST clients. Returns false if there are none. */
bool tracking_broadcast(struct shard *shard, int db, struct bytes key, uint64_t hash, uint64_t writer);

/* Sends the collected BCAST invalidations. Called in each event loop iteration, and before permissions change. */
void tracking_flush(struct shard *shard);
