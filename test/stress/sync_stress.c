/* sync_stress.c: threads pass plain data through the lock and the stack of core/base/sync.h.
 *
 * Under TSan, correct use must cause no report. The negative controls run only there: each has one data race on a
 * payload, in a child process, which TSan must report. They fail if sync.h shows TSan more order than it promises. */
#include "core/base/sync.h"
#include "test/stress/stress.h"

#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

enum { THREADS = 4, ROUNDS = 20000, TSAN_EXIT_STATUS = 66 };

struct node {
    struct node *next;
    unsigned payload;
};

struct sync_run {
    struct ck_spinlock_fas lock;
    struct ck_stack stack;
    unsigned sum;            /* guarded by the lock */
    atomic_bool has_written; /* relaxed, so that it hides no race */
    struct node nodes[2];
};

static void *exchange_nodes(void *ctx) {
    struct sync_run *run = ctx;
    for (unsigned round = 1; round <= ROUNDS; round++) {
        struct node *node = malloc(sizeof *node);
        must(node != NULL);
        node->payload = 1;
        while (!sync_try_push(&run->stack, node))
            stress_pause();
        if (round % 100 == 1)
            stress_pause(); /* lets another thread take the node, even on one CPU */
        unsigned sum = 0;
        for (struct node *next = sync_take_all(&run->stack); (node = next) != NULL; free(node)) {
            sum += node->payload;
            next = node->next;
        }
        while (!sync_try_lock(&run->lock))
            stress_pause();
        run->sum += sum;
        sync_unlock(&run->lock);
    }
    return NULL;
}

static bool is_each_node_counted(void) {
    struct sync_run run = {0};
    struct stress_threads threads = {0};
    for (unsigned i = 0; i < THREADS; i++)
        stress_start(&threads, exchange_nodes, &run);
    stress_join(&threads);
    return run.sum == THREADS * ROUNDS;
}

/* One thread takes the steps `first`, and then another takes the steps `second`; see take_steps. */
static const struct handover {
    const char *name, *first, *second;
    bool is_ordered;
} handovers[] = {
    {"a write before the push", "wp", "tw", true},
    {"a write under the lock", "lwu", "lwu", true},
    {"a write after the push", "pw", "tw", false},
    {"a write after the unlock", "luw", "lwu", false},
    {"two producers", "wp", "pw", false},
    {"two consumers", "wt", "tw", false},
    {"a write after failing to lock", "wl", "lw", false},
};

static void take_steps(struct sync_run *run, const char *steps, struct node *own) {
    for (; *steps != '\0'; steps++) {
        switch (*steps) {
        case 'w': run->nodes[0].payload++; break;
        case 'p': must(sync_try_push(&run->stack, own)); break;
        case 't': (void)sync_take_all(&run->stack); break;
        case 'l': (void)sync_try_lock(&run->lock); break;
        case 'u': sync_unlock(&run->lock); break;
        }
    }
}

struct handover_run {
    struct sync_run shared;
    const struct handover *handover;
};

static void *take_second_steps(void *ctx) {
    struct handover_run *run = ctx;
    while (!atomic_load_explicit(&run->shared.has_written, memory_order_relaxed))
        stress_pause();
    take_steps(&run->shared, run->handover->second, &run->shared.nodes[1]);
    return NULL;
}

static void run_handover(const struct handover *handover) {
    static struct handover_run run; /* at -O1, clang 14 misses the races if this is a local variable */
    run.handover = handover;
    struct stress_threads threads = {0};
    stress_start(&threads, take_second_steps, &run);
    take_steps(&run.shared, handover->first, &run.shared.nodes[0]);
    atomic_store_explicit(&run.shared.has_written, true, memory_order_relaxed);
    stress_join(&threads);
}

/* Runs one handover in a new process, whose report stays out of the sanitizer logs. */
static bool is_accepted_by_tsan(char *program, unsigned index) {
    pid_t child = fork();
    must(child >= 0);
    if (child == 0) {
        close(STDERR_FILENO);
        execve(program, (char *[]){program, (char[]){(char)('0' + index), '\0'}, NULL},
               (char *[]){(char[]){"TSAN_OPTIONS=symbolize=0"}, NULL});
        abort();
    }
    int status;
    must(waitpid(child, &status, 0) == child);
    must(status == 0 || (WIFEXITED(status) && WEXITSTATUS(status) == TSAN_EXIT_STATUS));
    return status == 0;
}

int main(int argc, char **argv) {
    if (argc > 1) {
        run_handover(&handovers[argv[1][0] - '0']);
        return 0;
    }
    struct stress_tally tally = {0};
    for (unsigned i = 0; i < COUNT_OF(handovers) && STRESS_IS_TSAN; i++)
        stress_expect(&tally, handovers[i].name, is_accepted_by_tsan(argv[0], i), handovers[i].is_ordered);
    stress_expect(&tally, "each node is counted once", is_each_node_counted(), true);
    return stress_end(&tally);
}
