/* prefix_finder.h: finds the naming conventions in a sample of keys, and makes groups of them.
 *
 * The result depends only on the keys in the sample. One thread at a time. */
#pragma once

#include "core/base/budget.h"
#include "shards/server/prefixes/prefix_groups.h"
#include "shards/server/prefixes/prefix_sample.h"

struct prefix_finder;

/* Takes the sample's keys, and leaves it zeroed. `seed` must be secret, and does not affect the result. */
struct prefix_finder *prefix_finder_new(struct prefix_sample *sample, uint64_t seed);

/* Works until the budget ends, and then returns NULL. At last it gives the groups, and only `free` may follow. */
struct prefix_groups *prefix_finder_step(struct prefix_finder *finder, struct budget *budget);

size_t prefix_finder_bytes(const struct prefix_finder *finder);

/* NULL is allowed. */
void prefix_finder_free(struct prefix_finder *finder);
