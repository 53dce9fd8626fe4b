/* workload_bank.c: transfers between accounts on several shards must preserve the total.
 *
 * Transfers use MULTI with DECRBY and INCRBY, optimistic locking with WATCH, or a script with or without declared
 * keys. Audits sum the accounts with MGET, MULTI or a script. A counter incremented with WATCH, GET and SET must
 * equal the number of successful EXECs.
 *
 * The flushed variant has no counter. It periodically resets all accounts in one MULTI, using FLUSHALL or SWAPDB. If
 * that fails to invalidate a WATCH, the total changes. */
#include "test/history/workload_bank.h"

#include "test/history/crash.h"

#include <stdatomic.h>
#include <stdlib.h>

enum { ACCOUNTS = 6, START = 1000 };

struct bank {
    const struct workload_options *options;
    int64_t until_ns;
    FILE *why;
    bool is_flushed;
    atomic_bool is_broken;
    atomic_long commands;
    struct tally *increments;
};

static void report(struct bank *bank, const char *text, int64_t actual, int64_t expected) {
    if (!atomic_exchange(&bank->is_broken, true))
        fprintf(bank->why, "%s: %lld, not %lld\n", text, (long long)actual, (long long)expected);
}

static int64_t read_number(struct wire *wire) {
    struct reply reply = wire_read(wire);
    if (reply.kind == REPLY_INTEGER)
        return reply.integer;
    if (reply.kind != REPLY_BULK)
        wire_fail("not a balance: %.*s", (int)reply.size, reply.text);
    return strtoll(reply.text, NULL, 10);
}

static void read_many(struct wire *wire, int count) {
    for (int i = 0; i < count; i++) {
        struct reply reply = wire_read(wire);
        if (reply.kind == REPLY_ERROR)
            wire_fail("refused: %.*s", (int)reply.size, reply.text);
    }
}

static void transfer_by_multi(struct wire *wire, unsigned from, unsigned to, unsigned amount) {
    wire_add(wire, "MULTI");
    wire_add(wire, "DECRBY acct:%u %u", from, amount);
    wire_add(wire, "INCRBY acct:%u %u", to, amount);
    wire_add(wire, "EXEC");
    wire_send(wire);
    read_many(wire, 4 + 2);
}

/* wire_add splits arguments at spaces, so the scripts contain none. */
static void transfer_by_script(struct wire *wire, unsigned from, unsigned to, unsigned amount,
                               bool is_declared) {
    if (is_declared)
        wire_add(wire,
                 "EVAL redis.call('decrby',KEYS[1],ARGV[1])redis.call('incrby',KEYS[2],ARGV[1]) 2 "
                 "acct:%u acct:%u %u",
                 from, to, amount);
    else
        wire_add(wire,
                 "EVAL redis.call('decrby',ARGV[1],ARGV[3])redis.call('incrby',ARGV[2],ARGV[3]) 0 "
                 "acct:%u acct:%u %u",
                 from, to, amount);
    wire_send(wire);
    read_many(wire, 1);
}

#define NEW_ACCOUNTS "MSET acct:0 1000 acct:1 1000 acct:2 1000 acct:3 1000 acct:4 1000 acct:5 1000"

static void reset_accounts(struct wire *wire, bool by_swapping) {
    wire_add(wire, "MULTI");
    if (by_swapping)
        wire_add(wire, "SELECT 1");
    wire_add(wire, by_swapping ? "FLUSHDB" : "FLUSHALL");
    wire_add(wire, NEW_ACCOUNTS);
    if (by_swapping) {
        wire_add(wire, "SWAPDB 0 1");
        wire_add(wire, "SELECT 0");
    }
    wire_add(wire, "EXEC");
    wire_send(wire);
    read_many(wire, 2 * (by_swapping ? 5 : 2) + 2);
}

static void transfer_by_watch(struct wire *wire, unsigned from, unsigned to, unsigned amount) {
    wire_add(wire, "WATCH acct:%u acct:%u", from, to);
    wire_add(wire, "MGET acct:%u acct:%u", from, to);
    wire_send(wire);
    read_many(wire, 2);
    int64_t old_from = read_number(wire);
    int64_t old_to = read_number(wire);
    wire_add(wire, "MULTI");
    wire_add(wire, "SET acct:%u %lld", from, (long long)(old_from - amount));
    wire_add(wire, "SET acct:%u %lld", to, (long long)(old_to + amount));
    wire_add(wire, "EXEC");
    wire_send(wire);
    read_many(wire, 3);
    if (wire_read(wire).kind == REPLY_ARRAY)
        read_many(wire, 2);
}

static void increment_counter(struct bank *bank, struct wire *wire) {
    wire_add(wire, "WATCH counter");
    wire_add(wire, "GET counter");
    wire_send(wire);
    read_many(wire, 1);
    int64_t now = read_number(wire);
    wire_add(wire, "MULTI");
    wire_add(wire, "SET counter %lld", (long long)now + 1);
    wire_add(wire, "EXEC");
    tally_send(bank->increments);
    wire_send(wire);
    read_many(wire, 2);
    bool is_incremented = wire_read(wire).kind == REPLY_ARRAY;
    tally_ack(bank->increments, is_incremented);
    if (is_incremented)
        read_many(wire, 1);
}

static void audit(struct bank *bank, struct wire *wire, uint64_t *random) {
    unsigned how = workload_below(random, 5);
    int64_t sum = 0;
    if (how == 0) {
        wire_add(wire, "MGET acct:0 acct:1 acct:2 acct:3 acct:4 acct:5");
        wire_send(wire);
        read_many(wire, 1);
    } else if (how == 4) {
        wire_add(wire,
                 "EVAL return\tredis.call('mget',unpack(KEYS)) 6 acct:0 acct:1 acct:2 acct:3 acct:4 acct:5");
        wire_send(wire);
        read_many(wire, 1);
    } else {
        wire_add(wire, "MULTI");
        if (how == 1)
            wire_add(wire, "DBSIZE");
        for (unsigned i = 0; i < ACCOUNTS; i++)
            wire_add(wire, "GET acct:%u", i);
        wire_add(wire, "EXEC");
        wire_send(wire);
        read_many(wire, 1 + ACCOUNTS + 1 + (how == 1 ? 2 : 0));
    }
    for (unsigned i = 0; i < ACCOUNTS; i++)
        sum += read_number(wire);
    if (sum != (int64_t)ACCOUNTS * START)
        report(bank,
               how == 0   ? "the sum by MGET"
               : how == 4 ? "the sum by a script"
                          : "the sum by MULTI",
               sum, (int64_t)ACCOUNTS * START);
}

static void bank_thread(void *context, struct wire *wire, int index) {
    struct bank *bank = context;
    uint64_t random = bank->options->seed * 31 + (uint64_t)index;
    while (!atomic_load(&bank->is_broken) && wire_now_ns() < bank->until_ns) {
        unsigned from = workload_below(&random, ACCOUNTS);
        unsigned to = (from + 1 + workload_below(&random, ACCOUNTS - 1)) % ACCOUNTS;
        unsigned amount = 1 + workload_below(&random, 9);
        switch (workload_below(&random, 7)) {
        case 0:
            if (!bank->is_flushed)
                increment_counter(bank, wire);
            else
                reset_accounts(wire, workload_below(&random, 2) != 0);
            break;
        case 1: audit(bank, wire, &random); break;
        case 2:
        case 3: transfer_by_watch(wire, from, to, amount); break;
        case 4: transfer_by_script(wire, from, to, amount, workload_below(&random, 3) != 0); break;
        default: transfer_by_multi(wire, from, to, amount); break;
        }
        atomic_fetch_add(&bank->commands, 4);
    }
}

static struct workload_result run_bank(const struct workload_options *options, FILE *why, bool is_flushed) {
    struct bank bank = {.options = options, .why = why, .is_flushed = is_flushed, .increments = tally_new()};
    struct wire wire;
    uint64_t random = options->seed;
    wire_open(&wire, options->port);
    wire_call(&wire, "FLUSHALL");
    wire_call(&wire, "SET counter 0");
    wire_call(&wire, NEW_ACCOUNTS);
    crash_begin(options, &wire);
    bank.until_ns = wire_now_ns() + (int64_t)(options->seconds * 1e9);
    workload_run_clients(options, bank_thread, &bank);
    int64_t safe_ns = crash_end(options, &wire);
    audit(&bank, &wire, &random);
    if (!is_flushed) {
        wire_add(&wire, "GET counter");
        wire_send(&wire);
        int64_t counted = read_number(&wire);
        long least = tally_min(bank.increments, safe_ns);
        if (counted < least || counted > tally_max(bank.increments))
            report(&bank, "the counter", counted, least);
    }
    wire_close(&wire);
    tally_free(bank.increments);
    return (struct workload_result){
        .is_valid = !atomic_load(&bank.is_broken), .rounds = 1, .commands = atomic_load(&bank.commands)};
}

struct workload_result workload_bank(const struct workload_options *options, FILE *why) {
    return run_bank(options, why, false);
}

struct workload_result workload_bank_flushed(const struct workload_options *options, FILE *why) {
    return run_bank(options, why, true);
}
