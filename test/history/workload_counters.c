/* workload_counters.c: causal order and lost updates on counters.
 *
 * causal: writers increment a and then b, pipelined or not, so b <= a always holds. Readers check this with MGET, or
 * with GET b followed by GET a. Several pairs cover both the same-shard and the cross-shard case.
 *
 * counters: each increment counts exactly once, and a connection reads its own writes.
 *
 * Final and recovered values must match the increments. With appendfsync always, a crash may lose the first of two
 * unacknowledged increments and keep the second; everysec recovers a prefix, so b <= a still holds. */
#include "test/history/workload_counters.h"

#include "test/history/crash.h"

#include <stdatomic.h>
#include <stdlib.h>

enum { PAIRS = 6, COUNTERS = 5, PIPELINE = 10, TALLIES = COUNTERS + 2 * PAIRS };

struct counting {
    const struct workload_options *options;
    int64_t until_ns;
    FILE *why;
    atomic_bool is_broken;
    atomic_long commands;
    struct tally *added[TALLIES]; /* increments of c:*, then a:*, then b:* */
};

static void report(struct counting *counting, const char *text, int64_t a, int64_t b) {
    if (!atomic_exchange(&counting->is_broken, true))
        fprintf(counting->why, "%s: %lld and %lld\n", text, (long long)a, (long long)b);
}

static bool is_running(struct counting *counting) {
    return !atomic_load(&counting->is_broken) && wire_now_ns() < counting->until_ns;
}

static int64_t read_number(struct wire *wire) {
    struct reply reply = wire_read(wire);
    if (reply.kind == REPLY_INTEGER)
        return reply.integer;
    if (reply.kind == REPLY_NULL)
        return 0;
    if (reply.kind != REPLY_BULK)
        wire_fail("not a number: %.*s", (int)reply.size, reply.text);
    return strtoll(reply.text, NULL, 10);
}

static void causal_write(struct counting *counting, struct wire *wire, uint64_t *random) {
    unsigned pair = workload_below(random, PAIRS);
    struct tally *a = counting->added[COUNTERS + pair], *b = counting->added[COUNTERS + PAIRS + pair];
    bool is_pipeline = workload_below(random, 2);
    unsigned padding = is_pipeline ? workload_below(random, 3) : 0;
    wire_add(wire, "INCR a:%u", pair);
    tally_send(a);
    for (unsigned i = 0; i < padding; i++)
        wire_add(wire, "GET pad:%u", workload_below(random, 1000));
    if (!is_pipeline) {
        wire_send(wire);
        wire_read(wire);
        tally_ack(a, true);
    }
    wire_add(wire, "INCR b:%u", pair);
    tally_send(b);
    wire_send(wire);
    if (is_pipeline) {
        wire_read(wire);
        tally_ack(a, true);
    }
    for (unsigned i = 0; i < padding + 1; i++)
        wire_read(wire);
    tally_ack(b, true);
    atomic_fetch_add(&counting->commands, 2 + (long)padding);
}

static void causal_read(struct counting *counting, struct wire *wire, uint64_t *random) {
    unsigned pair = workload_below(random, PAIRS);
    unsigned how = workload_below(random, 4);
    int64_t a, b;
    if (how < 2) {
        wire_add(wire, how == 0 ? "MGET a:%u b:%u" : "MGET b:%u a:%u", pair, pair);
        wire_send(wire);
        wire_read(wire);
        a = read_number(wire);
        b = read_number(wire);
        if (how == 1) {
            int64_t first = a;
            a = b;
            b = first;
        }
    } else {
        wire_add(wire, "GET b:%u", pair);
        if (how == 2) {
            wire_send(wire);
            b = read_number(wire);
            wire_add(wire, "GET a:%u", pair);
            wire_send(wire);
            a = read_number(wire);
        } else {
            wire_add(wire, "GET a:%u", pair);
            wire_send(wire);
            b = read_number(wire);
            a = read_number(wire);
        }
    }
    atomic_fetch_add(&counting->commands, 2);
    if (b > a)
        report(counting, how < 2 ? "MGET saw b ahead of a" : "GET b, GET a saw b ahead of a", b, a);
}

static void causal_thread(void *context, struct wire *wire, int index) {
    struct counting *counting = context;
    uint64_t random = counting->options->seed * 77 + (uint64_t)index;
    while (is_running(counting)) {
        if (index % 2 == 0)
            causal_write(counting, wire, &random);
        else
            causal_read(counting, wire, &random);
    }
}

static void counter_round(struct counting *counting, struct wire *wire, uint64_t *random, int64_t *last) {
    unsigned which[PIPELINE];
    bool is_get[PIPELINE];
    for (int i = 0; i < PIPELINE; i++) {
        which[i] = workload_below(random, COUNTERS);
        is_get[i] = workload_below(random, 3) == 0;
        wire_add(wire, is_get[i] ? "GET c:%u" : "INCR c:%u", which[i]);
        if (!is_get[i])
            tally_send(counting->added[which[i]]);
    }
    wire_send(wire);
    for (int i = 0; i < PIPELINE; i++) {
        int64_t now = read_number(wire);
        int64_t *seen = &last[which[i]];
        if (is_get[i] ? now < *seen : now <= *seen)
            report(counting, "a counter went back on one connection", *seen, now);
        *seen = now;
        if (!is_get[i])
            tally_ack(counting->added[which[i]], true);
    }
    atomic_fetch_add(&counting->commands, PIPELINE);
}

static void counter_thread(void *context, struct wire *wire, int index) {
    struct counting *counting = context;
    int64_t last[COUNTERS] = {0};
    uint64_t random = counting->options->seed * 91 + (uint64_t)index;
    while (is_running(counting))
        counter_round(counting, wire, &random, last);
}

/* Checks the final values. */
static void check_totals(struct counting *counting, struct wire *wire, int64_t safe_ns) {
    int64_t actual[TALLIES];
    for (int i = 0; i < TALLIES; i++) {
        bool is_c = i < COUNTERS;
        wire_add(wire, "GET %c:%d",
                 is_c                   ? 'c'
                 : i < COUNTERS + PAIRS ? 'a'
                                        : 'b',
                 is_c ? i : (i - COUNTERS) % PAIRS);
        wire_send(wire);
        actual[i] = read_number(wire);
        long least = tally_min(counting->added[i], safe_ns);
        if (actual[i] < least || actual[i] > tally_max(counting->added[i]))
            report(counting, "a counter is not what was added to it", actual[i], least);
    }
    for (int i = COUNTERS; i < COUNTERS + PAIRS && safe_ns != INT64_MAX; i++)
        if (actual[i + PAIRS] > actual[i])
            report(counting, "b is ahead of a after a crash", actual[i + PAIRS], actual[i]);
}

static struct workload_result run_counting(const struct workload_options *options, FILE *why,
                                           void (*body)(void *context, struct wire *wire, int index)) {
    struct counting counting = {.options = options, .why = why};
    struct wire wire;
    wire_open(&wire, options->port);
    wire_call(&wire, "FLUSHALL");
    for (int i = 0; i < TALLIES; i++)
        counting.added[i] = tally_new();
    crash_begin(options, &wire);
    counting.until_ns = wire_now_ns() + (int64_t)(options->seconds * 1e9);
    workload_run_clients(options, body, &counting);
    check_totals(&counting, &wire, crash_end(options, &wire));
    wire_close(&wire);
    for (int i = 0; i < TALLIES; i++)
        tally_free(counting.added[i]);
    return (struct workload_result){.is_valid = !atomic_load(&counting.is_broken),
                                    .rounds = 1,
                                    .commands = atomic_load(&counting.commands)};
}

struct workload_result workload_causal(const struct workload_options *options, FILE *why) {
    return run_counting(options, why, causal_thread);
}

struct workload_result workload_counters(const struct workload_options *options, FILE *why) {
    return run_counting(options, why, counter_thread);
}
