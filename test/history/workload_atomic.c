/* workload_atomic.c: a group of keys that always change together.
 *
 * Writers use MSET, DEL, FLUSHALL, FLUSHDB and SWAPDB. MGET, EXISTS, KEYS and DBSIZE must see either no keys or all
 * keys with one value.
 *
 * The expiring variant uses MSETEX or MULTI with a TTL of a few milliseconds. It omits DBSIZE which, as in Redis,
 * counts expired keys until they are deleted. */
#include "test/history/workload_atomic.h"

#include "test/history/crash.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

enum { GROUP_KEYS = 6 };

struct group {
    const struct workload_options *options;
    int64_t until_ns;
    FILE *why;
    bool is_expiring;
    atomic_bool is_broken;
    atomic_long commands;
    atomic_long value;
};

static void report(struct group *group, const char *text, long long actual) {
    if (!atomic_exchange(&group->is_broken, true))
        fprintf(group->why, "%s: %lld of %d\n", text, actual, GROUP_KEYS);
}

static void add_group(struct wire *wire, const char *head, long value, const char *tail) {
    char line[512];
    int size = snprintf(line, sizeof line, "%s", head);
    for (int i = 0; i < GROUP_KEYS; i++) {
        size += snprintf(line + size, sizeof line - (size_t)size, " w:%d", i);
        if (value)
            size += snprintf(line + size, sizeof line - (size_t)size, " %ld", value);
    }
    wire_add(wire, "%s%s", line, tail);
}

static void add_change(struct group *group, struct wire *wire, uint64_t *random) {
    unsigned what = workload_below(random, 20);
    char head[32];
    snprintf(head, sizeof head, "MSETEX %d", GROUP_KEYS);
    if (what < 12 && group->is_expiring)
        add_group(wire, head, atomic_fetch_add(&group->value, 1) + 1,
                  what % 3 == 0   ? " PX 1"
                  : what % 3 == 1 ? " PX 3"
                                  : " PX 6");
    else if (what < 12)
        add_group(wire, "MSET", atomic_fetch_add(&group->value, 1) + 1, "");
    else if (what < 15)
        add_group(wire, what == 14 ? "UNLINK" : "DEL", 0, "");
    else if (what < 17)
        wire_add(wire, what == 15 ? "FLUSHALL" : "FLUSHDB");
    else
        wire_add(wire, "SWAPDB 0 1");
}

/* Runs `command key tail` for each key in one transaction, and leaves the reply to EXEC to be read. */
static void send_multi(struct wire *wire, const char *command, const char *tail) {
    wire_add(wire, "MULTI");
    for (int i = 0; i < GROUP_KEYS; i++)
        wire_add(wire, "%s w:%d%s", command, i, tail);
    wire_add(wire, "EXEC");
    wire_send(wire);
    for (int i = 0; i <= GROUP_KEYS; i++)
        wire_read(wire);
}

static void change(struct group *group, struct wire *wire, uint64_t *random) {
    int count = 1 + (int)workload_below(random, 4);
    if (group->is_expiring && count == 1) {
        send_multi(wire, "SET", " 0 PX 2");
        for (int i = 0; i <= GROUP_KEYS; i++)
            wire_read(wire);
        return;
    }
    for (int i = 0; i < count; i++)
        add_change(group, wire, random);
    wire_send(wire);
    for (int i = 0; i < count; i++) {
        struct reply reply = wire_read(wire);
        if (reply.kind == REPLY_ERROR)
            wire_fail("a change failed: %.*s", (int)reply.size, reply.text);
    }
    atomic_fetch_add(&group->commands, count);
}

static void check_values(struct group *group, struct wire *wire) {
    long first = 0;
    int found = 0;
    bool is_mixed = false;
    wire_read(wire);
    for (int i = 0; i < GROUP_KEYS; i++) {
        struct reply reply = wire_read(wire);
        if (reply.kind != REPLY_BULK)
            continue;
        long value = strtol(reply.text, NULL, 10);
        is_mixed |= found > 0 && value != first;
        first = value;
        found++;
    }
    if (found != 0 && found != GROUP_KEYS)
        report(group, "MGET or MULTI saw only some keys", found);
    if (is_mixed)
        report(group, "MGET or MULTI saw several values", found);
}

static void check_count(struct group *group, struct wire *wire, const char *text) {
    struct reply reply = wire_read(wire);
    int64_t count = reply.integer;
    if (reply.kind == REPLY_ARRAY)
        for (int64_t i = 0; i < count; i++)
            wire_read(wire);
    else if (reply.kind != REPLY_INTEGER)
        wire_fail("not a count: %.*s", (int)reply.size, reply.text);
    if (count != 0 && count != GROUP_KEYS)
        report(group, text, count);
}

static void observe(struct group *group, struct wire *wire, unsigned database) {
    wire_add(wire, "SELECT %u", database);
    add_group(wire, "MGET", 0, "");
    add_group(wire, "EXISTS", 0, "");
    add_group(wire, "TOUCH", 0, "");
    wire_add(wire, "KEYS w:*");
    wire_add(wire, group->is_expiring ? "PING" : "DBSIZE");
    wire_send(wire);
    wire_read(wire);
    check_values(group, wire);
    check_count(group, wire, "EXISTS saw only some keys");
    check_count(group, wire, "TOUCH found only some keys");
    check_count(group, wire, "KEYS found only some keys");
    if (group->is_expiring)
        wire_read(wire);
    else
        check_count(group, wire, "DBSIZE");
    if (group->is_expiring) {
        send_multi(wire, "GET", "");
        check_values(group, wire);
    }
    atomic_fetch_add(&group->commands, 6);
}

static void group_thread(void *context, struct wire *wire, int index) {
    struct group *group = context;
    uint64_t random = group->options->seed * 17 + (uint64_t)index;
    while (!atomic_load(&group->is_broken) && wire_now_ns() < group->until_ns) {
        if (index % 2 == 0)
            change(group, wire, &random);
        else
            observe(group, wire, workload_below(&random, 2));
    }
}

static struct workload_result run_group(const struct workload_options *options, FILE *why, bool is_expiring) {
    struct group group = {.options = options, .why = why, .is_expiring = is_expiring};
    struct wire wire;
    wire_open(&wire, options->port);
    wire_call(&wire, "FLUSHALL");
    crash_begin(options, &wire);
    group.until_ns = wire_now_ns() + (int64_t)(options->seconds * 1e9);
    workload_run_clients(options, group_thread, &group);
    crash_end(options, &wire);
    for (unsigned database = 0; database < 2; database++)
        observe(&group, &wire, database);
    wire_close(&wire);
    return (struct workload_result){
        .is_valid = !atomic_load(&group.is_broken), .rounds = 1, .commands = atomic_load(&group.commands)};
}

struct workload_result workload_atomic(const struct workload_options *options, FILE *why) {
    return run_group(options, why, false);
}

struct workload_result workload_expiring(const struct workload_options *options, FILE *why) {
    return run_group(options, why, true);
}
