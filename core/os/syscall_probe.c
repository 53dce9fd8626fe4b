/* syscall_probe.c: makes the calls in a child process, with arguments that have no effect.
 *
 * A process cannot read its own filter, and the presence of one says little: container runtimes install filters that
 * allow pinning. The child reports through a pipe, because its exit status is lost when SIGCHLD is ignored. */
#include "core/os/syscall_probe.h"

#include "core/base/attr.h"

#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

static bool survives(const long *calls, size_t count) {
    int ends[2];
    char byte = 0;
    if (prctl(PR_GET_SECCOMP, 0, 0, 0, 0) == 0)
        return true;
    if (pipe2(ends, O_CLOEXEC) != 0)
        return false;
    pid_t child = fork();
    if (child == 0) {
        (void)prctl(PR_SET_DUMPABLE, 0, 0, 0, 0); /* SIGSYS must not leave a core dump */
        for (size_t i = 0; i < count; i++)
            (void)syscall(calls[i], 0L, 0L, 0L, 0L, 0L, 0L);
        _exit(write(ends[1], &byte, 1) == 1 ? 0 : 1);
    }
    close(ends[1]);
    bool has_survived = read(ends[0], &byte, 1) == 1;
    close(ends[0]);
    if (child > 0)
        (void)waitpid(child, NULL, 0);
    return has_survived;
}

bool syscall_probe_affinity(void) {
    static const long calls[] = {SYS_sched_setaffinity};
    return survives(calls, COUNT_OF(calls));
}

bool syscall_probe_io_uring(void) {
    static const long calls[] = {SYS_io_uring_setup, SYS_io_uring_enter, SYS_io_uring_register};
    return survives(calls, COUNT_OF(calls));
}

bool syscall_probe_aio(void) {
    static const long calls[] = {SYS_io_setup, SYS_io_submit, SYS_io_getevents, SYS_io_destroy};
    return survives(calls, COUNT_OF(calls));
}
