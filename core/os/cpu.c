/* cpu.c: finds the usable CPUs.
 *
 * A container's quota (cgroup v2 cpu.max, v1 cpu.cfs_quota_us) limits CPU time regardless of affinity: with a quota
 * of 2 on a 48-core machine, 48 shards would all be throttled. By default shards are pinned only if each has its own
 * CPU; otherwise the scheduler does better. */
#include "core/os/cpu.h"

#include "core/base/mem.h"
#include "core/os/cgroup.h"

#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static unsigned cpu_affinity(int *cpus, unsigned max) {
    cpu_set_t set;
    unsigned count = 0;
    if (sched_getaffinity(0, sizeof set, &set) != 0)
        return 0;
    for (size_t cpu = 0; cpu < CPU_SETSIZE && count < max; cpu++)
        if (CPU_ISSET(cpu, &set))
            cpus[count++] = (int)cpu;
    return count;
}

/* Parses a list such as "0-3,8". Returns the count, or 0 if it is invalid. */
static unsigned cpu_parse_list(const char *text, int *cpus, unsigned max) {
    unsigned count = 0;
    while (*text) {
        char *end;
        long from = strtol(text, &end, 10);
        if (end == text || from < 0 || from >= CPU_SETSIZE)
            return 0;
        long to = from;
        if (*end == '-') {
            text = end + 1;
            to = strtol(text, &end, 10);
            if (end == text || to < from || to >= CPU_SETSIZE)
                return 0;
        }
        for (long cpu = from; cpu <= to && count < max; cpu++)
            cpus[count++] = (int)cpu;
        if (*end != ',' && *end != '\0')
            return 0;
        text = *end ? end + 1 : end;
    }
    return count;
}

bool cpu_plan_make(struct cpu_plan *plan, unsigned wanted, const char *list, unsigned shards_max, char *why,
                   size_t why_size) {
    int usable_cpus[CPU_SETSIZE];
    unsigned usable = cpu_affinity(usable_cpus, CPU_SETSIZE);
    bool has_list = list && list[0];
    if (has_list) {
        usable = cpu_parse_list(list, usable_cpus, CPU_SETSIZE);
        if (usable == 0) {
            snprintf(why, why_size, "cpu-list '%s' is not a list of CPUs such as 0-3,8", list);
            return false;
        }
    }
    if (usable == 0) {
        usable = 1;
        usable_cpus[0] = -1;
    }
    unsigned quota = has_list ? 0 : cgroup_cpu_quota("");
    unsigned available = quota && quota < usable ? quota : usable;
    plan->usable = available;
    plan->shard_count = wanted ? wanted : available;
    if (plan->shard_count > shards_max)
        plan->shard_count = shards_max;
    plan->cpus = mem_alloc(plan->shard_count * sizeof *plan->cpus);
    bool may_pin = has_list || (available == usable && plan->shard_count == usable);
    for (unsigned i = 0; i < plan->shard_count; i++)
        plan->cpus[i] = may_pin ? usable_cpus[i % usable] : -1;
    return true;
}

void cpu_plan_free(struct cpu_plan *plan) {
    mem_free(plan->cpus);
    plan->cpus = NULL;
}

bool cpu_pin(int cpu) {
    if (cpu < 0)
        return true;
    cpu_set_t set;
    CPU_ZERO(&set);
    CPU_SET((size_t)cpu, &set);
    return sched_setaffinity(0, sizeof set, &set) == 0;
}

int64_t cpu_run_delay_ns(void) {
    char line[96];
    FILE *file = fopen("/proc/thread-self/schedstat", "re");
    if (file == NULL)
        return 0;
    const char *second = fgets(line, sizeof line, file) ? strchr(line, ' ') : NULL;
    fclose(file);
    return second ? strtoll(second, NULL, 10) : 0;
}
