/* escalations.h: remembers for a short time which requests needed all shards.
 *
 * A script that always calls DBSIZE would fail its first attempt and be rolled back on every call. A retry with all
 * shards is an *escalation*, and this table lets the next calls start that way.
 *
 * A record consists of a *subject*, such as the hash of a script's SHA-1, and the slot of a key. While it lasts, such
 * requests skip the attempt that would fail. Records are hints: losing one or finding a wrong one costs only time.
 *
 * There is one table per server, initially all zero. Any thread may use it. Only a failed attempt writes to it. */
#pragma once

#include "core/base/bytes.h"

#include <stdatomic.h>

enum {
    ESCALATIONS_RECORDS = 1024,
    ESCALATIONS_TTL_MS = 1000,     /* after a script's rollback */
    ESCALATIONS_TTL_MS_MAX = 2000, /* allows for the differences between the shards' clocks */
};

struct shard;

struct escalations {
    /* A record is one word, so it is never torn: a fingerprint, and the low bits of the Unix time at which it
     * expires. */
    alignas(CACHE_LINE_BYTES) atomic_uint_fast64_t records[ESCALATIONS_RECORDS];
    atomic_int_fast64_t logged_ms; /* Unix time of the last warning in the log */
};

/* Adds a record for the key's slot. Of two records that collide, the one that lasts longer stays. */
void escalations_put(const struct shard *shard, uint64_t subject, struct bytes key, int64_t ttl_ms);

/* True if there is an unexpired record for the key's slot. */
bool escalations_has(const struct shard *shard, uint64_t subject, struct bytes key);

/* Limits the warnings about scripts in the server's log: true at most once per second. */
bool escalations_may_log(const struct shard *shard);
