/* compression_sweep.h: a background task that goes through a shard's keys, and compresses the unused values.
 *
 * A sweep is also a *review* after compression has been turned on, or the dictionaries have changed. It then offers
 * each plain value to the compressor again, and renews the stubs that have no dictionary or a flushed one. The caller
 * holds the shard's baton. */
#pragma once

#include "shards/storage/compression/compressor.h"

/* Starts a sweep if one is due. Call at each tick, and at once if it is urgent. */
void compression_sweep_tick(struct compressor *c);

/* When compression_sweep_tick is next due (features.def). */
int64_t compression_sweep_due_ms(const struct compressor *c);

/* True while memory is nearly full, and the first review has not reached all values. That review then never pauses. */
bool compression_sweep_is_urgent(const struct compressor *c);

void compression_sweep_deinit(struct compressor *c);
