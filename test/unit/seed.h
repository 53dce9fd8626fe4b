/* seed.h: the seed of randomised unit tests. */
#pragma once

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

/* Returns and prints BASALT_SEED, or a constant, so that a commit passes or fails the same way every time. The long
 * tier sets a new seed for each run. */
static inline uint64_t test_seed(void) {
    const char *given = getenv("BASALT_SEED");
    uint64_t seed = given ? strtoull(given, NULL, 10) : 1;
    printf("BASALT_SEED=%" PRIu64 "\n", seed);
    return seed;
}
