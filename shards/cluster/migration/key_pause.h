/* key_pause.h: postpones the writes that may change a set of keys.
 *
 * As with CLIENT PAUSE, such a command stays in its connection's input and is admitted again later. Unlike a command
 * that waits for a key lock, it delays neither the AOF nor any other client, however long the pause lasts. Commands
 * with undeclared keys are always postponed. On shard 0, by the holder of its baton. */
#pragma once

#include "core/base/time_units.h"
#include "shards/runtime/shard.h"

struct key_pause {
    /* True if the key is in the paused set. All shards call it concurrently, so the set must be constant. */
    bool (*has_key)(const struct key_pause *pause, struct bytes key, uint64_t hash);
    /* Called on a key's owner for every change during the pause. May be NULL. */
    void (*on_changed)(struct key_pause *pause, const struct shard *shard, int db, struct bytes key,
                       uint64_t hash);
    bool has_slots; /* the keys are those of slots that are being handed off */
    bool is_on;
    bool is_changing; /* some shard has not seen `is_on` yet */
};

/* Starts or ends the pause on all shards. is_changing must be false, and is true until all shards have the new state.
 * `pause` is borrowed while is_on or is_changing. */
void key_pause_set(struct shard *shard, struct key_pause *pause, bool is_on);

/* Starts or ends a pause that only this shard has, according to `is_on`. On any shard. */
void key_pause_apply(struct shard *shard, struct key_pause *pause);

/* Makes the shard's own thread call migration_run soon. */
static inline void migration__wake(struct shard *shard) {
    atomic_store_explicit(&shard->wants_owner, true, memory_order_release);
}

/* The event loop's monotonic time. On the shard's own thread. */
static inline int64_t migration__now_ms(const struct shard *shard) {
    return io_now_ns(shard->io) / NS_PER_MS;
}
