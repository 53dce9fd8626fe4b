/* system_calls.c: what a simulated process gets instead of threads, clocks, sockets and files. */
#include "core/base/heap.h"
#include "core/base/time_units.h"
#include "core/io/io_system.h"
#include "core/os/os_memory.h"
#include "core/os/process.h"
#include "core/os/whole_file.h"
#include "net/listener.h"
#include "shards/runtime/yield.h"
#include "shards/storage/recovery/loading.h"
#include "shards/storage/recovery/recovery.h"
#include "test/sim/group/deployment.h"
#include "test/sim/group/wrap.h"
#include "test/sim/io/io_sim.h"

#include <arpa/inet.h>
#include <errno.h>
#include <pthread.h>
#include <sched.h>
#include <semaphore.h>
#include <sys/random.h>
#include <sys/resource.h>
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

WRAP(uint64_t, process_boot_id, (struct io_fs *fs), (fs)) {
    return 1 + calling_machine()->boot_count;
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

/* The next three figures differ between runs of one seed. They would change the length of INFO, and with it the run. */
WRAP(int, getrusage, (int who, struct rusage *usage), (who, usage)) {
    *usage = (struct rusage){0};
    return 0;
}

WRAP(uint64_t, os_memory_resident_bytes, (void), ()) {
    return 0;
}

/* The sizes depend on the addresses that the kernel has chosen. */
WRAP(struct heap_stats, heap_stats, (const struct heap *heap), (heap)) {
    return (struct heap_stats){0};
}

/* Threads use no CPU time, so only this wait lets other nodes see a process that is loading. */
WRAP(bool, recovery_run, (struct recovery *recovery, struct shard *shard), (recovery, shard)) {
    while (simulation_now_ms() < calling_machine()->loaded_at_ms && loading_process_events(shard, false))
        thread_sleep_ms(LOADING_SLICE_MS);
    return __real_recovery_run(recovery, shard);
}

/* ---- io_system.h ---- */

/* The operator runs the offline tools on real files. */
struct io_fs *io_system_fs(void) {
    return calling_machine() != NULL ? machine_disk(calling_machine()) : io_fs_real();
}

int64_t io_clock_ns(clockid_t clock) {
    return io_sim_clock_ns(simulation.sim, clock);
}

void io_sleep_ns(int64_t ns) {
    thread_sleep_ns(ns);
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

WRAP(int, sem_clockwait, (sem_t *semaphore, clockid_t clock, const struct timespec *until), (semaphore, clock, until)) {
    while (sem_trywait(semaphore) != 0) {
        if (simulation_now_ns() >= until->tv_sec * NS_PER_S + until->tv_nsec)
            return -1;
        thread_sleep_ms(1);
    }
    return 0;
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
    io_sim_close_fd(simulation.sim, fd);
    return 0;
}

/* ---- the log, and the time that saving a small file takes ---- */

/* Only the log is written in this way. */
WRAP(ssize_t, write, (int fd, const void *data, size_t len), (fd, data, len)) {
    simulation.log_lines++;
    thread_notify(&simulation.log_lines);
    return simulation.is_logging ? __real_write(STDERR_FILENO, data, len) : (ssize_t)len;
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
    errno = e != ERR_OK ? err_to_errno(e) : 0;
    return e == ERR_OK;
}

WRAP(bool, whole_file_replace, (struct io_fs *fs, const char *path, struct bytes text), (fs, path, text)) {
    /* Without acks, the steps say when they send CONFIG REWRITE. That of a sentinel must leave the file alone. */
    if (!deployment_has(TRAIT_ACKS) && !deployment.is_configuring && !calling_machine()->is_sentinel)
        deployment_fail("%d rewrites the operator's file", calling_machine()->port);
    return save_small_file(path, text, false);
}

WRAP(bool, whole_file_save_state, (struct io_fs *fs, const char *path, struct bytes text), (fs, path, text)) {
    return save_small_file(path, text, true);
}

/* clang-format on */
#pragma GCC diagnostic pop
