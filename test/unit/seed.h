/* seed.h: the seed and the length of randomised unit tests and simulations. */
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

/* Multiplies a number of repetitions by BASALT_LONG, which may be a fraction. The result is at least 1. */
static inline unsigned test_rounds(unsigned count) {
    const char *given = getenv("BASALT_LONG");
    double rounds = count * (given ? strtod(given, NULL) : 1);
    return rounds < 1 ? 1 : (unsigned)rounds;
}

/* The step of a loop over all offsets: 1, unless BASALT_LONG is a fraction. It is odd, to meet every alignment. */
static inline unsigned test_stride(void) {
    return (1000 / test_rounds(1000)) | 1;
}
