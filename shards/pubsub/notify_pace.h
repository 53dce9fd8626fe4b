/* notify_pace.h: slows active expiry down while a subscriber cannot keep up with its events.
 *
 * A mass expiry produces events faster than a client reads them, and client-output-buffer-limit would close the client.
 * After each expiry cycle, a *probe* therefore follows the events through the shards that have received them, and comes
 * back with whether one of their subscribers lags. Expiry is slowed down while the probe is away, and while its last
 * answer was yes. Two bounds keep a subscriber from stopping expiry:
 *
 *   I1  The shards together still remove about NOTIFY_PACE_KEYS_PER_S keys a second, so a subscriber that does not read
 *       reaches its limit and is closed.
 *   I2  A shard that has had expired keys left for NOTIFY_PACE_MS_MAX runs at full speed until it has none.
 *   I3  Each shard has one probe, which belongs to the shard that it was last sent to. Nothing else is shared.
 *
 * The caller holds the shard's baton. */
#pragma once

#include "core/base/shard_set.h"
#include "shards/runtime/message.h"

struct conn;

enum {
    NOTIFY_PACE_KEYS_PER_S = 20000,     /* just below the slowest that Redis 8.8 was seen to expire them */
    NOTIFY_PACE_MS_MAX = 5 * 60 * 1000, /* I2 */
};

struct notify_probe {
    struct message message;
    unsigned origin;
    struct shard_set remaining; /* the shards that the probe has yet to ask */
    bool has_found_lag;
};

/* One per shard; zero-initialize it. Fields are private. */
struct notify_pace {
    /* The shard's role as the one whose keys expire. */
    bool is_in_cycle;
    bool is_probing;            /* the probe is away */
    bool has_lag;               /* the last probe has found a lagging subscriber */
    struct shard_set receivers; /* the shards that have got expiry events since the probe last left */
    int64_t behind_since_ms;    /* since when expired keys have been left after each cycle; 0: none were */
    struct notify_probe probe;
    /* The shard's role as that of subscribers: when an expiry event last found one of them lagging. */
    int64_t lag_seen_ms;
};

/* Call before a cycle of active expiry. Returns true if it must be short, and be followed by notify_pace_pause_ns. */
bool notify_pace_begin_cycle(struct shard *shard);

/* Call after the cycle's events have been sent. `is_behind`: expired keys are left. */
void notify_pace_end_cycle(struct shard *shard, bool is_behind);

/* How long to wait after a short cycle that has removed `count` keys or hash fields (I1). */
int64_t notify_pace_pause_ns(const struct shard *shard, uint64_t count);

/* Records the shards to which an event is being sent. */
static inline void notify_pace_note_sent(struct notify_pace *pace, const struct shard_set *receivers) {
    if (UNLIKELY(pace->is_in_cycle))
        shard_set_add_all(&pace->receivers, receivers);
}

/* Call after a keyspace event with this name has been queued for a subscriber of the shard. */
void notify_pace_note_delivered(struct shard *shard, const struct conn *subscriber, const char *event);
