/* tracking.h: client-side caching: clients are told when keys change that they may have in a cache of their own.
 *
 * By default the owner of a key remembers who has read it (tracking_table.h), and tells them once, when the key has
 * changed. A client that wants *broadcasts* is told of all changed keys that begin with one of its prefixes; these are
 * collected and sent at the end of a turn. After FLUSHALL or FLUSHDB every such client hears that it knows nothing
 * any more.
 *
 * What a client is told leaves behind the replies of everything it has asked for before, so that it never has an old
 * value after it was told that there is a new one. With REDIRECT the texts go to another connection.
 *
 *     owner of the key --change--> shard of the client --mail--> shard of the connection that it redirects to
 *
 * Owner: whoever acts as the shard. */
#pragma once

#include "core/base/link.h"
#include "shards/pubsub/tracking_table.h"
#include "shards/runtime/request.h"

#include <stdatomic.h>

struct shard;
struct conn;

struct tracking {
    struct tracking_table table;            /* our keys, and who has read them */
    struct hashtable changed;               /* keys to be broadcast to our clients at the end of the turn */
    uint64_t changed_by;                    /* the client whose transaction brings keys home now; else 0 */
    struct link dropped;                    /* what FLUSHALL has left of `known`, until it is freed */
    bool is_broadcasting;                   /* somebody may want to hear of all our changes */
    uint64_t flushed_at;                    /* number of the command that has emptied databases last */
    uint32_t clients;                       /* our connections with tracking on */
    bool is_observing;                      /* see shard_observe_changes */
    atomic_uint_fast64_t published_tracked; /* see tracking.c */
};

/* Per server; any thread. */
struct tracking_shared {
    atomic_bool is_forgetting; /* a shard counts the keys that clients are told of (tracking.c) */
};

void tracking_init(struct tracking *tracking);
void tracking_deinit(struct tracking *tracking);

/* Does the command read keys, itself? */
static inline bool tracking_is_read(const struct command *command) {
    return (command->flags & CMD_READONLY) && command->keyspec_count != 0 &&
           command->group != GROUP_SCRIPTING;
}

/* REQUEST_TRACK if the connection wants to hear of the keys that this command, its next, reads; else 0. */
uint8_t tracking_flag(struct conn *conn, const struct command *command);

/* CLIENT TRACKING or CACHING has run in a transaction: the same for what follows in it. */
uint8_t tracking_flag_in_exec(struct conn *conn);

/* A REQUEST_TRACK command has run here: notes the keys of ours that it has read; or one of them. */
void tracking_note_read(struct shard *shard, const struct request *request);
void tracking_note_key(struct shard *shard, uint64_t reader, struct bytes key, uint64_t hash);

/* The client of a request, as tracking_table.h names it. */
uint64_t tracking_reader(const struct request *request);

/* Must the shard hear of changes of its keys for our sake? */
static inline bool tracking_is_on(const struct tracking *tracking) {
    return tracking->table.keys.count != 0 || tracking->is_broadcasting;
}

/* A key of ours was changed, made or removed: tells who knows it. */
void tracking_note_changed(struct shard *shard, struct bytes key, uint64_t hash);

/* Changes of this shard's keys are to be told from now on, to those who want broadcasts. */
void tracking_begin_broadcast(struct shard *shard);

/* Databases were emptied: engine_ops.on_db_replaced. */
void tracking_note_flush(struct shard *shard);

/* Forgets keys that are more than tracking-table-max-keys allows, and tells those who knew them. */
void tracking_enforce_limit(struct shard *shard);

/* Tells the client; `keys` is an array in the protocol, or empty for "all keys". */
void tracking_send_invalidation(struct shard *shard, struct conn *conn, struct bytes keys);

/* The connection wants to hear nothing any more. */
void tracking_stop(struct conn *conn);

/* ---- broadcasts (tracking_broadcast.c) ---- */

/* A key of ours has changed: tells all shards whose clients want broadcasts. False: there are none any more. */
bool tracking_broadcast(struct shard *shard, struct bytes key, uint64_t hash, uint64_t writer);

/* Once a turn: sends what has come together. */
void tracking_flush(struct shard *shard);
