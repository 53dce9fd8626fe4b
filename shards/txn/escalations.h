/* escalations.h: remembers for a short time which requests could not run on the owner of their first key (ADR 85).
 *
 * A record is a *subject*, such as the hash of a script's SHA-1, and the slot of a key. While it lasts, such requests
 * skip the attempt that would fail. Records are hints: losing one or finding a wrong one costs only time.
 *
 * A *streak* counts the consecutive calls of a subject that have stopped all shards, for any slots.
 *
 * One per server, initially all zero. Any thread. Only a failed attempt, a streak or its end writes to it. */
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
    /* Each is one word, so it is never torn: a fingerprint, and the low bits of the Unix time at which it expires. */
    _Alignas(CACHE_LINE_BYTES) atomic_uint_fast64_t records[ESCALATIONS_RECORDS];
    atomic_uint_fast64_t subscribers[ESCALATIONS_RECORDS][SHARD_SET_WORDS]; /* of the same records */
    atomic_uint_fast64_t streaks[ESCALATIONS_STREAKS]; /* a subject, with a count instead of its low byte */
    atomic_int_fast64_t logged_ms;                     /* Unix time of the last hint in the log */
};

/* Adds a record for the key's slot. Of two records that collide, the one that lasts longer stays. */
void escalations_put(const struct shard *shard, uint64_t subject, struct bytes key, int64_t ttl_ms);

void escalations_remove(const struct shard *shard, uint64_t subject, struct bytes key);

bool escalations_has(const struct shard *shard, uint64_t subject, struct bytes key);

/* A separate kind of record: the request has published to subscribers on these shards. Adds to an existing record. */
void escalations_put_subscribers(const struct shard *shard, uint64_t subject, struct bytes key,
                                 const struct shard_set *shards);

/* Adds the shards recorded for the key's slot to `shards`. */
void escalations_get_subscribers(const struct shard *shard, uint64_t subject, struct bytes key,
                                 struct shard_set *shards);

/* Counts a call whose attempts have led to all shards. */
void escalations_extend_streak(const struct shard *shard, uint64_t subject);

/* For a call whose attempt has succeeded. */
void escalations_end_streak(const struct shard *shard, uint64_t subject);

/* Once per new call: true if it should skip its attempts. After ESCALATIONS_STREAK_CALLS calls, only one in so many
 * makes them. */
bool escalations_follow_streak(const struct shard *shard, uint64_t subject);

/* True at most once per second. */
bool escalations_may_log(const struct shard *shard);
