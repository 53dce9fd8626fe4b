/* memory_limits.h: all memory limits of a shard, and how they work together.
 *
 *   limit           counts                                 evicts, compresses, spills  refuses
 *   db-maxmemory    the RAM of one *limited* database      that database's keys        writes to that database
 *   maxmemory       all memory of the server               the other databases' keys   writes to the other databases
 *
 * eviction.h enforces each limit in the same way. Two rules connect them:
 *
 *   - The other databases may use what a limited one leaves free only if they can give it back, which takes an allkeys
 *     policy. Under any other maxmemory-policy, that memory is *reserved*: it counts towards maxmemory.
 *   - maxmemory refuses the writes to a limited database only in an *overrun*: apart from the replication backlog and
 *     what databases have above their limits, the server is beyond that of memory_policy.h, and has nothing to evict.
 *
 * The caller holds the shard's baton. */
#pragma once

#include "core/config/sections/config_struct.h"
#include "shards/runtime/shard.h"
#include "shards/storage/memory/eviction.h"

/* shard->limits. Fields are private. */
struct memory_limits {
    bool is_any_set, is_configured;
    int db_end;                             /* of `by_db`; 0 until a database has a limit */
    struct eviction **by_db;                /* shard->eviction for a database without a limit */
    struct DYNARRAY(struct eviction *) all; /* shard->eviction, and then those of the limited databases */
    uint64_t pending_dbs; /* keyspace_db_bit of the limited databases that memory_limits_run must look at */
    uint64_t sum_bytes;   /* of the limits of the databases */
    uint64_t spare_bytes; /* what the container has for a ceiling, as of the last change of maxmemory */
    int64_t due_ms;       /* when the limited databases need a tick */
};

/* server->limits. A database's entry is set when it first gets a limit, and stays until the server ends. Any thread. */
struct memory_limits_shared {
    _Atomic(struct eviction_shared *) by_db[CONFIG_DB_LIMIT_END];
    _Atomic uint64_t
        ceiling_bytes; /* for memory_limits_resident_bytes, as of any shard's last tick; 0: none */
    _Atomic uint64_t backlog_bytes; /* as of the last memory_limits_count_backlog */
    /* For maxmemory, and then each database: see memory_limits_note_fullness; 0: not full. Only a hint. */
    _Atomic uint64_t lowest_bytes[1 + CONFIG_DB_LIMIT_END];
};

/* Loops over the shard's limits. The first is always maxmemory, even if that is 0. */
#define MEMORY_LIMITS_FOR_EACH(name, shard)                                                                  \
    for (struct eviction **name##_at = (shard)->limits->all.items, *name;                                    \
         name##_at != (shard)->limits->all.items + (shard)->limits->all.count && (name = *name##_at);        \
         name##_at++)

void memory_limits_init(struct shard *shard);
void memory_limits_deinit(struct shard *shard);
void memory_limits_deinit_server(struct server *server);

/* Applies the shard's new configuration. */
void memory_limits_configure(struct shard *shard);

/* Call on one shard, once all have applied the new configuration. Only then is more memory reserved. */
void memory_limits_reserve(struct shard *shard);

/* Calls eviction_tick for each limit. The second function says when that is next due (features.def). */
void memory_limits_tick(struct shard *shard);
int64_t memory_limits_due_ms(struct shard *shard);

/* Continues the reclaim runs, and enforces the limits of the databases that have changed. Once per iteration. */
void memory_limits_run(struct shard *shard);

/* Calls eviction_catch_up for maxmemory, and for the databases that have changed. Call beside a command that can add
 * far more than its arguments, perhaps to another database: admission cannot pace those. */
void memory_limits_catch_up(struct shard *shard);

/* Calls eviction_publish_change for maxmemory, and for the databases that have changed. Call after a batch, a visit and
 * an event loop iteration. */
void memory_limits_publish_change(struct shard *shard);

/* Sets what the replication backlog takes of maxmemory. On shard 0, at each tick. */
void memory_limits_count_backlog(struct shard *shard, uint64_t bytes);

/* Calls eviction_publish for each limit. */
void memory_limits_publish(struct shard *shard);

/* False if neither maxmemory nor any db-maxmemory is set. The functions below then allow everything. */
static inline bool memory_limits_is_any_set(const struct shard *shard) {
    return shard->limits->is_any_set;
}

/* True if some database has a limit of its own. */
static inline bool memory_limits_has_dbs(const struct shard *shard) {
    return shard->limits->all.count > 1;
}

/* True if some limit is set, and applies in the current role. */
bool memory_limits_apply(const struct shard *shard);

/* True if eviction_is_full for some limited database. It loops over them. */
bool memory_limits_has_full_db(struct shard *shard);

/* The size near which the heaps should stay, or 0. That is maxmemory, or the server's size with all limited databases
 * full if that is less. The latter applies only while the rest of the server uses no more than their limits, so that a
 * small limit does not set the pace for a large server. */
uint64_t memory_limits_resident_bytes(const struct shard *shard);

/* Calls `ask` for maxmemory, and for the databases that have changed or have values to move. True if any call is. */
bool memory_limits_ask_pending(struct shard *shard, bool (*ask)(struct eviction *eviction));

/* The fraction of maxmemory that is a limit's own: a database's limit, or what those leave. 0 without maxmemory. */
double memory_limits_fraction(const struct eviction *eviction);

/* The limit that decides on the writes to a database: its own, or else maxmemory. Never NULL. */
static inline struct eviction *memory_limits_of(const struct shard *shard, int db) {
    return UNLIKELY(db < shard->limits->db_end) ? shard->limits->by_db[db] : shard->eviction;
}

/* Like eviction_free_memory for the database's limit, but also false in an overrun. */
bool memory_limits_may_add(struct shard *shard, int db);

/* Keeps the lowest total since the limit was reached or changed. Call it before a request has grown. */
void memory_limits_note_fullness(struct eviction *eviction);

/* False if the limit is full, and beyond its overrun (memory_policy.h). Evicts nothing. */
bool memory_limits_may_grow(struct eviction *eviction);

/* Applies the limits to a command with these flags (enum command_flag), and evicts if it needs memory. Returns the OOM
 * error, or NULL if the command may run. */
const struct reply_err *memory_limits_refusal(struct shard *shard, int db, uint32_t flags);

/* Like memory_limits_refusal, but returns false after appending the error, without CR LF, to `error`. */
bool memory_limits_admit(struct shard *shard, int db, uint32_t flags, struct buf *error);

/* The `raise_bytes` with which the room of one command reaches the limit's ceiling. */
uint64_t memory_limits_raise_to_ceiling(const struct eviction *eviction);

/* Like eviction_room_bytes and eviction_claim for the database's limit. `allocated_bytes` is what the command has taken
 * from the heap already, and is part of the result. */
uint64_t memory_limits_room_bytes(struct shard *shard, int db, uint64_t raise_bytes,
                                  uint64_t allocated_bytes);
bool memory_limits_claim(struct shard *shard, int db, uint64_t bytes, uint64_t allocated_bytes,
                         uint64_t raise_bytes);

/* Like memory_reclaim_must_wait, for maxmemory and the database's limit. */
bool memory_limits_must_wait(struct shard *shard, int db, struct conn *conn, const struct command *command,
                             bool may_grow);

/* True if the simple commands of the current window (conn.h) may take the fast path in a database with this limit of
 * its own. That bounds what they add, so only that must be checked for each (memory_reclaim_allows_fast_path). */
bool memory_limits_allows_fast_path(const struct eviction *eviction);
