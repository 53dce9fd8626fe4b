/* cpu.c: finds the usable CPUs and places the shards on them.
 *
 * Pinning a shard to a CPU keeps its data in that CPU's cache, but it does harm if the server does not have the machine
 * to itself. Without cpu-list, shards are therefore left unpinned in two cases:
 *   - A container's quota (cgroup v2 cpu.max, v1 cpu.cfs_quota_us) allows fewer CPUs than the affinity mask. With a
 *     quota of 2 on a 48-core machine, 48 shards would all be throttled, so the server starts 2 shards and lets the
 *     scheduler place them.
 *   - The shards need at most half of the cores. Several such servers on one machine would all choose the same CPUs.
 *
 * A pinned shard is created on its CPU, and the kernel places a page on the NUMA node that first writes it. So its
 * memory is local without any call for a memory policy, under every system call filter that allows pinning.
 *
 *   I1  A plan has at least one shard, and at most `shards_max`.
 *
 * The first cores of each NUMA node are chosen last, so setting `shards` a few below the number of cores leaves them to
 * the network's interrupts. */
#include "core/os/cpu.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/io/io_cpu_set.h"
#include "core/os/cgroup.h"
#include "core/os/kernel_file.h"
#include "core/os/syscall_probe.h"

#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>

static unsigned cpu_affinity(struct topology_cpu *cpus, unsigned max) {
    struct io_cpu_set set;
    unsigned count = 0;
    if (sched_getaffinity(0, sizeof set, set.bits) != 0)
        return 0;
    for (size_t cpu = 0; cpu < IO_CPU_SET_CPUS && count < max; cpu++)
        if (CPU_ISSET_S(cpu, sizeof set, set.bits))
            cpus[count++].id = (int)cpu;
    return count;
}

/* Parses a list such as "0-3,8", in whose order the shards are pinned. Returns the count, or 0 if it is invalid. */
static unsigned cpu_parse_list(const char *text, struct topology_cpu *cpus, unsigned max) {
    unsigned count = 0;
    while (*text) {
        char *end;
        long from = strtol(text, &end, 10);
        if (end == text || from < 0 || from >= IO_CPU_SET_CPUS)
            return 0;
        long to = from;
        if (*end == '-') {
            text = end + 1;
            to = strtol(text, &end, 10);
            if (end == text || to < from || to >= IO_CPU_SET_CPUS)
                return 0;
        }
        for (long cpu = from; cpu <= to && count < max; cpu++)
            cpus[count++].id = (int)cpu;
        if (*end != ',' && *end != '\0')
            return 0;
        text = *end ? end + 1 : end;
    }
    return count;
}

/* Returns the first of `cpus` that is absent, offline or outside the cgroup's cpuset. Returns -1 if none is, or if that
 * is unknown. The current affinity mask does not tell, since a process may widen it. So this function asks for all
 * CPUs, reads back those that the kernel has allowed, and restores the mask. */
static int cpu_find_unusable(const struct topology_cpu *cpus, unsigned count) {
    struct io_cpu_set before, allowed;
    memset(&allowed, 0xff, sizeof allowed);
    if (sched_getaffinity(0, sizeof before, before.bits) != 0 || !syscall_probe_affinity() ||
        sched_setaffinity(0, sizeof allowed, allowed.bits) != 0)
        return -1;
    (void)sched_getaffinity(0, sizeof allowed, allowed.bits);
    (void)sched_setaffinity(0, sizeof before, before.bits);
    for (unsigned i = 0; i < count; i++)
        if (!CPU_ISSET_S((size_t)cpus[i].id, sizeof allowed, allowed.bits))
            return cpus[i].id;
    return -1;
}

/* ---- choosing CPUs ---- */

struct cpu_candidate {
    struct topology_cpu cpu;
    unsigned thread; /* how many usable CPUs of the same core come before this one */
    unsigned rank;   /* how many CPUs of the same node and `thread` are on later cores */
};

static int cpu_compare_numbers(unsigned a, unsigned b) {
    return (a > b) - (a < b);
}

static int cpu_compare_preference(const void *left, const void *right) {
    const struct cpu_candidate *a = left, *b = right;
    if (a->thread != b->thread)
        return cpu_compare_numbers(a->thread, b->thread);
    return a->rank != b->rank ? cpu_compare_numbers(a->rank, b->rank)
                              : cpu_compare_numbers(a->cpu.node, b->cpu.node);
}

static int cpu_compare_position(const void *left, const void *right) {
    const struct cpu_candidate *a = left, *b = right;
    return a->cpu.core != b->cpu.core ? cpu_compare_numbers(a->cpu.core, b->cpu.core)
                                      : cpu_compare_numbers(a->thread, b->thread);
}

/* Fills in `candidates`, and returns the number of physical cores. It is quadratic, but runs only at start-up. */
static unsigned cpu_rank(struct cpu_candidate *candidates, const struct topology_cpu *cpus, unsigned count) {
    unsigned cores = 0;
    for (unsigned i = 0; i < count; i++) {
        candidates[i] = (struct cpu_candidate){.cpu = cpus[i]};
        for (unsigned k = 0; k < i; k++)
            candidates[i].thread += cpus[k].core == cpus[i].core;
        cores += candidates[i].thread == 0;
    }
    for (unsigned i = 0; i < count; i++)
        for (unsigned k = 0; k < count; k++)
            candidates[i].rank += cpus[k].node == cpus[i].node &&
                                  candidates[k].thread == candidates[i].thread && cpus[k].core > cpus[i].core;
    return cores;
}

bool cpu_choose(struct topology_cpu *cpus, unsigned count, unsigned shard_count) {
    if (shard_count > count || (shard_count == 1 && count > 1))
        return false;
    struct cpu_candidate *candidates = mem_alloc(count * sizeof *candidates);
    (void)topology_locate(cpus, count);
    bool is_dedicated = 2 * shard_count > cpu_rank(candidates, cpus, count);
    qsort(candidates, count, sizeof *candidates, cpu_compare_preference);
    qsort(candidates, shard_count, sizeof *candidates, cpu_compare_position);
    for (unsigned i = 0; i < count; i++)
        cpus[i] = candidates[i].cpu;
    mem_free(candidates);
    return is_dedicated;
}

/* ---- the plan ---- */

/* Gives the CPUs of `list`, or without one those of the affinity mask. */
static struct topology_cpu *cpu_list_new(const char *list, unsigned *count_out) {
    struct topology_cpu *cpus = mem_alloc(IO_CPU_SET_CPUS * sizeof *cpus);
    *count_out =
        list && list[0] ? cpu_parse_list(list, cpus, IO_CPU_SET_CPUS) : cpu_affinity(cpus, IO_CPU_SET_CPUS);
    return cpus;
}

unsigned cpu_count_usable(const char *list) {
    unsigned count, quota = list && list[0] ? 0 : cgroup_cpu_quota("");
    mem_free(cpu_list_new(list, &count));
    return MAX_OF(quota != 0 ? MIN_OF(quota, count) : count, 1);
}

static bool cpu_check_list(const char *list, const struct topology_cpu *cpus, unsigned count, char *why,
                           size_t why_size) {
    if (count == 0) {
        snprintf(why, why_size, "cpu-list '%s' is not a list of CPUs such as 0-3,8", list);
        return false;
    }
    int unusable = cpu_find_unusable(cpus, count);
    if (unusable >= 0)
        snprintf(why, why_size,
                 "cpu-list '%s' names CPU %d, which is absent, offline or outside this process's cpuset; see "
                 "lscpu -e",
                 list, unusable);
    return unusable < 0;
}

bool cpu_plan_make(struct cpu_plan *plan, unsigned wanted, const char *list, unsigned shards_max, char *why,
                   size_t why_size) {
    unsigned count;
    struct topology_cpu *cpus = cpu_list_new(list, &count);
    bool has_list = list && list[0];
    if (has_list && !cpu_check_list(list, cpus, count, why, why_size)) {
        mem_free(cpus);
        return false;
    }
    plan->usable = cpu_count_usable(list);
    plan->shard_count = MIN_OF(wanted ? wanted : plan->usable, shards_max);
    dcheck(plan->shard_count >= 1 && plan->shard_count <= shards_max); /* I1 */
    plan->cpus = mem_alloc(plan->shard_count * sizeof *plan->cpus);
    cpu_plan_unpin(plan);
    if (has_list)
        (void)topology_locate(cpus, count);
    if (has_list || (plan->usable == count && cpu_choose(cpus, count, plan->shard_count)))
        for (unsigned i = 0; i < plan->shard_count; i++)
            plan->cpus[i] = cpus[i % count];
    mem_free(cpus);
    return true;
}

bool cpu_plan_is_overcommitted(const struct cpu_plan *plan, char *why, size_t why_size) {
    snprintf(
        why, why_size,
        "There are more shards (%u) than usable CPUs (%u), so commands wait for shards that are not running. "
        "Set shards to at most %u.",
        plan->shard_count, plan->usable, plan->usable);
    return plan->shard_count > plan->usable;
}

void cpu_plan_unpin(struct cpu_plan *plan) {
    for (unsigned i = 0; i < plan->shard_count; i++)
        plan->cpus[i] = (struct topology_cpu){.id = -1};
}

void cpu_plan_free(struct cpu_plan *plan) {
    mem_free(plan->cpus);
    plan->cpus = NULL;
}

bool cpu_pin(int cpu) {
    if (cpu < 0)
        return true;
    struct io_cpu_set set = {0};
    CPU_SET_S((size_t)cpu, sizeof set, set.bits);
    return sched_setaffinity(0, sizeof set, set.bits) == 0;
}

void cpu_run_on(int cpu, void (*run)(void *ctx), void *ctx) {
    struct io_cpu_set before;
    bool is_pinned = cpu >= 0 && sched_getaffinity(0, sizeof before, before.bits) == 0 && cpu_pin(cpu);
    run(ctx);
    if (is_pinned)
        (void)sched_setaffinity(0, sizeof before, before.bits);
}

struct cpu_times cpu_thread_times(void) {
    struct rusage usage = {0};
    (void)getrusage(RUSAGE_THREAD, &usage);
    return (struct cpu_times){(int64_t)usage.ru_utime.tv_sec * US_PER_S + usage.ru_utime.tv_usec,
                              (int64_t)usage.ru_stime.tv_sec * US_PER_S + usage.ru_stime.tv_usec};
}

int64_t cpu_run_delay_ns(void) {
    char line[96];
    FILE *file = kernel_file_open("/proc/thread-self", "schedstat");
    if (file == NULL)
        return 0;
    const char *second = fgets(line, sizeof line, file) ? strchr(line, ' ') : NULL;
    fclose(file);
    return second ? strtoll(second, NULL, 10) : 0;
}
