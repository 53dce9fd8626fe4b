/* cache.h: cache coherence between the modelled cores. Caches are unbounded, and a line that no core has is free.
 *
 *   - Reading a line that the core does not have stalls it for one transfer, less the time since a prefetch.
 *   - Writing a line takes it from all other cores. The transfer overlaps with later work, until the next fence.
 *   - Atomic operations that need a transfer of the same line are served one at a time.
 *
 * These functions only advance clocks; the caller performs the access. `site` is a code address for the profile. */
#pragma once

#include "bench/model/machine.h"

#include <stddef.h>

enum cache_access { CACHE_READ, CACHE_WRITE, CACHE_UPDATE /* read-modify-write, with a full fence */ };

/* Call once, before machine_run. */
void cache_init(void);

/* A plain access. */
void cache_read(struct core *core, const volatile void *address, const void *site);
void cache_write(struct core *core, const volatile void *address, const void *site);
void cache_range(struct core *core, enum cache_access access, const void *address, size_t len,
                 const void *site);

/* An atomic access; may switch to other cores first. */
void cache_atomic(struct core *core, enum cache_access access, const volatile void *address,
                  const void *site);

void cache_fence(struct core *core, const void *site);
void cache_prefetch(struct core *core, enum cache_access access, const void *address, const void *site);
