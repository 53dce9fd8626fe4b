/* tier_health.h: what is wrong with the flash device, for shards/storage/health, INFO and replication.
 *
 * Each shard publishes its faults at its tick. The public functions read only atomics, and run on any thread unless
 * they say otherwise. Without a tier they find nothing. */
#pragma once

#include "core/base/err.h"

#include <stdint.h>

struct entry;
struct server;
struct tier;

struct tier_health {
    bool is_stalled;           /* an operation has taken longer than disk-stall-timeout */
    bool is_blocked;           /* that operation is a blocking read, so its shard does not run */
    bool has_write_error;      /* a block has failed repeatedly, and is not written yet */
    bool has_new_unreadable;   /* an unreadable value was first met in the last few seconds */
    bool has_many_unreadable;  /* too many for a bad sector */
    bool needs_full_sync;      /* an unreadable value was met after tier_health_note_full_sync */
    unsigned unreadable_count; /* existing keys whose value is known to be unreadable */
};

struct tier_health tier_health_get(const struct server *server);

/* Call when a full sync has replaced the data. The old stubs may be freed much later. */
void tier_health_note_full_sync(struct server *server);

/* Looks for blocking reads that have not ended since the last call, and returns the age of the oldest in ms, or 0.
 * `now_ms` is monotonic. On the main thread. */
int64_t tier_health_sample(struct server *server, int64_t now_ms, int64_t timeout_ms);

/* ---- private to shards/storage/flash; for the holder of the shard's baton ---- */

void tier_health__init(struct tier *tier);
void tier_health__deinit(struct tier *tier);

/* Updates tier->is_stalled, reads an unreadable value again, and publishes the faults. */
void tier_health__tick(struct tier *tier);

/* Logs and remembers an unreadable value, whose stub is in its table. `why` is the result of the read. */
void tier_health__note_unreadable(struct tier *tier, const struct entry *stub, enum err why);

/* Returns true if the key of an unreadable value may be evicted, and false if the whole device seems to have failed. */
bool tier_health__admit_loss(struct tier *tier);

/* Call when the device has returned an intact record. */
void tier_health__note_readable(struct tier *tier);

/* Call when a stub enters or leaves its table, if health.unreadable is not empty. */
void tier_health__note_stub(struct tier *tier, uint64_t location, bool has_entered);
