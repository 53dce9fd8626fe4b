/* compression_sweep.h: a background task that goes through a shard's keys, and compresses the unused values.
 *
 * A sweep is also a *review* after compression has been turned on, or the dictionaries have changed. It then offers
 * each plain value to the compressor again, and renews the stubs that have no dictionary or a flushed one. On the
 * shard's own thread. */
#pragma once

#include "shards/storage/compression/compressor.h"

/* Starts a sweep if one is due. Call at each tick. */
void compression_sweep_tick(struct compressor *c);

/* When compression_sweep_tick is next due (features.def). For the baton holder. */
int64_t compression_sweep_due_ms(const struct compressor *c);

void compression_sweep_deinit(struct compressor *c);
