/* escalations.h: remembers for a short time which requests could not run on the owner of their first key
 * (docs/design/scripts.md).
 *
 * A script that always calls DBSIZE would fail its first attempt and be rolled back on every call. A retry with more
 * shards is an *escalation*, and this table lets the next calls start with those shards.
 *
 * A record consists of a *subject*, such as the hash of a script's SHA-1, and the slot of a key. While it lasts, such
 * requests skip the attempt that would fail. Records are hints: losing one or finding a wrong one costs only time.
 *
 * Blocking pops use the table too. Their subject is the command's ID, and a record means that a key of that slot was
 * empty recently (txn_pop.h).
 *
 * A *streak* counts the consecutive calls of a subject that have stopped all shards, for any slots.
 *
 * There is one table per server, initially all zero. Any thread may use it. Only a failed attempt, a streak or its end
 * writes to it. */
#pragma once

#include "core/base/bytes.h"
#include "core/base/shard_set.h"

#include <stdatomic.h>

enum {
    ESCALATIONS_RECORDS = 1024,
    ESCALATIONS_TTL_MS = 1000,     /* after a script's rollback */
    ESCALATIONS_TTL_MS_MAX = 2000, /* allows for the differences between the shards' clocks */
    ESCALATIONS_STREAKS = 256,
    ESCALATIONS_STREAK_CALLS =
        13, /* a prime, so that the attempts do not keep step with a short cycle of calls */
};

struct shard;

struct escalations {
    /* A record is one word, so it is never torn: a fingerprint, and the low bits of the Unix time at which it
     * expires. */
    _Alignas(CACHE_LINE_BYTES) atomic_uint_fast64_t records[ESCALATIONS_RECORDS];
    /* The set of shards for each record of escalations_put_subscribers, at the record's index. */
    atomic_uint_fast64_t subscribers[ESCALATIONS_RECORDS][SHARD_SET_WORDS];
    atomic_uint_fast64_t streaks[ESCALATIONS_STREAKS]; /* a subject, with a count instead of its low byte */
    atomic_int_fast64_t logged_ms;                     /* Unix time of the last hint in the log */
};

/* Adds a record for the key's slot. Of two records that collide, the one that lasts longer stays. */
void escalations_put(const struct shard *shard, uint64_t subject, struct bytes key, int64_t ttl_ms);

/* Removes the record for the key's slot, if there is one. */
void escalations_remove(const struct shard *shard, uint64_t subject, struct bytes key);

/* True if there is an unexpired record for the key's slot. */
bool escalations_has(const struct shard *shard, uint64_t subject, struct bytes key);

/* A separate kind of record: the request has published to subscribers on these shards. Adds to an existing record. */
void escalations_put_subscribers(const struct shard *shard, uint64_t subject, struct bytes key,
                                 const struct shard_set *shards);

/* Adds the shards recorded for the key's slot to `shards`. */
void escalations_get_subscribers(const struct shard *shard, uint64_t subject, struct bytes key,
                                 struct shard_set *shards);

/* Counts a call whose attempts have led to all shards. */
void escalations_extend_streak(const struct shard *shard, uint64_t subject);

/* Resets the subject's streak. Call it when an attempt has succeeded. */
void escalations_end_streak(const struct shard *shard, uint64_t subject);

/* True if a new call should skip its attempts and stop all shards at once. Ask once per call. When a streak has reached
 * ESCALATIONS_STREAK_CALLS, only one call in that many still makes attempts. */
bool escalations_follow_streak(const struct shard *shard, uint64_t subject);

/* Limits the hints about scripts in the server's log: true at most once per second. */
bool escalations_may_log(const struct shard *shard);
