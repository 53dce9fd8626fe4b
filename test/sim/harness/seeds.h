/* seeds.h: the simulators' main function. Runs seeds in child processes, so that an abort is reported as one failed
 * seed. */
#pragma once

#include <stdint.h>

struct seeds_options {
    bool (*one)(uint64_t seed);
    uint64_t count;     /* default number of seeds */
    unsigned per_child; /* seeds that share a process */
    bool leaks;         /* skip leak checking */
};

/* Usage: PROGRAM [--inject BUG] [SEEDS [FIRST]]. Calls `one` per seed and prints each seed that fails, aborts or
 * times out, then "N passed, M failed". Returns the exit status. A single seed runs in this process, for debugging.
 * With --inject (shards/runtime/injected_bugs.h), the first failure ends the run and counts as a pass. */
int seeds_main(int argc, char **argv, const struct seeds_options *options);

enum seeds_tier {
    SEEDS_TIER_NONE,
    SEEDS_TIER_USUAL, /* the usual run of the seed, with flash-spill-all */
    SEEDS_TIER_FLASH, /* the workload `flash`, in the programs that have it */
};

/* Whether a seed runs with a flash tier. SIM_TIER=none, usual or flash decides that for all seeds. */
enum seeds_tier seeds_tier_of(uint64_t seed);

/* Whether a seed runs with compression. SIM_COMPRESS=yes or no decides that for all seeds. */
bool seeds_has_compression(uint64_t seed);

/* Whether a seed runs the workload `members`. */
bool seeds_has_members(uint64_t seed);

enum seeds_fault { SEEDS_FAULT_NONE, SEEDS_FAULT_BUSY, SEEDS_FAULT_REPLACED_DIR };

/* Whether a seed has busy scripts or a replaced directory. SIM_FAULT=none, busy or replaced-dir decides that for all
 * seeds. Seeds of SEEDS_TIER_FLASH never do. */
enum seeds_fault seeds_fault_of(uint64_t seed);
