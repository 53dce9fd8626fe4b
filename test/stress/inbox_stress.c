/* inbox_stress.c: several producers and one consumer on an inbox. Checks that no message is lost, each producer's
 * order is preserved, and writes before a push are visible. Producers use their lane whenever the rules for a reply
 * allow it, and otherwise the stack.
 *
 * Negative control: two concurrent consumers must break the order. */
#include "core/base/mem.h"
#include "shards/runtime/inbox.h"
#include "test/stress/stress.h"

#include <stdatomic.h>

enum { PRODUCERS = 4, MESSAGES = STRESS_IS_TSAN ? 150000 : 1000000 };

enum { LANE_STEP = 5 }; /* so that some tails share a word, and some do not */

/* A producer that never paused would rarely find the stack drained, so it pauses between its first bursts. */
enum { BURST_MESSAGES = INBOX_LANE_SLOTS + 5, PAUSED_MESSAGES = 20000 };

struct numbered {
    struct message message;
    unsigned producer;
    unsigned number;
    unsigned check; /* a plain field, written before the push */
};

struct inbox_run {
    struct inbox *inbox;
    bool uses_lanes; /* not with two consumers, which would take a message twice */
    atomic_uint last[PRODUCERS];
    atomic_uint arrived;
    atomic_bool is_broken;
};

struct producer {
    struct inbox_run *run;
    unsigned index;
};

static void *produce(void *ctx) {
    struct producer *p = ctx;
    unsigned in_slot[INBOX_LANE_SLOTS] = {0}; /* the number of the last message in each slot */
    uint8_t position = 0;
    for (unsigned n = 1; n <= MESSAGES; n++) {
        struct numbered *m = mem_zalloc(sizeof *m);
        *m = (struct numbered){.producer = p->index, .number = n, .check = n * 2654435761u};
        unsigned *slot = &in_slot[position % INBOX_LANE_SLOTS];
        if (p->run->uses_lanes && *slot <= atomic_load(&p->run->last[p->index]) &&
            inbox_is_stack_drained(p->run->inbox)) {
            *slot = n;
            inbox_push_lane(p->run->inbox, p->index * LANE_STEP, position++, &m->message);
        } else {
            inbox_push(p->run->inbox, &m->message);
        }
        if (p->run->uses_lanes && n % BURST_MESSAGES == 0 && n < PAUSED_MESSAGES)
            stress_pause();
    }
    return NULL;
}

static void *consume(void *ctx) {
    struct inbox_run *run = ctx;
    while (atomic_load(&run->arrived) < PRODUCERS * MESSAGES) {
        struct message *message = inbox_take(run->inbox);
        if (!message)
            stress_pause();
        while (message) {
            struct numbered *m = (struct numbered *)(void *)message;
            message = message->next;
            unsigned before = atomic_exchange(&run->last[m->producer], m->number);
            if (before + 1 != m->number || m->check != m->number * 2654435761u)
                atomic_store(&run->is_broken, true);
            mem_free(m);
            atomic_fetch_add(&run->arrived, 1);
        }
    }
    return NULL;
}

static bool inbox_holds(unsigned consumers) {
    struct inbox_run run = {.inbox = inbox_new(PRODUCERS * LANE_STEP), .uses_lanes = consumers == 1};
    struct producer producers[PRODUCERS];
    struct stress_threads threads = {0};
    for (unsigned i = 0; i < PRODUCERS; i++) {
        producers[i] = (struct producer){&run, i};
        stress_start(&threads, produce, &producers[i]);
    }
    for (unsigned i = 0; i < consumers; i++)
        stress_start(&threads, consume, &run);
    stress_join(&threads);
    bool ok = !atomic_load(&run.is_broken) && inbox_is_empty(run.inbox);
    inbox_free(run.inbox);
    return ok;
}

int main(void) {
    struct stress_tally tally = {0};
    stress_expect(&tally, "one consumer", inbox_holds(1), true);
    stress_expect_broken(&tally, "two consumers at once", inbox_holds, 2);
    return stress_end(&tally);
}
