/* rounds.c: an extra coordinator thread starts each round and checks it while the workers wait.
 *
 * In crash mode checking is deferred, so that the crash hits a running round. */
#include "test/history/rounds.h"

#include "test/history/crash.h"
#include "test/history/recovery_check.h"

#include <pthread.h>
#include <stdlib.h>

struct coordinator {
    struct rounds *rounds;
    int per_thread;
    pthread_barrier_t begin, end;
    bool is_over;
    atomic_bool has_crash;
    struct recovery_check recovery_check;
    struct workload_result result;
    FILE *why;
};

/* One thread's share of a round. */
struct part {
    struct coordinator *coordinator;
    uint64_t *random;
    int first;
};

void rounds_pick_keys(const struct rounds *rounds, uint64_t *random, int wanted, int *out) {
    for (int i = 0; i < wanted; i++) {
        bool is_taken = true;
        while (is_taken) {
            out[i] = (int)workload_below(random, (unsigned)rounds->keys);
            is_taken = false;
            for (int j = 0; j < i; j++)
                is_taken |= out[j] == out[i];
        }
    }
}

static void run_part(struct wire *wire, void *context) {
    const struct part *part = context;
    struct coordinator *coordinator = part->coordinator;
    coordinator->rounds->run(coordinator->rounds, wire, part->first, coordinator->per_thread, part->random);
}

static void run_thread(struct coordinator *coordinator, int index) {
    struct rounds *rounds = coordinator->rounds;
    struct wire wire;
    wire_open(&wire, rounds->options->port);
    uint64_t random = rounds->options->seed * 1000 + (uint64_t)index;
    int first = 1 + index * coordinator->per_thread;
    struct part part = {coordinator, &random, first};
    for (;;) {
        pthread_barrier_wait(&coordinator->begin);
        if (coordinator->is_over)
            break;
        for (int i = 0; i < coordinator->per_thread; i++)
            rounds->txns[first + i] = (struct txn){.conn = index + 1};
        if (!workload_try(rounds->options, &wire, run_part, &part))
            atomic_store(&coordinator->has_crash, true);
        pthread_barrier_wait(&coordinator->end);
    }
    wire_close(&wire);
}

/* Completes the round's history, checks it unless in crash mode, and deletes its keys. */
static void end_round(struct wire *wire, void *context) {
    struct coordinator *coordinator = context;
    struct rounds *rounds = coordinator->rounds;
    struct workload_result *result = &coordinator->result;
    result->is_valid = !rounds->finish || rounds->finish(rounds, wire, coordinator->why);
    coordinator->recovery_check.is_finished = true;
    if (!rounds->options->has_crash)
        result->is_valid =
            result->is_valid && check_history(rounds->txns, rounds->txn_count, coordinator->why);
    coordinator->recovery_check.is_flushing = true;
    wire_call(wire, "FLUSHALL");
    coordinator->recovery_check.is_flushing = false;
}

static void coordinate(struct coordinator *coordinator) {
    struct rounds *rounds = coordinator->rounds;
    struct workload_result *result = &coordinator->result;
    struct wire wire;
    uint64_t random = rounds->options->seed;
    int64_t until = wire_now_ns() + (int64_t)(rounds->options->seconds * 1e9);
    wire_open(&wire, rounds->options->port);
    wire_call(&wire, "FLUSHALL");
    crash_begin(rounds->options, &wire);
    while (result->is_valid && (wire_now_ns() < until || result->rounds == 0)) {
        rounds->number = result->rounds++;
        rounds->keys = 2 + (int)workload_below(&random, ROUND_KEYS_MAX - 1);
        pthread_barrier_wait(&coordinator->begin);
        pthread_barrier_wait(&coordinator->end);
        result->commands += rounds->txn_count - 1;
        if (atomic_load(&coordinator->has_crash) ||
            !workload_try(rounds->options, &wire, end_round, coordinator)) {
            result->is_valid = recovery_check_run(&coordinator->recovery_check, &wire, coordinator->why);
            break;
        }
        if (rounds->options->has_crash)
            recovery_check_archive(&coordinator->recovery_check);
    }
    coordinator->is_over = true;
    pthread_barrier_wait(&coordinator->begin);
    wire_close(&wire);
}

static void thread_main(void *context, int index) {
    struct coordinator *coordinator = context;
    if (index == coordinator->rounds->options->threads)
        coordinate(coordinator);
    else
        run_thread(coordinator, index);
}

struct workload_result rounds_run(struct rounds *rounds, FILE *why) {
    int threads = rounds->options->threads;
    struct coordinator coordinator = {.rounds = rounds, .result = {.is_valid = true}, .why = why};
    coordinator.recovery_check.rounds = rounds;
    coordinator.per_thread = ROUND_TXNS / threads;
    rounds->txn_count = 1 + coordinator.per_thread * threads;
    rounds->txns = calloc((size_t)rounds->txn_count + 1, sizeof *rounds->txns);
    pthread_barrier_init(&coordinator.begin, NULL, (unsigned)threads + 1);
    pthread_barrier_init(&coordinator.end, NULL, (unsigned)threads + 1);
    workload_run_threads(threads + 1, thread_main, &coordinator);
    pthread_barrier_destroy(&coordinator.begin);
    pthread_barrier_destroy(&coordinator.end);
    free(rounds->txns);
    recovery_check_deinit(&coordinator.recovery_check);
    return coordinator.result;
}
