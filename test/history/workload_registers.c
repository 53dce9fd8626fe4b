/* workload_registers.c: random MSET, MGET, GET, SET and SET ... GET on a few keys.
 *
 * One variant uses MULTI, sometimes with ECHO or DBSIZE to force another execution path. SET ... GET reveals the
 * order of writes. sent_ns is taken before the send and replied_ns after the read, so timing causes no false
 * positives. */
#include "test/history/workload_registers.h"

#include "test/history/rounds.h"

#include <stdlib.h>
#include <string.h>

enum { PIPELINE_MAX = 12 };

struct registers {
    int pipeline_max;
    bool has_multi;
    char *wrapping; /* enum wrapping of each transaction */
};

enum wrapping { WRAP_NONE, WRAP_MULTI, WRAP_MULTI_ECHO, WRAP_MULTI_DBSIZE, WRAP_COUNT };

static void add_keys(struct wire *wire, const struct rounds *round, struct txn *txn, bool is_write, int value,
                     uint64_t *random, int wanted) {
    char line[512];
    int keys[CHECK_PART_MAX];
    int size = snprintf(line, sizeof line, "%s", is_write ? "MSET" : "MGET");
    rounds_pick_keys(round, random, wanted, keys);
    for (int i = 0; i < wanted; i++) {
        size += snprintf(line + size, sizeof line - (size_t)size, " e%ld:%d", round->number, keys[i]);
        if (is_write) {
            size += snprintf(line + size, sizeof line - (size_t)size, " %d", value);
            txn->write[txn->writes++] = (struct access){keys[i], value};
        } else {
            txn->read[txn->reads++] = (struct access){keys[i], 0};
        }
    }
    wire_add(wire, "%s", line);
}

/* Adds GETs of some keys and then SETs of some, as one transaction. */
static void add_multi(struct wire *wire, const struct rounds *round, struct txn *txn, int value,
                      uint64_t *random, enum wrapping wrapping) {
    int keys[CHECK_PART_MAX];
    int most = round->keys < CHECK_PART_MAX ? round->keys : CHECK_PART_MAX;
    txn->reads = (int)workload_below(random, (unsigned)most + 1);
    txn->writes = (int)workload_below(random, (unsigned)most + 1);
    wire_add(wire, "MULTI");
    if (wrapping == WRAP_MULTI_ECHO)
        wire_add(wire, "ECHO x");
    if (wrapping == WRAP_MULTI_DBSIZE)
        wire_add(wire, "DBSIZE");
    rounds_pick_keys(round, random, txn->reads, keys);
    for (int i = 0; i < txn->reads; i++) {
        wire_add(wire, "GET e%ld:%d", round->number, keys[i]);
        txn->read[i] = (struct access){keys[i], 0};
    }
    rounds_pick_keys(round, random, txn->writes, keys);
    for (int i = 0; i < txn->writes; i++) {
        wire_add(wire, "SET e%ld:%d %d", round->number, keys[i], value);
        txn->write[i] = (struct access){keys[i], value};
    }
    wire_add(wire, "EXEC");
}

/* Adds one random transaction to the pipeline. */
static void add_txn(struct wire *wire, const struct rounds *round, struct txn *txn, int value,
                    uint64_t *random) {
    unsigned what = workload_below(random, 100);
    int most = round->keys < CHECK_PART_MAX ? round->keys : CHECK_PART_MAX;
    int key = (int)workload_below(random, (unsigned)round->keys);
    if (what < 25) {
        add_keys(wire, round, txn, true, value, random, 2 + (int)workload_below(random, (unsigned)most - 1));
    } else if (what < 55) {
        add_keys(wire, round, txn, false, value, random, 2 + (int)workload_below(random, (unsigned)most - 1));
    } else if (what < 70) {
        wire_add(wire, "GET e%ld:%d", round->number, key);
        txn->read[txn->reads++] = (struct access){key, 0};
    } else {
        bool gets = what < 85;
        wire_add(wire, gets ? "SET e%ld:%d %d GET" : "SET e%ld:%d %d", round->number, key, value);
        txn->write[txn->writes++] = (struct access){key, value};
        if (gets)
            txn->read[txn->reads++] = (struct access){key, 0};
    }
}

static int read_value(struct wire *wire) {
    struct reply reply = wire_read(wire);
    if (reply.kind == REPLY_NULL)
        return 0;
    if (reply.kind != REPLY_BULK)
        wire_fail("not a value: %.*s", (int)reply.size, reply.text);
    return (int)strtol(reply.text, NULL, 10);
}

static void read_multi(struct wire *wire, struct txn *txn, enum wrapping wrapping) {
    int64_t expected = txn->reads + txn->writes + (wrapping != WRAP_MULTI);
    for (int64_t i = 0; i < 1 + expected; i++)
        wire_read(wire); /* OK, QUEUED ... */
    struct reply reply = wire_read(wire);
    if (reply.kind != REPLY_ARRAY || reply.integer != expected)
        wire_fail("unexpected reply of EXEC: %.*s", (int)reply.size, reply.text);
    if (wrapping != WRAP_MULTI)
        wire_read(wire);
    for (int i = 0; i < txn->reads; i++)
        txn->read[i].value = read_value(wire);
    for (int i = 0; i < txn->writes; i++)
        wire_read(wire);
    txn->replied_ns = wire_now_ns();
}

static void read_txn(struct wire *wire, struct txn *txn, enum wrapping wrapping) {
    if (wrapping != WRAP_NONE) {
        read_multi(wire, txn, wrapping);
        return;
    }
    if (txn->reads == 0 || (txn->writes == 0 && txn->reads > 1)) {
        struct reply reply = wire_read(wire);
        if (txn->reads == 0 ? reply.kind != REPLY_STATUS : reply.kind != REPLY_ARRAY)
            wire_fail("unexpected reply: %.*s", (int)reply.size, reply.text);
    }
    for (int i = 0; i < txn->reads; i++)
        txn->read[i].value = read_value(wire);
    txn->replied_ns = wire_now_ns();
}

static int observe(struct rounds *round, struct wire *wire, int key, FILE *why) {
    wire_add(wire, "GET e%ld:%d", round->number, key);
    wire_send(wire);
    (void)why; /* check_history detects invalid values */
    return read_value(wire);
}

/* Reads all keys, starting when the first write of the round has arrived. */
static void read_replica(const struct rounds *round, struct wire *wire, struct txn *txns, int total) {
    char line[512] = "MGET";
    for (int key = 0; key < round->keys; key++)
        snprintf(line + strlen(line), sizeof line - strlen(line), " e%ld:%d", round->number, key);
    bool has_data = false;
    for (struct txn *txn = txns; txn < txns + total; txn += has_data) {
        txn->reads = round->keys;
        txn->sent_ns = wire_now_ns();
        wire_add(wire, "%s", line);
        wire_send(wire);
        read_txn(wire, txn, WRAP_NONE);
        for (int key = 0; key < round->keys; key++) {
            txn->read[key].key = key;
            has_data |= txn->read[key].value != 0;
        }
    }
}

static void run_part(struct rounds *round, struct wire *wire, int first, int total, uint64_t *random) {
    const struct registers *registers = round->context;
    if (round->txns[first].is_on_replica) {
        read_replica(round, wire, round->txns + first, total);
        return;
    }
    for (int done = 0; done < total;) {
        int wanted = 1 + (int)workload_below(random, (unsigned)registers->pipeline_max);
        int count = wanted < total - done ? wanted : total - done;
        struct txn *txns = round->txns + first + done;
        char *wrapping = registers->wrapping + first + done;
        for (int i = 0; i < count; i++) {
            int value = first + done + i;
            bool is_multi = registers->has_multi && workload_below(random, 3) != 0;
            wrapping[i] = (char)(is_multi ? 1 + workload_below(random, WRAP_COUNT - 1) : WRAP_NONE);
            if (is_multi)
                add_multi(wire, round, &txns[i], value, random, (enum wrapping)wrapping[i]);
            else
                add_txn(wire, round, &txns[i], value, random);
        }
        int64_t now = wire_now_ns();
        for (int i = 0; i < count; i++)
            txns[i].sent_ns = now;
        wire_send(wire);
        for (int i = 0; i < count; i++)
            read_txn(wire, &txns[i], (enum wrapping)wrapping[i]);
        done += count;
    }
}

static struct workload_result run_registers(const struct workload_options *options, FILE *why,
                                            int pipeline_max, bool has_multi) {
    struct registers registers = {.pipeline_max = pipeline_max, .has_multi = has_multi};
    struct rounds rounds = {.options = options, .run = run_part, .observe = observe, .context = &registers};
    registers.wrapping = calloc(ROUND_TXNS + 1, 1);
    struct workload_result result = rounds_run(&rounds, why);
    free(registers.wrapping);
    return result;
}

struct workload_result workload_registers(const struct workload_options *options, FILE *why) {
    return run_registers(options, why, PIPELINE_MAX, false);
}

struct workload_result workload_registers_calls(const struct workload_options *options, FILE *why) {
    return run_registers(options, why, 1, false);
}

struct workload_result workload_registers_multi(const struct workload_options *options, FILE *why) {
    return run_registers(options, why, PIPELINE_MAX / 4, true);
}
