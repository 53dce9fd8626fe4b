/* machine.h: simulated machines, each of which runs one server process, and a scheduler for all their threads.
 *
 * A process runs the server's own start-up, threads and shutdown (server_run). Each thread is a coroutine, and
 * system_calls.c replaces the functions through which it would reach the real machine. The operator and the clients are
 * threads too, on no machine, so they are written as ordinary code that blocks.
 *
 * One simulation runs at a time. It is never freed, so each seed needs a process of its own. */
#pragma once

#include "core/base/buf.h"
#include "core/base/dynarray.h"
#include "core/base/rng.h"
#include "test/sim/io/io_sim.h"

enum { MACHINES_MAX = 16, MACHINE_IOS_MAX = 8, MACHINE_FIRST_PORT = 7000 };

#define MACHINE_NEVER       INT64_MAX
#define MACHINE_CONFIG_FILE "/basalt.conf"

struct machine {
    unsigned host; /* of io_sim.h; also the index of its disk */
    int port;
    bool is_sentinel;
    bool is_running; /* its process exists */
    bool is_paused;  /* as by SIGSTOP */
    bool is_off;
    int64_t clock_error_ms; /* of its wall clock */
    int64_t loaded_at_ms;   /* a process that has files to load answers -LOADING until then */
    unsigned boot_count;
    unsigned end_count;              /* of its processes */
    int exit_status;                 /* of the last process that has ended by itself */
    unsigned cuts[IO_SIM_HOSTS_MAX]; /* by host: the number of partitions that separate the two */
    struct server *server;           /* NULL until the process can receive signals */
    struct io *ios[MACHINE_IOS_MAX];
};

struct thread {
    struct coro *coro;       /* NULL: it has ended */
    struct machine *machine; /* NULL: the operator or a client */
    void *(*run)(void *ctx);
    void *ctx;
    int64_t stalled_until_ns; /* it does not run before then, whatever happens */
    struct buf reply;         /* the last one that it has received (client.h) */

    /* It continues when the first of these happens. */
    int64_t wake_ns;
    struct io *io;     /* has an event or is woken */
    int fd;            /* becomes readable; 0: none */
    const void *event; /* is passed to thread_notify */
};

struct simulation {
    struct io_sim *sim;
    struct rng rng;
    struct thread *current; /* NULL in the scheduler */
    uint64_t log_lines;     /* of all processes; its address is notified for each line */
    uint64_t actions;       /* the calls of simulation_log; its address is notified for each */
    uint64_t saves;         /* of nodes.conf and other small files; its address is notified for each */
    bool is_logging;
};

extern struct simulation simulation;

/* Runs `run` as the first thread, until it returns or simulation_stop is called. `on_send` is as in io_sim.h. */
void simulation_run(uint64_t seed, void *(*run)(void *ctx),
                    void (*on_send)(unsigned from_host, unsigned to_host, struct bytes data));
[[noreturn]] void simulation_stop(void);

int64_t simulation_now_ns(void);
int64_t simulation_now_ms(void);

/* Notes an action of the operator or of a fault. With SIM_LOG, prints it among the lines of the servers. */
void simulation_log(const char *format, ...) ATTR_PRINTF(1, 2);

/* ---- random numbers ---- */

unsigned random_below(unsigned bound);
bool random_one_in(unsigned n);

/* Returns a number from `min` to `max`. Each order of magnitude is equally likely. */
int64_t random_scale(int64_t min, int64_t max);

/* ---- threads ---- */

/* Starts a thread on the caller's machine. */
struct thread *thread_start(void *(*run)(void *ctx), void *ctx);
void thread_join(const struct thread *thread);

/* Blocks until `wake_ns`, or until what the caller has stored in its `io`, `fd` or `event` happens. */
void thread_wait(int64_t wake_ns);
void thread_wait_for_event(const void *event, int64_t wake_ns);
void thread_notify(const void *event);

void thread_sleep_ns(int64_t ns);
void thread_sleep_ms(int64_t ms);

/* ---- machines ---- */

/* Returns a new machine with an empty disk. */
struct machine *machine_new(void);

struct io_fs *machine_disk(const struct machine *machine);
struct io_sim_faults *machine_disk_faults(const struct machine *machine);

/* True if the disk is neither full, nor failing, nor hung. */
bool machine_has_good_disk(const struct machine *machine);

int64_t machine_wall_ns(const struct machine *machine);

/* Starts a process from MACHINE_CONFIG_FILE. */
void machine_start(struct machine *machine);

/* Sends SIGTERM. */
void machine_terminate(struct machine *machine);

/* Ends the process as SIGKILL does. A thread of that process does not return from it. */
void machine_kill(struct machine *machine);

/* Keeps a random half of the process's threads from running for that long. */
void machine_stall_threads(const struct machine *machine, int64_t ms);

/* Turning the power off ends the process, loses unsynced data, and leaves the peers without an answer. */
void machine_set_power(struct machine *machine, bool is_on);

/* Begins or ends a partition. Partitions may overlap. */
void machine_cut(struct machine *a, struct machine *b, bool is_cut);

/* ---- files ---- */

/* Reads a whole file into the empty `text`. */
bool machine_read_file(const struct machine *machine, const char *path, struct buf *text);

/* Replaces a file atomically and durably. */
enum err machine_write_file(const struct machine *machine, const char *path, struct bytes text);

/* Like machine_write_file, for the operator, who waits until the disk works. */
void machine_install_file(const struct machine *machine, const char *path, struct bytes text);

/* The files of one directory, in memory. */
struct archived_file {
    char name[96];
    struct buf text;
};

struct archive {
    struct DYNARRAY(struct archived_file) files;
};

/* Adds the files of a directory, without its subdirectories. */
void archive_pack(struct archive *archive, struct io_fs *fs, const char *dir);

/* Writes the files durably, and creates the directory if it is missing. The disk must work. */
void archive_unpack(const struct archive *archive, struct io_fs *fs, const char *dir);

/* Durably deletes all files except MACHINE_CONFIG_FILE whose path begins with `prefix`. */
void machine_delete_files(const struct machine *machine, const char *prefix);
