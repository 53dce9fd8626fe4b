/* machine.c: the scheduler, the hooks of yield.h, and the life of a process.
 *
 * The scheduler runs all threads that are ready in a random order, each until it blocks or is preempted at a yield
 * point. When none is ready, the clock jumps to the next event. */
#include "test/sim/group/machine.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/cluster.h"
#include "core/io/atomic_file.h"
#include "shards/cluster/gossip/gossip_host.h"
#include "shards/cluster/sentinel/sentinel_host.h"
#include "shards/execute/acl/acl_update.h"
#include "shards/frontend/clients/conn_balance.h"
#include "shards/runtime/server.h"
#include "shards/runtime/yield.h"
#include "shards/server/lifecycle/server_lifecycle.h"
#include "shards/server/process/shutdown.h"
#include "test/sim/harness/coro.h"
#include "test/sim/io/io_sim_internal.h"
#include "test/sim/io/io_sim_server.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

enum { THREADS_MAX = 320, STEP_NS = 2000, SPIN_NS = 50000, PREEMPTION_NS_MAX = NS_PER_MS };

/* A round number, so that the servers' logs show the simulated time in their last digits. */
#define WALL_BASE_MS INT64_C(1000000000000)

struct simulation simulation;

static struct {
    struct thread *threads[THREADS_MAX];
    unsigned thread_count;
    struct machine machines[MACHINES_MAX];
    unsigned machine_count;
    unsigned preempt_one_in, points_left; /* of the yield points */
    uint64_t ticks;
    bool is_stopped;
    const struct io_ops *sim_ops; /* of io_sim.h */
    struct io_ops loop_ops;       /* the same, but a poll sleeps */
} scheduler;

int64_t simulation_now_ns(void) {
    return io_sim_now_ns(simulation.sim);
}

int64_t simulation_now_ms(void) {
    return simulation_now_ns() / NS_PER_MS;
}

void simulation_log(const char *format, ...) {
    simulation.actions++;
    thread_notify(&simulation.actions);
    if (!simulation.is_logging)
        return;
    va_list args;
    va_start(args, format);
    fprintf(stderr, "==== %lld ", (long long)simulation_now_ms());
    vfprintf(stderr, format, args);
    fputc('\n', stderr);
    va_end(args);
}

unsigned random_below(unsigned bound) {
    return (unsigned)rng_below(&simulation.rng, bound);
}

bool random_one_in(unsigned n) {
    return random_below(n) == 0;
}

int64_t random_scale(int64_t min, int64_t max) {
    unsigned doublings = 1;
    while (min << doublings < max)
        doublings++;
    int64_t from = min << random_below(doublings);
    return from + (int64_t)rng_below(&simulation.rng, (uint64_t)(MIN_OF(2 * from, max) - from + 1));
}

/* ---- threads ---- */

static void thread_main(void *ctx) {
    struct thread *thread = ctx;
    (void)thread->run(thread->ctx);
}

struct thread *thread_start(void *(*run)(void *ctx), void *ctx) {
    struct heap *heap = mem_use_heap(NULL);
    struct thread *thread = mem_zalloc(sizeof *thread);
    must(scheduler.thread_count < THREADS_MAX);
    scheduler.threads[scheduler.thread_count++] = thread;
    thread->machine = simulation.current != NULL ? simulation.current->machine : NULL;
    thread->run = run;
    thread->ctx = ctx;
    thread->coro = coro_new(thread_main, thread);
    mem_use_heap(heap);
    return thread;
}

void thread_join(const struct thread *thread) {
    while (thread->coro != NULL)
        thread_wait_for_event(thread, MACHINE_NEVER);
}

void thread_wait(int64_t wake_ns) {
    struct thread *thread = simulation.current;
    int error = errno;
    thread->wake_ns = wake_ns;
    coro_yield();
    thread->io = NULL;
    thread->fd = 0;
    thread->event = NULL;
    errno = error;
}

void thread_wait_for_event(const void *event, int64_t wake_ns) {
    simulation.current->event = event;
    thread_wait(wake_ns);
}

void thread_notify(const void *event) {
    for (unsigned i = 0; i < scheduler.thread_count; i++)
        if (scheduler.threads[i]->event == event)
            scheduler.threads[i]->wake_ns = 0;
}

void thread_sleep_ns(int64_t ns) {
    thread_wait(simulation_now_ns() + ns);
}

void thread_sleep_ms(int64_t ms) {
    thread_sleep_ns(ms * NS_PER_MS);
}

static void thread_end(struct thread *thread) {
    coro_free(thread->coro);
    thread->coro = NULL;
    thread_notify(thread);
}

/* ---- the scheduler ---- */

static int64_t thread_ready_ns(const struct thread *thread) {
    if (thread->machine != NULL && thread->machine->is_paused)
        return MACHINE_NEVER;
    int64_t at = MACHINE_NEVER;
    if (thread->io != NULL)
        at = CONTAINER_OF(thread->io, struct sim_io, base)->is_awake ? 0 : io_sim_due_ns(thread->io);
    else if (thread->fd != 0)
        at = io_sim_net__readable_at(io_sim__fd_object(simulation.sim, thread->fd, SIM_FD_END));
    at = MIN_OF(at, thread->wake_ns);
    return MAX_OF(at, thread->stalled_until_ns);
}

static void scheduler_resume(struct thread *thread) {
    struct machine *machine = thread->machine;
    if (thread->coro == NULL || scheduler.is_stopped || (machine != NULL && machine->is_paused))
        return;
    simulation.current = thread;
    io_sim_use_host(simulation.sim, machine != NULL ? machine->host : 0);
    simulation.sim->wall_jump_ms = machine != NULL ? machine->clock_error_ms : 0;
    io_sim_advance(simulation.sim, STEP_NS);
    coro_resume(thread->coro);
    simulation.current = NULL;
    if (coro_is_done(thread->coro) || (machine != NULL && !machine->is_running))
        thread_end(thread);
}

static void scheduler_step(void) {
    struct thread *ready[THREADS_MAX];
    unsigned ready_count = 0;
    int64_t now_ns = simulation_now_ns(), first_ns = MACHINE_NEVER;
    for (unsigned i = scheduler.thread_count; i-- > 0;) {
        struct thread *thread = scheduler.threads[i];
        if (thread->coro == NULL) {
            scheduler.threads[i] = scheduler.threads[--scheduler.thread_count];
            continue;
        }
        int64_t at_ns = MAX_OF(thread_ready_ns(thread), now_ns);
        if (at_ns < first_ns)
            ready_count = 0;
        if (at_ns <= first_ns)
            ready[ready_count++] = thread;
        first_ns = MIN_OF(at_ns, first_ns);
    }
    must(first_ns != MACHINE_NEVER);
    io_sim_advance(simulation.sim, first_ns - now_ns);
    while (ready_count > 0) {
        unsigned chosen = random_below(ready_count);
        scheduler_resume(ready[chosen]);
        ready[chosen] = ready[--ready_count];
    }
}

void simulation_run(uint64_t seed, void *(*run)(void *ctx),
                    void (*on_send)(unsigned from_host, unsigned to_host, struct bytes data)) {
    must(simulation.sim == NULL);
    rng_init(&simulation.rng, seed ^ 0x6409);
    simulation.is_logging = getenv("SIM_LOG") != NULL;
    int64_t delay_ns = random_scale(50 * NS_PER_US, 4 * NS_PER_MS);
    simulation.sim = io_sim_new(&(struct io_sim_options){.seed = seed,
                                                         .wall_start_ms = WALL_BASE_MS + MS_PER_S,
                                                         .net_whole = true,
                                                         .net_delay_min_ns = delay_ns / 8,
                                                         .net_delay_max_ns = delay_ns,
                                                         .on_send = on_send});
    scheduler.preempt_one_in = (unsigned)random_scale(500, 50000);
    const struct thread *first = thread_start(run, NULL);
    while (first->coro != NULL && !scheduler.is_stopped)
        scheduler_step();
}

[[noreturn]] void simulation_stop(void) {
    scheduler.is_stopped = true;
    for (;;)
        thread_wait(MACHINE_NEVER);
}

/* ---- the hooks of yield.h ---- */

void yield_point(void) {
    if (scheduler.points_left-- != 0)
        return;
    scheduler.points_left = random_below(2 * scheduler.preempt_one_in);
    if (simulation.current->machine != NULL) /* the operator gets here when it sends a signal */
        thread_sleep_ns(random_scale(STEP_NS, PREEMPTION_NS_MAX));
}

void yield_spin(void) {
    thread_sleep_ns(SPIN_NS);
}

/* The thread sleeps in loop_poll instead. */
void yield_sleep(void) {
}

uint64_t yield_random(void) {
    return rng_next(&simulation.rng);
}

uint64_t yield_ticks(void) {
    return ++scheduler.ticks;
}

uintptr_t yield_thread(void) {
    return (uintptr_t)simulation.current;
}

void yield_exit(void) {
    _exit(1);
}

/* ---- event loops ---- */

static struct io **loop_find(const struct io *io) {
    struct io **ios = simulation.current->machine->ios;
    unsigned i = 0;
    while (ios[i] != io)
        must(++i < MACHINE_IOS_MAX);
    return &ios[i];
}

static void loop_close(struct io *io) {
    *loop_find(io) = NULL;
    scheduler.sim_ops->close(io);
}

/* A poll of io_sim.h never sleeps, so the thread sleeps here. Queued sends leave before that. */
static unsigned loop_poll(struct io *io, int64_t timeout_ns) {
    bool *is_woken = &CONTAINER_OF(io, struct sim_io, base)->is_awake;
    int64_t until_ns = timeout_ns < 0 ? MACHINE_NEVER : simulation_now_ns() + timeout_ns;
    for (;;) {
        simulation.current->io = io;
        io_sim_begin_sleep(io);
        thread_wait(until_ns);
        io_sim_end_sleep(io);
        bool is_over = *is_woken || simulation_now_ns() >= until_ns;
        unsigned events = scheduler.sim_ops->poll(io, 0);
        *is_woken = false;
        if (events != 0 || is_over)
            return events;
    }
}

static enum err loop_open([[maybe_unused]] const struct io_options *options, struct io **io_out) {
    must(io_open(&(struct io_options){.backend = io_sim_backend(simulation.sim)}, io_out) == ERR_OK);
    struct io *io = *loop_find(NULL) = *io_out;
    scheduler.sim_ops = io->ops;
    scheduler.loop_ops = *io->ops;
    scheduler.loop_ops.poll = loop_poll;
    scheduler.loop_ops.close = loop_close;
    io->ops = &scheduler.loop_ops;
    return ERR_OK;
}

static const struct io_backend loop_backend = {loop_open};

/* ---- processes ---- */

struct machine *machine_new(void) {
    must(scheduler.machine_count < MACHINES_MAX);
    struct machine *machine = &scheduler.machines[scheduler.machine_count++];
    machine->host = scheduler.machine_count;
    machine->port = MACHINE_FIRST_PORT + (int)machine->host;
    return machine;
}

struct io_fs *machine_disk(const struct machine *machine) {
    return io_sim_fs(simulation.sim, machine->host);
}

struct io_sim_faults *machine_disk_faults(const struct machine *machine) {
    return io_sim_faults(simulation.sim, machine->host);
}

bool machine_has_good_disk(const struct machine *machine) {
    const struct io_sim_faults *disk = machine_disk_faults(machine);
    return disk->capacity_bytes == 0 && disk->fail_writes == 0 && disk->fail_fsyncs == 0 &&
           disk->stall_until_ns <= simulation_now_ns();
}

int64_t machine_wall_ns(const struct machine *machine) {
    return simulation_now_ns() + (WALL_BASE_MS + machine->clock_error_ms) * NS_PER_MS;
}

static void process_require(bool is_done, const struct buf *error) {
    if (is_done)
        return;
    printf("%d cannot start: %.*s\n", simulation.current->machine->port, (int)error->len, error->ptr);
    fflush(stdout);
    abort();
}

/* Does what shards/server/main.c does, without the steps that concern only the operating system. */
static void *process_main(void *ctx) {
    static char name[] = "basalt-server", file[] = MACHINE_CONFIG_FILE, flag[] = "--sentinel";
    char *argv[] = {name, file, flag}, why[256];
    struct machine *machine = ctx;
    struct config config;
    struct buf error = {0};
    struct command_names *names;
    struct gossip_host *gossip = NULL;
    config_init_defaults(&config);
    process_require(
        config_load_args(&config, 2 + machine->is_sentinel, argv, NULL, &error) == CONFIG_ARGS_RUN, &error);
    must(!config.is_sentinel || sentinel_host_configure(&config));
    must(server_rename_commands(&config, &names));
    if (config_cluster(&config)->cluster_enabled)
        process_require((gossip = gossip_host_open(&config, &error)) != NULL, &error);
    struct server *server = server_new_empty(&config, name, why, sizeof why);
    must(server != NULL && logger_open(&server->logger, &config));
    io_sim_attach_server(server, simulation.sim, machine->host);
    server->backend = &loop_backend;
    server->names = names;
    server->gossip = gossip;
    process_require(acl_update_load(server, &error), &error);
    server_add_shards(server);
    for (unsigned i = 0; i < server->shard_count; i++)
        server->shards[i]->conn_balance->is_shuffling = true; /* the clients send few commands */
    server->ticks_per_us = 1;
    machine->server = server;
    _exit(server_run(server, -1));
}

void machine_start(struct machine *machine) {
    must(!machine->is_running && !machine->is_off);
    machine->is_running = true;
    thread_start(process_main, machine)->machine = machine;
}

static void *process_receive_sigterm(void *ctx) {
    const struct machine *machine = ctx;
    while (machine->server == NULL)
        thread_sleep_ms(1);
    shutdown_by_signal(machine->server, SIGTERM);
    return NULL;
}

void machine_terminate(struct machine *machine) {
    if (machine->is_running)
        thread_start(process_receive_sigterm, machine)->machine = machine;
}

void machine_kill(struct machine *machine) {
    for (unsigned i = 0; i < scheduler.thread_count; i++) {
        struct thread *thread = scheduler.threads[i];
        if (thread->machine == machine && thread->coro != NULL && thread != simulation.current)
            thread_end(thread);
    }
    for (unsigned i = 0; i < MACHINE_IOS_MAX; i++) {
        if (machine->ios[i] != NULL)
            io_sim_kill(machine->ios[i], false);
        machine->ios[i] = NULL;
    }
    io_sim_unlock_files(simulation.sim, machine->host);
    io_sim_close_host(simulation.sim, machine->host);
    machine->is_running = machine->is_paused = false;
    machine->server = NULL;
    machine->end_count++;
    thread_notify(machine);
    if (simulation.current->machine == machine)
        thread_wait(MACHINE_NEVER); /* the scheduler ends it */
}

void machine_stall_threads(const struct machine *machine, int64_t ms) {
    for (unsigned i = 0; i < scheduler.thread_count; i++)
        if (scheduler.threads[i]->machine == machine && random_one_in(2))
            scheduler.threads[i]->stalled_until_ns = simulation_now_ns() + ms * NS_PER_MS;
}

/* ---- the network and the power ---- */

static void machine_update_partitions(const struct machine *machine) {
    io_sim_partition_hosts(simulation.sim, machine->host, 0, machine->is_off);
    for (const struct machine *other = scheduler.machines;
         other < scheduler.machines + scheduler.machine_count; other++)
        io_sim_partition_hosts(simulation.sim, machine->host, other->host,
                               machine->is_off || other->is_off || machine->cuts[other->host] != 0);
}

void machine_cut(struct machine *a, struct machine *b, bool is_cut) {
    a->cuts[b->host] = b->cuts[a->host] = is_cut ? a->cuts[b->host] + 1 : a->cuts[b->host] - 1;
    machine_update_partitions(a);
}

void machine_set_power(struct machine *machine, bool is_on) {
    machine->is_off = !is_on;
    machine_update_partitions(machine);
    if (is_on)
        return;
    machine->boot_count++;
    io_sim_power_cut(simulation.sim, machine->host);
    machine_kill(machine);
}

/* ---- files ---- */

static bool read_file(struct io_fs *fs, const char *path, struct buf *text) {
    (void)buf_room(text, 1); /* an empty file has an address too */
    return io_fs_read_file(fs, path, text) == ERR_OK;
}

static enum err write_file(struct io_fs *fs, const char *path, struct bytes text) {
    char temporary[PATH_MAX];
    snprintf(temporary, sizeof temporary, "%s.tmp", path);
    struct atomic_file file = {.fs = fs, .path = path, .temporary = temporary};
    return atomic_file_replace(&file, text);
}

bool machine_read_file(const struct machine *machine, const char *path, struct buf *text) {
    return read_file(machine_disk(machine), path, text);
}

enum err machine_write_file(const struct machine *machine, const char *path, struct bytes text) {
    return write_file(machine_disk(machine), path, text);
}

void machine_install_file(const struct machine *machine, const char *path, struct bytes text) {
    while (machine_write_file(machine, path, text) != ERR_OK)
        thread_sleep_ms(100);
}

struct file_list {
    const char *dir;
    struct buf paths; /* each ends with a null byte */
};

static void file_list_add(void *ctx, const char *name) {
    struct file_list *list = ctx;
    buf_printf(&list->paths, "%s/%s%c", list->dir, name, '\0');
}

static int compare_names(const void *a, const void *b) {
    return strcmp(((const struct archived_file *)a)->name, ((const struct archived_file *)b)->name);
}

/* A real directory has no fixed order, so the files are sorted. */
void archive_pack(struct archive *archive, struct io_fs *fs, const char *dir) {
    struct file_list list = {.dir = dir};
    if (io_fs_list(fs, dir, file_list_add, &list) != ERR_OK)
        return;
    for (size_t at = 0; at < list.paths.len; at += strlen(list.paths.ptr + at) + 1) {
        struct archived_file file = {0};
        snprintf(file.name, sizeof file.name, "%s", strrchr(list.paths.ptr + at, '/') + 1);
        if (read_file(fs, list.paths.ptr + at, &file.text))
            DYNARRAY_PUSH(&archive->files, file);
    }
    if (archive->files.count != 0)
        qsort(archive->files.items, archive->files.count, sizeof *archive->files.items, compare_names);
    buf_deinit(&list.paths);
}

void archive_unpack(const struct archive *archive, struct io_fs *fs, const char *dir) {
    char path[256];
    if (io_fs_mkdir(fs, dir) == ERR_OK)
        must(atomic_file_sync_parent(fs, dir) == ERR_OK);
    for (size_t i = 0; i < archive->files.count; i++) {
        snprintf(path, sizeof path, "%s/%s", dir, archive->files.items[i].name);
        must(write_file(fs, path, buf_bytes(&archive->files.items[i].text)) == ERR_OK);
    }
}

static void delete_files_in(struct io_fs *fs, const char *dir, const char *prefix) {
    struct file_list list = {.dir = dir};
    if (io_fs_list(fs, dir, file_list_add, &list) != ERR_OK)
        return;
    for (size_t at = 0; at < list.paths.len; at += strlen(list.paths.ptr + at) + 1) {
        const char *path = list.paths.ptr + at;
        delete_files_in(fs, path, prefix);
        if (strncmp(path, prefix, strlen(prefix)) == 0 && strcmp(path, MACHINE_CONFIG_FILE) != 0)
            (void)!io_fs_unlink(fs, path); /* a directory stays, empty */
    }
    must(io_fs_sync_dir(fs, dir) == ERR_OK);
    buf_deinit(&list.paths);
}

void machine_delete_files(const struct machine *machine, const char *prefix) {
    delete_files_in(machine_disk(machine), "", prefix);
}
