/* proc_cpu.c: reads the process CPU clock and /proc/PID/task/TID/schedstat.
 *
 * Run time comes from the clock because schedstat omits exited threads, such as idle io_uring workers. */
#include "bench/load/proc_cpu.h"

#include <dirent.h>
#include <stdio.h>
#include <time.h>

static void add_thread(int pid, const char *thread, struct proc_cpu *sum) {
    char path[320];
    snprintf(path, sizeof path, "/proc/%d/task/%s/schedstat", pid, thread);
    FILE *f = fopen(path, "r");
    if (f == NULL)
        return;
    unsigned long long run, wait, switches;
    if (fscanf(f, "%llu %llu %llu", &run, &wait, &switches) == 3) {
        sum->wait_ns += wait;
        sum->switches += switches;
    }
    fclose(f);
}

void proc_cpu_add(int pid, struct proc_cpu *sum) {
    clockid_t clock_id;
    struct timespec used;
    if (clock_getcpuclockid(pid, &clock_id) == 0 && clock_gettime(clock_id, &used) == 0)
        sum->run_ns += (uint64_t)used.tv_sec * 1000000000 + (uint64_t)used.tv_nsec;
    char path[64];
    snprintf(path, sizeof path, "/proc/%d/task", pid);
    DIR *tasks = opendir(path);
    if (tasks == NULL)
        return;
    const struct dirent *entry;
    while ((entry = readdir(tasks)) != NULL)
        if (entry->d_name[0] != '.')
            add_thread(pid, entry->d_name, sum);
    closedir(tasks);
}
