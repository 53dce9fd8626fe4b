/* cpu.h: chooses the shard count and CPUs from the affinity mask, the cgroup quota, the topology and cpu-list. */
#pragma once

#include "core/os/topology.h"

#include <stddef.h>
#include <stdint.h>

struct cpu_plan {
    unsigned shard_count;
    struct topology_cpu *cpus; /* the CPU of each shard; id -1 and node 0 if it is not pinned */
    unsigned usable;           /* CPUs available to the process, limited by the quota */
};

/* Returns what cpu_plan.usable would be with this `list`. */
unsigned cpu_count_usable(const char *list);

/* Plans `wanted` shards (0: one per usable CPU). With a `list` ("0-3,8"; may be NULL), shards are pinned to its CPUs
 * round-robin; otherwise as cpu_choose says, unless there is a quota. Returns false, with the reason in `why`, if
 * the list is invalid or names a CPU that the process cannot use. Call before other threads exist (syscall_probe.h). */
bool cpu_plan_make(struct cpu_plan *plan, unsigned wanted, const char *list, unsigned shards_max, char *why,
                   size_t why_size);
void cpu_plan_free(struct cpu_plan *plan);

/* True if there are more shards than usable CPUs; `why` then says what to do. */
bool cpu_plan_is_overcommitted(const struct cpu_plan *plan, char *why, size_t why_size);

/* Leaves all shards of the plan to the scheduler. */
void cpu_plan_unpin(struct cpu_plan *plan);

/* Chooses a CPU for each shard among `cpus`, of which only the ids need to be set. It moves the chosen CPUs to the
 * front, sorted by core. It prefers physical cores to their other hardware threads, and takes the same number from each
 * NUMA node. A node's first cores, which get most interrupts by default, are taken last.
 *
 * Returns false if the shards should not be pinned: there are more shards than CPUs, or they would leave half of the
 * cores free. */
bool cpu_choose(struct topology_cpu *cpus, unsigned count, unsigned shard_count);

/* Pins the calling thread; cpu -1 does nothing. False when the system refuses. */
bool cpu_pin(int cpu);

/* Calls `run` with the calling thread pinned to `cpu`, and then restores its affinity. The pages that `run` writes
 * first are on that CPU's NUMA node. It is called unpinned if `cpu` is -1 or the system refuses. */
void cpu_run_on(int cpu, void (*run)(void *ctx), void *ctx);

/* The CPU time that a thread has used. */
struct cpu_times {
    int64_t user_us, system_us;
};

/* Returns the times of the calling thread. */
struct cpu_times cpu_thread_times(void);

/* Returns the total time that the calling thread has waited in the run queue (/proc/thread-self/schedstat), or 0 if
 * unavailable. Takes a few microseconds. */
int64_t cpu_run_delay_ns(void);
