/* proc_cpu.h: reads the CPU usage of another process. */
#pragma once

#include <stdint.h>

struct proc_cpu {
    uint64_t run_ns; /* user and system time of all threads */
    /* Runnable, but waiting for a CPU: high when something else disturbed the measurement. */
    uint64_t wait_ns;
    uint64_t switches; /* context switches */
};

/* Adds the usage of `pid` to *sum. wait_ns and switches cover live threads only, so they can decrease. */
void proc_cpu_add(int pid, struct proc_cpu *sum);
