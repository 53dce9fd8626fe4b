/* inspect.h: reads the state of a sleeping shard without a message or a wake-up.
 *
 * A shard is *settled* if it has no message to run and no key lock. It has then finished its part of every command that
 * has been answered. An *inspection* takes the baton of a settled shard, reads, and releases it. Unlike a visit
 * (baton.h) it runs no message, so a handler may inspect, and `visiting no` does not prevent it. */
#pragma once

#include "core/base/attr.h"

struct shard;

/* Returns true if `target` is settled, and the caller may read it until inspect_end. Returns false if it is awake or
 * has work. Never waits. The caller holds the baton of `shard`, which may be the target, and keeps its own heap. */
bool inspect_begin(struct shard *shard, struct shard *target) ATTR_MUST_USE;

/* Ends an inspection. If messages have arrived meanwhile, the next outbox_notify of `shard` gets them run. */
void inspect_end(struct shard *shard, struct shard *target);
