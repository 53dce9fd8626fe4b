/* system_calls.c: what a simulated process gets instead of threads, clocks, sockets and files. */
#include "core/base/keyhash.h"
#include "core/base/time_units.h"
#include "core/io/io_sim_internal.h"
#include "core/os/whole_file.h"
#include "core/os/workdir.h"
#include "net/listener.h"
#include "net/outbound.h"
#include "shards/runtime/yield.h"
#include "shards/storage/recovery/loading.h"
#include "shards/storage/recovery/recovery.h"
#include "test/sim/group/wrap.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <sched.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

enum { SAVE_NS_MIN = 50 * NS_PER_US, SAVE_NS_MAX = 2 * NS_PER_MS, LOADING_SLICE_MS = 5 };

/* A wrapper has the parameters of the real function, whether it needs them or not. */
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wunused-parameter"
/* clang-format off */

/* ---- the process ---- */

WRAP(void, _exit, (int status), (status)) {
    simulation_log("%d exits with status %d", calling_machine()->port, status);
    calling_machine()->exit_status = status;
    machine_kill(calling_machine());
}

/* The log shows the port in its place. */
WRAP(pid_t, getpid, (void), ()) {
    return calling_machine()->port;
}

/* No thread is pinned if this fails. */
WRAP(int, sched_getaffinity, (pid_t pid, size_t size, cpu_set_t *set), (pid, size, set)) {
    errno = ENOSYS;
    return -1;
}

WRAP(ssize_t, getrandom, (void *to, size_t len, unsigned flags), (to, len, flags)) {
    for (size_t i = 0; i < len; i++)
        ((unsigned char *)to)[i] = (unsigned char)rng_next(&simulation.rng);
    return (ssize_t)len;
}

/* Threads use no CPU time, so only this wait lets other nodes see a process that is loading. */
WRAP(bool, recovery_run, (struct recovery *recovery, struct shard *shard), (recovery, shard)) {
    while (simulation_now_ms() < calling_machine()->loaded_at_ms && loading_process_events(shard, false))
        thread_sleep_ms(LOADING_SLICE_MS);
    return __real_recovery_run(recovery, shard);
}

/* ---- clocks ---- */

/* Threads use no CPU time. */
WRAP(int, clock_gettime, (clockid_t clock, struct timespec *now), (clock, now)) {
    int64_t ns = clock == CLOCK_THREAD_CPUTIME_ID ? 0 : simulation_now_ns();
    if (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)
        ns = machine_wall_ns(calling_machine());
    *now = (struct timespec){ns / NS_PER_S, ns % NS_PER_S};
    return 0;
}

/* The server never passes a pointer. */
WRAP(time_t, time, (time_t *unused), (unused)) {
    return machine_wall_ns(calling_machine()) / NS_PER_S;
}

WRAP(int, nanosleep, (const struct timespec *span, struct timespec *left), (span, left)) {
    thread_sleep_ns(span->tv_sec * NS_PER_S + span->tv_nsec);
    return 0;
}

/* ---- threads ---- */

WRAP(int, pthread_create, (pthread_t *id, const pthread_attr_t *how, void *(*run)(void *), void *ctx),
     (id, how, run, ctx)) {
    *id = (pthread_t)thread_start(run, ctx);
    return 0;
}

WRAP(int, pthread_join, (pthread_t id, void **result), (id, result)) {
    thread_join((struct thread *)id);
    return 0;
}

/* Blocking file operations take no time here, so the deadline never passes. */
WRAP(int, pthread_timedjoin_np, (pthread_t thread, void **result, const struct timespec *deadline),
     (thread, result, deadline)) {
    (void)deadline;
    return __wrap_pthread_join(thread, result);
}

WRAP(pthread_t, pthread_self, (void), ()) {
    return (pthread_t)simulation.current;
}

WRAP(int, pthread_detach, (pthread_t id), (id)) {
    return 0;
}

WRAP(int, pthread_setname_np, (pthread_t id, const char *name), (id, name)) {
    return 0;
}

WRAP(int, pthread_getcpuclockid, (pthread_t id, clockid_t *clock), (id, clock)) {
    *clock = CLOCK_THREAD_CPUTIME_ID;
    return 0;
}

WRAP(int, sched_yield, (void), ()) {
    return 0;
}

/* The holder may have been preempted at a yield point. */
WRAP(int, pthread_mutex_lock, (pthread_mutex_t *mutex), (mutex)) {
    while (pthread_mutex_trylock(mutex) != 0)
        yield_spin();
    return 0;
}

static int wait_on_condition(const pthread_cond_t *condition, pthread_mutex_t *mutex, int64_t until_ns) {
    pthread_mutex_unlock(mutex);
    thread_wait_for_event(condition, until_ns);
    (void)simulated_pthread_mutex_lock(mutex);
    return simulation_now_ns() >= until_ns ? ETIMEDOUT : 0;
}

WRAP(int, pthread_cond_wait, (pthread_cond_t *condition, pthread_mutex_t *mutex), (condition, mutex)) {
    return wait_on_condition(condition, mutex, MACHINE_NEVER);
}

WRAP(int, pthread_cond_clockwait,
     (pthread_cond_t *condition, pthread_mutex_t *mutex, clockid_t clock, const struct timespec *until),
     (condition, mutex, clock, until)) {
    return wait_on_condition(condition, mutex, until->tv_sec * NS_PER_S + until->tv_nsec);
}

WRAP(int, pthread_cond_signal, (pthread_cond_t *condition), (condition)) {
    thread_notify(condition);
    return 0;
}

WRAP(int, pthread_cond_broadcast, (pthread_cond_t *condition), (condition)) {
    thread_notify(condition);
    return 0;
}

/* ---- event loops ---- */

static struct io **find_io(const struct io *io) {
    struct io **ios = calling_machine()->ios;
    unsigned i = 0;
    while (ios[i] != io)
        must(++i < MACHINE_IOS_MAX);
    return &ios[i];
}

WRAP(enum err, io_open, (const struct io_options *options, struct io **io_out), (options, io_out)) {
    must(__real_io_open(&(struct io_options){.backend = IO_SIM, .sim = simulation.sim}, io_out) == ERR_OK);
    *find_io(NULL) = *io_out;
    return ERR_OK;
}

WRAP(void, io_close, (struct io *io), (io)) {
    *find_io(io) = NULL;
    __real_io_close(io);
}

/* A poll of io_sim.h never sleeps, so the thread sleeps here. Queued sends leave before that. */
WRAP(unsigned, io_poll, (struct io *io, int64_t timeout_ns), (io, timeout_ns)) {
    bool *is_woken = &CONTAINER_OF(io, struct sim_io, base)->is_awake;
    int64_t until_ns = timeout_ns < 0 ? MACHINE_NEVER : simulation_now_ns() + timeout_ns;
    for (;;) {
        simulation.current->io = io;
        thread_wait(until_ns);
        bool is_over = *is_woken || simulation_now_ns() >= until_ns;
        unsigned events = __real_io_poll(io, 0);
        *is_woken = false;
        if (events != 0 || is_over)
            return events;
    }
}

/* ---- sockets: every address is 127.0.0.1, and the port selects the machine ---- */

WRAP(enum err, listener_open_tcp,
     (struct listener *listener, const char *address, int port, int backlog, char *why, size_t why_size),
     (listener, address, port, backlog, why, why_size)) {
    listener->io.fd = io_sim_listen(simulation.sim, port);
    listener->is_unix = false;
    must(listener->io.fd >= 0);
    return ERR_OK;
}

WRAP(struct outbound *, outbound_open, (struct outbound_set *set, const char *ip, int port, void *ctx),
     (set, ip, port, ctx)) {
    set->sim = simulation.sim;
    return __real_outbound_open(set, ip, port, ctx);
}

WRAP(void, outbound_local_ip, (const struct outbound *conn, char *ip_out), (conn, ip_out)) {
    memcpy(ip_out, "127.0.0.1", sizeof "127.0.0.1");
}

static int put_loopback(void *address, socklen_t *len) {
    struct sockaddr_in in = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    memcpy(address, &in, sizeof in);
    *len = sizeof in;
    return 0;
}

WRAP(int, getsockname, (int fd, void *address, socklen_t *len), (fd, address, len)) {
    return put_loopback(address, len);
}

WRAP(int, getpeername, (int fd, void *address, socklen_t *len), (fd, address, len)) {
    return put_loopback(address, len);
}

WRAP(int, setsockopt, (int fd, int level, int name, const void *value, socklen_t len),
     (fd, level, name, value, len)) {
    return 0;
}

WRAP(int, close, (int fd), (fd)) {
    if (io_sim__fd_object(simulation.sim, fd, SIM_FD_FILE) != NULL)
        (void)io_fs_close(machine_disk(calling_machine()), fd);
    else
        io_sim_close_fd(simulation.sim, fd);
    return 0;
}

/* ---- the files that the server does not reach through server->fs ---- */

static bool is_ok_or_set_errno(enum err e) {
    if (e != ERR_OK)
        errno = err_to_errno(e);
    return e == ERR_OK;
}

/* Only the log is written in this way. */
WRAP(ssize_t, write, (int fd, const void *data, size_t len), (fd, data, len)) {
    simulation.log_lines++;
    thread_notify(&simulation.log_lines);
    return simulation.is_logging ? __real_write(STDERR_FILENO, data, len) : (ssize_t)len;
}

/* On the platforms of Linux, a variadic call passes integers as an ordinary one does. */
WRAP(int, open, (const char *path, int flags, mode_t mode), (path, flags, mode)) {
    int fd;
    return is_ok_or_set_errno(io_fs_open(machine_disk(calling_machine()), path, flags, 0, &fd)) ? fd : -1;
}

WRAP(int, flock, (int fd, int operation), (fd, operation)) {
    return 0;
}

WRAP(int, unlink, (const char *path), (path)) {
    return is_ok_or_set_errno(io_fs_unlink(machine_disk(calling_machine()), path)) ? 0 : -1;
}

/* Gives a copy of the file in memory, so it serves only for reading. */
WRAP(FILE *, fopen, (const char *path, const char *mode), (path, mode)) {
    struct buf text = {0};
    if (!machine_read_file(calling_machine(), path, &text)) {
        errno = ENOENT;
        return NULL;
    }
    FILE *file = fmemopen(NULL, text.len + 1, "w+");
    must(file != NULL && fwrite(text.ptr, 1, text.len, file) == text.len && fseek(file, 0, SEEK_SET) == 0);
    buf_deinit(&text);
    return file;
}

/* A simulated file has no modification time, so a hash of its contents takes that place. Directories are real. */
WRAP(int, stat, (const char *path, struct stat *status), (path, status)) {
    struct buf text = {0};
    if (__real_stat(path, status) == 0 && S_ISDIR(status->st_mode))
        return 0;
    bool is_found = machine_read_file(calling_machine(), path, &text);
    *status = (struct stat){.st_mode = S_IFREG, .st_size = (off_t)text.len,
                            .st_mtim.tv_sec = (time_t)(keyhash_hash(buf_bytes(&text), 0) >> 1)};
    buf_deinit(&text);
    return is_ok_or_set_errno(is_found ? ERR_OK : ERR_NOTFOUND) ? 0 : -1;
}

WRAP(enum err, workdir_resolve, (const char *dir, char *path_out), (dir, path_out)) {
    memcpy(path_out, ".", sizeof ".");
    return ERR_OK;
}

static void wait_for_disk(void) {
    thread_sleep_ns(random_scale(SAVE_NS_MIN, SAVE_NS_MAX));
    while (simulation_now_ns() < machine_disk_faults(calling_machine())->stall_until_ns)
        thread_wait(machine_disk_faults(calling_machine())->stall_until_ns);
}

/* The process may end before or after the new text has become durable. Overwriting a file needs no free space. */
static bool save_small_file(const char *path, struct bytes text, bool may_overwrite) {
    struct io_sim_faults *disk = machine_disk_faults(calling_machine());
    struct buf old = {0};
    wait_for_disk();
    uint64_t capacity_bytes = disk->capacity_bytes;
    if (may_overwrite && capacity_bytes != 0 && machine_read_file(calling_machine(), path, &old))
        disk->capacity_bytes = 0;
    enum err e = machine_write_file(calling_machine(), path, text);
    disk->capacity_bytes = capacity_bytes;
    buf_deinit(&old);
    simulation.saves++;
    thread_notify(&simulation.saves);
    wait_for_disk();
    return is_ok_or_set_errno(e);
}

WRAP(bool, whole_file_replace, (const char *path, struct bytes text), (path, text)) {
    return save_small_file(path, text, false);
}

WRAP(bool, whole_file_save_state, (const char *path, struct bytes text), (path, text)) {
    return save_small_file(path, text, true);
}

/* clang-format on */
#pragma GCC diagnostic pop
