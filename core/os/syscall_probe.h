/* syscall_probe.h: finds out whether a seccomp filter kills the process for a system call that is optional for us.
 *
 * True means that the call returns, possibly with an error. False means that it is fatal or could not be probed.
 * Under a filter each function forks: call them at start-up, before threads and signal handlers exist. */
#pragma once

/* server->syscalls: the results that are needed after start-up. */
struct syscall_filter {
    bool kills_aio;
};

/* Probes sched_setaffinity, which systemd's SystemCallFilter=~@resources denies. */
bool syscall_probe_affinity(void);

/* Probes the three io_uring calls, which systemd's SystemCallFilter=~@aio denies. */
bool syscall_probe_io_uring(void);

/* Probes the calls of Linux AIO, which SystemCallFilter=~@aio denies too. */
bool syscall_probe_aio(void);
