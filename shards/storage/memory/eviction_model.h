/* eviction_model.h: gives all shards one clock and one set of statistics for each limit under allkeys-auto
 * (core/keyspace/hit_model.h). The caller holds the shard's baton. */
#pragma once

#include "core/base/buf.h"

struct entry;
struct evict_victim;
struct eviction;

/* Advances the clock and, when due, samples keys and recomputes the scores. Does nothing under other policies, or
 * while data is being loaded. */
void eviction_model_update(struct eviction *eviction);

/* Discards what the replay of an AOF has counted, because an AOF has only the writes of the traffic. Call on every
 * shard before loading ends. */
void eviction_model_end_replay(struct eviction *eviction);

/* For a warm restart, while all shards are stopped: appends a record with what they have learned under this limit, if
 * its policy is allkeys-auto and has been used. The format is that of this build. */
void eviction_model_save(struct eviction *eviction, struct buf *out);

/* Takes the limit's statistics from a series of such records, if it has one. Call on every shard, during the load. */
void eviction_model_restore(struct eviction *eviction, struct bytes records);

/* Resizes the table of ghosts, which remember evicted keys, to suit the shard's keys and policy. If the shard has no
 * such table yet, it is created only with `may_create`. */
void eviction_model_size_ghosts(struct eviction *eviction, bool may_create);

/* Call under allkeys-auto before the victim is removed. */
void eviction_model_note_evicted(struct eviction *eviction, const struct evict_victim *victim);

/* ---- idle keys ---- */

enum { EVICTION_IDLE_MARKS = 64 };

/* Under allkeys-auto, a key has only the logical clock of its last use. These marks relate a shard's clock to time: a
 * key that was used after `at_ms` has at least `clock`. Older marks are further apart. Fields are private. */
struct eviction_idle_clock {
    unsigned count;
    struct eviction_idle_mark {
        int64_t at_ms; /* monotonic */
        uint32_t clock;
    } *marks; /* EVICTION_IDLE_MARKS of them, the newest first; NULL while `count` is 0 */
};

enum { EVICTION_TICKS_PER_IDLE = 4 };

/* Advances the logical clock by a tick if nothing else has for `idle_ms` / EVICTION_TICKS_PER_IDLE. To find idle keys
 * on a server without new keys, call it that often. */
void eviction_model_mark_time(struct eviction *eviction, int64_t idle_ms);

/* True if the key has not been used for `idle_ms`, under any policy. It errs towards false: by up to a minute under the
 * LFU policies. Under allkeys-auto it errs by about half of `idle_ms`, and by the time for which the logical clock has
 * stood still. The LRM policies know only of writes. */
bool eviction_model_is_idle(const struct eviction *eviction, const struct entry *e, int64_t idle_ms);
