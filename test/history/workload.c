/* workload.c: the workload table, and shared thread and random number helpers. */
#include "test/history/workload.h"

#include "test/history/wire.h"
#include "test/history/workload_bank.h"
#include "test/history/workload_jobs.h"
#include "test/history/workload_lists.h"
#include "test/workloads/traffic.h"

#include <pthread.h>

const struct workload workload_table[] = {
    {"registers", "MSET, MGET, SET with GET and pipelines of them are strictly serializable",
     .traffic = &traffic_registers, 75},
    {"registers-calls", "the same without pipelines: one command at a time on many connections",
     .traffic = &traffic_registers_calls, 75},
    {"registers-multi", "the same with GETs and SETs inside MULTI and EXEC",
     .traffic = &traffic_registers_multi, 75},
    {"registers-types", "the same for JSON.MSET, JSON.MGET and merges of sketches",
     .traffic = &traffic_registers_types, 75},
    {"lists-multi", "RPUSH and LRANGE inside MULTI and EXEC are strictly serializable", workload_lists_multi},
    {"lists-script", "the same inside scripts, with and without declared keys", workload_lists_script},
    {"bank", "transfers by MULTI, WATCH or a script preserve the total", workload_bank},
    {"bank-flushed", "the same while FLUSHALL and SWAPDB reset the accounts", workload_bank_flushed},
    {"causal", "a client that sees a write also sees the earlier writes of that connection",
     .traffic = &traffic_causal, 100},
    {"counters", "one serial order explains increments by INCR, MULTI and scripts",
     .traffic = &traffic_counters, 100},
    {"ring", "RENAME and RENAMENX never lose, double or tear a token", .traffic = &traffic_ring, 300},
    {"whole", "keys that are set, deleted, flushed and swapped together are seen together",
     .traffic = &traffic_whole, 40},
    {"expiring", "keys of one MSETEX expire together (needs MSETEX)", .traffic = &traffic_expiring, 40},
    {"queues", "blocking pops deliver each element once and lose no wake-up", .traffic = &traffic_queues, 40},
    /* It watches blocked_clients, which counts paused clients too. */
    {"queue-order", "blocked clients are served in FIFO order", NULL, WORKLOAD_QUIET_NOISE,
     &traffic_queue_order, 1},
    {"jobs", "pushes, moves and pops never lose or duplicate a job", workload_jobs},
    {"messages", "PUBLISH in MULTI and scripts is ordered like their writes", .traffic = &traffic_messages,
     60},
    {"lock", "exactly one concurrent MSETNX succeeds, atomically", .traffic = &traffic_lock, 100},
    {"sort", "SORT reads the keys of its patterns atomically", .traffic = &traffic_sort, 40},
    {"watch", "EXEC runs only if its watched key is unchanged", .traffic = &traffic_watch, 40},
    {"admin-registers", "parameters, a user and a function are registers in one serial order with keys", NULL,
     WORKLOAD_NO_NOISE, &admin_registers, 40},
    {"admin-sequence", "administrative commands take effect at their place in the pipeline", NULL,
     WORKLOAD_NO_NOISE, &admin_sequence, 40},
    {"admin-fences",
     "nothing takes effect after CLIENT PAUSE, ACL SETUSER or another command has forbidden it", NULL,
     WORKLOAD_NO_NOISE, &admin_fences, 40},
    {"admin-census", "key counts, KEYS, SCAN and DEBUG DIGEST see lent keys and earlier commands", NULL,
     WORKLOAD_NO_NOISE, &admin_census, 40},
    {"admin-saves", "SAVE and BGSAVE store exactly the earlier writes of their pipeline", NULL,
     WORKLOAD_NO_NOISE, &admin_saves, 40},
};
const int workload_count = sizeof workload_table / sizeof workload_table[0];

uint64_t workload_random(uint64_t *state) {
    uint64_t z = (*state += UINT64_C(0x9e3779b97f4a7c15));
    z = (z ^ (z >> 30)) * UINT64_C(0xbf58476d1ce4e5b9);
    z = (z ^ (z >> 27)) * UINT64_C(0x94d049bb133111eb);
    return z ^ (z >> 31);
}

unsigned workload_below(uint64_t *state, unsigned limit) {
    return (unsigned)(workload_random(state) >> 33) % limit;
}

enum { THREADS_MAX = 64 };

struct thread_start {
    pthread_t id;
    void (*body)(void *context, int index);
    void *context;
    int index;
};

static void *thread_main(void *arg) {
    struct thread_start *start = arg;
    start->body(start->context, start->index);
    return NULL;
}

void workload_run_threads(int threads, void (*body)(void *context, int index), void *context) {
    struct thread_start starts[THREADS_MAX];
    if (threads > THREADS_MAX)
        wire_fail("at most %d threads", THREADS_MAX);
    for (int i = 0; i < threads; i++) {
        starts[i] = (struct thread_start){.body = body, .context = context, .index = i};
        if (pthread_create(&starts[i].id, NULL, thread_main, &starts[i]) != 0)
            wire_fail("cannot start a thread");
    }
    for (int i = 0; i < threads; i++)
        pthread_join(starts[i].id, NULL);
}

bool workload_try(const struct workload_options *options, struct wire *wire,
                  void (*body)(struct wire *wire, void *context), void *context) {
    if (options->has_crash)
        return wire_try(wire, body, context);
    body(wire, context);
    return true;
}

struct client_group {
    const struct workload_options *options;
    void (*body)(void *context, struct wire *wire, int index);
    void *context;
};

struct client_thread {
    const struct client_group *client_group;
    int index;
};

static void run_client(struct wire *wire, void *context) {
    const struct client_thread *thread = context;
    thread->client_group->body(thread->client_group->context, wire, thread->index);
}

static void client_thread(void *context, int index) {
    struct client_thread thread = {context, index};
    struct wire wire;
    wire_open(&wire, thread.client_group->options->port);
    workload_try(thread.client_group->options, &wire, run_client, &thread);
    wire_close(&wire);
}

void workload_run_clients(const struct workload_options *options,
                          void (*body)(void *context, struct wire *wire, int index), void *context) {
    struct client_group client_group = {options, body, context};
    workload_run_threads(options->threads, client_thread, &client_group);
}
