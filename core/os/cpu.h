/* cpu.h: chooses the shard count and CPUs from the affinity mask, the cgroup quota and cpu-list. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct cpu_plan {
    unsigned shard_count;
    int *cpus;       /* CPU of each shard; -1: not pinned */
    unsigned usable; /* CPUs available to the process, limited by the quota */
};

/* Plans `wanted` shards (0: one per usable CPU). With a `list` ("0-3,8"; may be NULL), shards are pinned to its CPUs
 * round-robin; otherwise only if the affinity mask has exactly one usable CPU per shard. Returns false, with the
 * reason in `why`, if the list is invalid. */
bool cpu_plan_make(struct cpu_plan *plan, unsigned wanted, const char *list, unsigned shards_max, char *why,
                   size_t why_size);
void cpu_plan_free(struct cpu_plan *plan);

/* Pins the calling thread; cpu -1 does nothing. False when the system refuses. */
bool cpu_pin(int cpu);

/* Returns the total time that the calling thread has waited in the run queue (/proc/thread-self/schedstat), or 0 if
 * unavailable. Takes a few microseconds. */
int64_t cpu_run_delay_ns(void);
