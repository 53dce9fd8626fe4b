/* tracking.h: invalidation messages for client-side caching (CLIENT TRACKING).
 *
 * By default a key's owner records its readers (tracking_table.h) and invalidates them once, when the key changes. A
 * BCAST client receives all changed keys that match its prefixes, batched per event loop iteration. FLUSHALL, FLUSHDB
 * and SWAPDB send a null invalidation to every tracking client.
 *
 * An invalidation is sent before any reply that reveals the change (receipt.h), and also follows the reply of each read
 * that it outdates (tracking_send.c). With REDIRECT it takes one more hop:
 *
 *   key owner -> the client's shard -> the shard of the redirect target
 *
 * The caller holds the shard's baton. */
#pragma once

#include "core/base/buf.h"
#include "core/base/link.h"
#include "core/base/shard_set.h"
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
    /* A read that the client may cache is outstanding while the position before `reads_until` is. For each key of those
     * reads, the bit that its hash selects is set. */
    uint64_t reads_until, read_bits;
    struct tracking_late *late; /* redirected invalidations that wait for those reads; NULL: none */
    uint16_t redirect_shard;    /* the shard of that client */
    uint8_t mode;               /* a mask of enum tracking_flag */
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

enum { TRACKING_PREFIX_WORDS = 64 };

/* A Bloom filter of the prefixes of BCAST clients, each cut at 63 bytes. Zero-initialize it. */
struct tracking_prefixes {
    uint64_t lengths; /* bit n: some prefix has n bytes */
    uint64_t words[TRACKING_PREFIX_WORDS];
};

struct tracking {
    struct tracking_table table;        /* this shard's keys and their readers */
    struct hashtable changed;           /* keys to broadcast at the end of the iteration */
    struct link dropped;                /* flushed tables waiting for lazy free */
    struct task free_task;              /* frees the tables in `dropped` */
    struct buf held;                    /* reads and changes by a script that may be rolled back */
    bool is_broadcasting;               /* some shard may have BCAST clients */
    struct tracking_prefixes prefixes;  /* all that have been used while is_broadcasting was set */
    struct shard_set redirect_shards;   /* where local clients have redirected to, since there were none */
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
    atomic_bool has_clients;           /* some client has turned tracking on since the start */
    atomic_bool has_redirects;         /* some client has used REDIRECT since the start */
    struct ck_spinlock_fas evict_lock; /* held by the one shard that is enforcing tracking-table-max-keys */
};

void tracking_init(struct tracking *tracking);
void tracking_deinit(struct tracking *tracking);

/* True if the command reads keys directly, not through nested commands. */
static inline bool tracking_is_read(const struct command *command) {
    return (command->flags & CMD_READONLY) && command->keyspec_count != 0 &&
           command->group != GROUP_SCRIPTING;
}

/* Call before a command of the connection is routed, or runs in its EXEC. */
void tracking_begin_command(struct conn *conn, const struct command *command);

/* Call before the request is routed, in place of tracking_begin_command. Returns REQUEST_TRACK if the keys that it
 * reads must be tracked, else 0. Consumes CLIENT CACHING, unless the command is EXEC. */
uint8_t tracking_flag(struct conn *conn, const struct request *request);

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

/* False if a change of this key would cause no invalidation. */
bool tracking_has_key(const struct tracking *tracking, struct bytes key, uint64_t hash);

/* Sends invalidations for a created, modified or deleted key. */
void tracking_note_changed(struct shard *shard, int db, struct bytes key, uint64_t hash, bool is_implicit);

/* Starts reporting the changes of this shard's keys with the prefix to BCAST clients. */
void tracking_begin_broadcast(struct shard *shard, struct bytes prefix);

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

/* Turns tracking on for the connection, or replaces its options. */
void tracking_start(struct conn *conn, struct tracking_client options);

/* Turns tracking off for the connection. */
void tracking_stop(struct conn *conn);

/* ---- sending (tracking_send.c) ---- */

struct tracking_invalidation {
    struct bytes keys; /* a RESP array; empty: all keys */
    uint64_t key_bits; /* tracking_key_bit of each key; all bits if that is not known */
    bool is_own;       /* the client's own command has caused it, so it follows that command's reply */
};

static inline uint64_t tracking_key_bit(uint64_t hash) {
    return UINT64_C(1) << hash % 64;
}

/* Sends an invalidation to a local tracking client or its redirect target. The caller signs any receipt for it. */
void tracking_send(struct shard *shard, struct conn *conn, struct tracking_invalidation invalidation);

/* Records that the tracking client may cache the reply of this request, which is about to be routed. */
void tracking_note_read(struct conn *conn, const struct request *request);

/* ---- broadcasts (tracking_broadcast.c) ---- */

void tracking_add_prefix(struct tracking_prefixes *prefixes, struct bytes prefix);

/* False if the key begins with none of the prefixes. */
bool tracking_may_match(const struct tracking_prefixes *prefixes, struct bytes key);

/* Sends a changed key to all shards with BCAST clients, if it may match a prefix. Returns false if there are no such
 * clients. For `is_implicit`, see engine_ops.on_changed. */
bool tracking_broadcast(struct shard *shard, int db, struct bytes key, uint64_t hash, bool is_implicit);

/* Sends the collected BCAST invalidations. Called in each event loop iteration, and before permissions change. */
void tracking_flush(struct shard *shard);
