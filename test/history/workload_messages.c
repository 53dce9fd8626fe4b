/* workload_messages.c: each transaction increments a counter and publishes its own number. The next command of the
 * pipeline publishes that number again.
 *
 * Every subscriber must receive the transactions' messages in the order of the counter, each before its repetition, and
 * must then find the increment. Every PUBLISH must count all subscribers. */
#include "test/history/workload_messages.h"

#include "test/history/wire.h"

#include <stdatomic.h>
#include <stdlib.h>

enum { SUBSCRIBERS = 3, WRITERS_MAX = 16, TXNS_PER_WRITER = 60, TXNS_MAX = WRITERS_MAX * TXNS_PER_WRITER };

/* wire_add splits arguments at spaces, so the script uses tabs. */
static const char script[] = "local\tn=redis.call('incr',KEYS[1])\tredis.call('incr',ARGV[2])\t"
                             "return\t{n,redis.call('publish','txn',ARGV[1])}";

struct round {
    const struct workload_options *options;
    FILE *why;
    long number;
    int txn_count;
    struct wire subscribers[SUBSCRIBERS];
    int64_t counter[TXNS_MAX];               /* by transaction: what its INCR returned */
    int64_t position[SUBSCRIBERS][TXNS_MAX]; /* by transaction: the rank of its message, from 1 */
    atomic_bool is_broken;
};

static void report(struct round *round, const char *text, int64_t expected, int64_t actual) {
    if (!atomic_exchange(&round->is_broken, true))
        fprintf(round->why, "%s: expected %lld, got %lld\n", text, (long long)expected, (long long)actual);
}

/* Returns the number of commands. The integers in their replies are the counter, others, and the receivers. */
static int add_txn(struct wire *wire, int id, unsigned style) {
    if (style < 3) { /* on one shard, with lent keys, with an undeclared key */
        wire_add(wire, "EVAL %s %s %d %s", script, style == 1 ? "2 {m}n other" : "1 {m}n", id,
                 style == 0 ? "{m}other" : "other");
        return 1;
    }
    bool is_watched = style == 3 || style == 4;
    if (is_watched)
        wire_add(wire, style == 3 ? "WATCH {m}unused" : "WATCH unused");
    wire_add(wire, "MULTI");
    if (style == 5) {
        wire_add(wire, "EVAL %s 1 {m}n %d {m}other", script, id);
    } else {
        wire_add(wire, "INCR {m}n");
        wire_add(wire, style == 6 ? "INCR other" : "INCR {m}other");
        wire_add(wire, "PUBLISH txn %d", id);
    }
    wire_add(wire, "EXEC");
    return is_watched + (style == 5 ? 3 : 5);
}

static void write_txns(struct round *round, struct wire *wire, int writer) {
    uint64_t random = round->options->seed * 131 + (uint64_t)round->number * WRITERS_MAX + (uint64_t)writer;
    for (int id = writer * TXNS_PER_WRITER; id < (writer + 1) * TXNS_PER_WRITER; id++) {
        int64_t receivers = 0;
        int replies = add_txn(wire, id, workload_below(&random, 8));
        wire_add(wire, "PUBLISH again %d", id);
        wire_send(wire);
        for (; replies > 0; replies--) {
            struct reply reply = wire_read(wire);
            if (reply.kind == REPLY_ERROR)
                wire_fail("a transaction failed: %.*s", (int)reply.size, reply.text);
            if (reply.kind == REPLY_ARRAY)
                replies += (int)reply.integer;
            if (reply.kind == REPLY_INTEGER && round->counter[id] == 0)
                round->counter[id] = reply.integer;
            receivers = reply.integer;
        }
        wire_read(wire);
        if (receivers != SUBSCRIBERS)
            report(round, "receivers", SUBSCRIBERS, receivers);
    }
}

static void receive(struct round *round, struct wire *wire, int subscriber) {
    struct wire *messages = &round->subscribers[subscriber];
    int64_t received = 0;
    for (int i = 0; i < 2 * round->txn_count; i++) {
        for (int64_t skipped = wire_read(messages).integer - 2; skipped > 0; skipped--)
            wire_read(messages);
        bool is_repetition = wire_read(messages).text[0] == 'a';
        long id = strtol(wire_read(messages).text, NULL, 10);
        int64_t *position = &round->position[subscriber][id];
        if ((*position != 0) != is_repetition)
            report(round, "earlier messages of the transaction", is_repetition, *position != 0);
        if (is_repetition)
            continue;
        *position = ++received;
        struct reply counter = wire_call(wire, "GET {m}n");
        int64_t value = counter.kind == REPLY_BULK ? strtol(counter.text, NULL, 10) : 0;
        if (value < received)
            report(round, "the counter after a message, at least", received, value);
    }
}

static void client_thread(void *context, struct wire *wire, int index) {
    if (index < SUBSCRIBERS)
        receive(context, wire, index);
    else
        write_txns(context, wire, index - SUBSCRIBERS);
}

static void run_round(struct round *round) {
    for (int s = 0; s < SUBSCRIBERS; s++) {
        struct wire *wire = &round->subscribers[s];
        wire_open(wire, round->options->port);
        wire_add(wire, s == 0 ? "PSUBSCRIBE tx? agai?" : "SUBSCRIBE txn again");
        wire_send(wire);
        for (int i = 0; i < 8; i++)
            wire_read(wire);
    }
    workload_run_clients(round->options, client_thread, round);
    for (int s = 0; s < SUBSCRIBERS; s++) {
        for (int id = 0; id < round->txn_count; id++)
            if (round->position[s][id] != round->counter[id])
                report(round, "the position of a message", round->counter[id], round->position[s][id]);
        wire_call(&round->subscribers[s], "RESET"); /* the next round must not count it */
        wire_close(&round->subscribers[s]);
    }
}

struct workload_result workload_messages(const struct workload_options *options, FILE *why) {
    struct workload_result result = {.is_valid = true};
    struct workload_options own = *options;
    int writers = options->threads < WRITERS_MAX ? options->threads : WRITERS_MAX;
    own.threads = SUBSCRIBERS + writers;
    struct wire wire;
    wire_open(&wire, options->port);
    int64_t until_ns = wire_now_ns() + (int64_t)(options->seconds * 1e9);
    while (result.is_valid && wire_now_ns() < until_ns) {
        struct round round = {
            .options = &own, .why = why, .number = result.rounds++, .txn_count = writers * TXNS_PER_WRITER};
        wire_call(&wire, "DEL {m}n");
        run_round(&round);
        result.commands += 2 * round.txn_count;
        result.is_valid = !atomic_load(&round.is_broken);
    }
    wire_close(&wire);
    return result;
}
