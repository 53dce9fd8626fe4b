/* other_host.c: a library for LD_PRELOAD that gives the documented answers of other kernels and file systems. The
 * variable OTHER_HOST lists the differences. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { POSSIBLE_CPUS = 8192, ONLINE_CPUS = 256 };

long __sysconf(int name);

static int has(const char *difference) {
    const char *list = getenv("OTHER_HOST");
    return list != NULL && strstr(list, difference) != NULL;
}

static int refuse(int error) {
    errno = error;
    return -1;
}

int fsync(int fd) {
    struct stat status;
    if (has("no-directory-fsync") && fstat(fd, &status) == 0 && S_ISDIR(status.st_mode))
        return refuse(EINVAL);
    return (int)syscall(SYS_fsync, fd);
}

/* The flash file cannot do without. */
int fallocate(int fd, int mode, off_t offset, off_t len) {
    char link[32], path[4096] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (has("no-fallocate") && readlink(link, path, sizeof path - 1) > 0 && !strstr(path, "/basalt.flash"))
        return refuse(EOPNOTSUPP);
    return (int)syscall(SYS_fallocate, fd, mode, offset, len);
}

int statx(int dir_fd, const char *path, int flags, unsigned mask, struct statx *status) {
    if (has("no-statx"))
        return refuse(EPERM);
    int result = (int)syscall(SYS_statx, dir_fd, path, flags, mask, status);
    if (has("no-birth-times"))
        status->stx_mask &= ~STATX_BTIME;
    return result;
}

int sched_getaffinity(pid_t pid, size_t bytes, cpu_set_t *set) {
    if (has("many-possible-cpus") && bytes < POSSIBLE_CPUS / 8)
        return refuse(EINVAL);
    memset(set, 0, bytes);
    return syscall(SYS_sched_getaffinity, pid, bytes, set) < 0 ? -1 : 0;
}

long sysconf(int name) {
    return name == _SC_NPROCESSORS_ONLN && has("many-online-cpus") ? ONLINE_CPUS : __sysconf(name);
}
