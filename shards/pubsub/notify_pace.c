/* notify_pace.c: sends the probe around, and decides whether a subscriber lags.
 *
 * A subscriber is examined only when it gets an event, so there is no list to maintain. Slowed expiry keeps producing
 * events, and so finds out when the subscriber has caught up or left.
 *
 * A subscriber lags once 1 MB of its output is unsent, or a quarter of its client-output-buffer-limit if that is
 * less. Only active expiry waits for it: not the events that commands cause, evictions, or the invalidations of
 * client tracking.
 *
 * Meanwhile clients cannot read the expired keys, but those still use memory and count in DBSIZE. If a listener must
 * see every eviction, maxmemory may be lowered only in small steps.
 *
 * Evictions are not slowed, because writes cannot wait for a subscriber. The events of expired fields and members,
 * hexpired and sexpired, are paced like those of keys. */
#include "shards/pubsub/notify_pace.h"

#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/clients.h"
#include "shards/pubsub/pubsub.h"
#include "shards/runtime/server.h"

enum {
    LAG_BYTES = 1 << 20,   /* unsent output from which a subscriber lags */
    LAG_LIMIT_DIVISOR = 4, /* or this fraction of its output limit, if that is less */
    /* How long an observed lag counts; the probe directly follows the events, so an older lag is from other events. */
    LAG_VALID_MS = 10,
};

/* ---- the subscribers' shard ---- */

/* Lowers the threshold `bytes` to a fraction of an output limit, unless that limit is 0 (none). */
static uint64_t lower_to_limit(uint64_t bytes, uint64_t limit_bytes) {
    return limit_bytes == 0 ? bytes : MIN_OF(limit_bytes / LAG_LIMIT_DIVISOR, bytes);
}

void notify_pace_note_delivered(struct shard *shard, const struct conn *subscriber, const char *event) {
    const struct config_output_limit *limit =
        &config_clients(shard->engine.config)->client_output_buffer_limit.of[CONFIG_CLASS_PUBSUB];
    size_t bytes = conn_queued_bytes(subscriber);
    if (bytes >= lower_to_limit(lower_to_limit(LAG_BYTES, limit->hard_bytes), limit->soft_bytes) &&
        (strcmp(event, "expired") == 0 || strcmp(event, "hexpired") == 0 || strcmp(event, "sexpired") == 0))
        shard->pubsub->pace.lag_seen_ms = shard->host.now_ms;
}

static bool has_lagging_subscriber(const struct shard *shard) {
    return shard->host.now_ms - shard->pubsub->pace.lag_seen_ms <= LAG_VALID_MS;
}

/* Notes whether a subscriber of this shard lags, if the probe has yet to ask this shard. Then passes the probe to the
 * next shard, or back to its origin (I3). */
static void probe_advance(struct shard *shard, struct message *message) {
    struct notify_probe *probe = CONTAINER_OF(message, struct notify_probe, message);
    probe->has_found_lag |= shard_set_has(&probe->remaining, shard->index) && has_lagging_subscriber(shard);
    shard_set_remove(&probe->remaining, shard->index);
    if (!probe->has_found_lag && !shard_set_is_empty(&probe->remaining)) {
        shard_send(shard, shard_set_next(&probe->remaining, 0), message);
    } else if (probe->origin != shard->index) {
        shard_send(shard, probe->origin, message);
    } else {
        shard->pubsub->pace.is_probing = false;
        shard->pubsub->pace.has_lag = probe->has_found_lag;
    }
}

/* ---- the shard whose keys expire ---- */

bool notify_pace_begin_cycle(struct shard *shard) {
    struct notify_pace *pace = &shard->pubsub->pace;
    pace->is_in_cycle = true;
    return (pace->is_probing || pace->has_lag) &&
           (pace->behind_since_ms == 0 || shard->host.now_ms - pace->behind_since_ms < NOTIFY_PACE_MS_MAX);
}

void notify_pace_end_cycle(struct shard *shard, bool is_behind) {
    struct notify_pace *pace = &shard->pubsub->pace;
    pace->is_in_cycle = false;
    if (!is_behind || pace->behind_since_ms == 0)
        pace->behind_since_ms = is_behind ? shard->host.now_ms : 0;
    if (pace->is_probing)
        return;
    pace->is_probing = true;
    pace->probe = (struct notify_probe){
        .message.run = probe_advance, .origin = shard->index, .remaining = pace->receivers};
    pace->receivers = (struct shard_set){{0}};
    probe_advance(shard, &pace->probe.message);
}

int64_t notify_pace_pause_ns(const struct shard *shard, uint64_t count) {
    return (int64_t)count * shard->server->shard_count * (NS_PER_S / NOTIFY_PACE_KEYS_PER_S);
}
