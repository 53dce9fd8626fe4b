/* script_process.c: runs a sentinel's notification and reconfiguration scripts as child processes.
 *
 * A script runs without a shell and in its own process group, so killing it after a timeout also ends its children. */
#include "shards/cluster/sentinel/script_process.h"

#include "core/io/io_system.h"

#include <signal.h>
#include <spawn.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

bool script_process_is_executable(ATTR_UNUSED void *ctx, const char *path) {
    struct stat file;
    return io_fs_stat(io_system_fs(), path, &file) == ERR_OK && S_ISREG(file.st_mode) &&
           io_fs_access(io_system_fs(), path, X_OK) == ERR_OK;
}

int script_process_start(ATTR_UNUSED void *ctx, char *const *argv) {
    posix_spawnattr_t attributes;
    sigset_t signals;
    pid_t pid;
    int error = posix_spawnattr_init(&attributes);
    if (error)
        return -error;
    /* The server blocks or ignores several signals, which the script must not inherit. */
    sigemptyset(&signals);
    posix_spawnattr_setsigmask(&attributes, &signals);
    sigfillset(&signals);
    posix_spawnattr_setsigdefault(&attributes, &signals);
    posix_spawnattr_setflags(&attributes,
                             POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETPGROUP);
    error = posix_spawn(&pid, argv[0], NULL, &attributes, argv, environ);
    posix_spawnattr_destroy(&attributes);
    return error ? -error : pid;
}

bool script_process_poll(ATTR_UNUSED void *ctx, int pid, struct sentinel_script_exit *exit_out) {
    int status = 0; /* stays 0 if the child was reaped automatically because SIGCHLD is ignored */
    pid_t reaped = waitpid(pid, &status, WNOHANG);
    exit_out->signal = WIFSIGNALED(status) ? WTERMSIG(status) : 0;
    exit_out->code = WIFEXITED(status) ? WEXITSTATUS(status) : 0;
    return reaped != 0;
}

void script_process_kill(ATTR_UNUSED void *ctx, int pid) {
    kill(-pid, SIGKILL);
}
