/* hotkeys.h: finds the keys that use the most CPU time and network bytes, for HOTKEYS.
 *
 * Shard 0 owns the session and sends a copy to every shard when it changes. Each shard tracks the commands that it
 * runs; HOTKEYS GET merges the results. The caller holds the shard's baton. */
#pragma once

#include "core/base/slot_set.h"
#include "core/ds/top_k.h"

struct request;
struct shard;

enum hotkeys_metric { HOTKEYS_CPU, HOTKEYS_NET, HOTKEYS_METRICS }; /* in ticks (cycles.h), and in bytes */

enum hotkeys_state { HOTKEYS_NONE, HOTKEYS_TRACKING, HOTKEYS_STOPPED };

/* A reading of both clocks, and the process's CPU times then. */
struct hotkeys_times {
    int64_t unix_ms, monotonic_ms, user_ms, sys_ms;
};

struct hotkeys_session {
    uint64_t number;  /* rises with each START */
    uint64_t version; /* rises with each change */
    enum hotkeys_state state;
    bool has_metric[HOTKEYS_METRICS];
    bool has_slots; /* only `slots` are tracked */
    int64_t key_count;
    int64_t duration_s; /* 0: until STOP */
    int64_t sample_ratio;
    struct hotkeys_times begun, ended;
    struct slot_set slots;
};

/* Sums over the commands that have keys. */
struct hotkeys_totals {
    uint64_t all[HOTKEYS_METRICS];
    uint64_t selected[HOTKEYS_METRICS]; /* the commands in the selected slots */
    uint64_t sampled[HOTKEYS_METRICS];  /* the sampled commands among `selected` */
};

/* shard->stats->hotkeys; NULL before the first HOTKEYS command. */
struct hotkeys {
    struct hotkeys_session session;
    struct hotkeys_totals totals;
    struct top_k *keys[HOTKEYS_METRICS]; /* NULL: the metric is not tracked */
    uint64_t overhead_ticks;             /* spent in hotkeys_record */
};

/* Frees a shard's state, which may be NULL. */
void hotkeys_free(struct hotkeys *hotkeys);

/* Copies the session, unless the shard has a later version. Call stats_configure afterwards. */
void hotkeys_install(struct shard *shard, const struct hotkeys_session *session);

static inline bool hotkeys_is_tracking(const struct hotkeys *hotkeys) {
    return hotkeys && hotkeys->session.state == HOTKEYS_TRACKING;
}

/* While tracking: divides a command's time and bytes among its keys. */
void hotkeys_record(struct shard *shard, const struct request *request, uint64_t ticks, uint64_t reply_bytes);

struct hotkeys_times hotkeys_read_times(const struct shard *shard);

/* Stops the shard's copy of the session if its DURATION is over. Returns true if it did; call stats_configure then. */
bool hotkeys_expire(struct shard *shard);
