/* workload_lists.c: list-append workload. Transactions read some lists and append their ID to others, with MULTI, a
 * script or a single command.
 *
 * A list's final state gives the order of its writes, so each append is also recorded as a read of its predecessor
 * (check.h). Every LRANGE result must be a prefix of the final state, which detects lost, duplicated and reordered
 * elements. After a crash the longest observed or recovered list serves as the final state. */
#include "test/history/workload_lists.h"

#include "test/history/rounds.h"

#include <stdlib.h>
#include <string.h>

enum { READS_MAX = CHECK_PART_MAX / 2, APPENDS_MAX = CHECK_PART_MAX / 2 };

enum how { HOW_PLAIN, HOW_MULTI, HOW_SCRIPT, HOW_UNDECLARED };

/* An LRANGE result. */
struct observation {
    int length, cap;
    int *elements;
};

struct lists {
    bool has_scripts;
    enum how *how;                                 /* per transaction */
    int *read_counts;                              /* per transaction */
    struct observation (*observations)[READS_MAX]; /* per transaction */
    struct observation found;                      /* server contents of the list being checked */
    const struct observation *last;                /* its last known state */
};

/* wire_add splits arguments at spaces, so the scripts use tabs. The second one does not declare its keys. */
static const char declared[] = "local\tout={}\tlocal\tn=tonumber(ARGV[2])\n"
                               "for\ti=1,n\tdo\tout[i]=redis.call('lrange',KEYS[i],0,-1)\tend\n"
                               "for\ti=n+1,#KEYS\tdo\tredis.call('rpush',KEYS[i],ARGV[1])\tend\treturn\tout";
static const char undeclared[] =
    "local\tout={}\tlocal\tn=tonumber(ARGV[2])\n"
    "for\ti=1,n\tdo\tout[i]=redis.call('lrange',ARGV[i+2],0,-1)\tend\n"
    "for\ti=n+3,#ARGV\tdo\tredis.call('rpush',ARGV[i],ARGV[1])\tend\treturn\tout";

static void add_plain(struct wire *wire, const struct rounds *round, const struct txn *txn, int value) {
    if (txn->reads)
        wire_add(wire, "LRANGE l%ld:%d 0 -1", round->number, txn->read[0].key);
    else
        wire_add(wire, "RPUSH l%ld:%d %d", round->number, txn->write[0].key, value);
}

static void add_multi(struct wire *wire, const struct rounds *round, const struct txn *txn, int value) {
    wire_add(wire, "MULTI");
    for (int i = 0; i < txn->reads; i++)
        wire_add(wire, "LRANGE l%ld:%d 0 -1", round->number, txn->read[i].key);
    for (int i = 0; i < txn->writes; i++)
        wire_add(wire, "RPUSH l%ld:%d %d", round->number, txn->write[i].key, value);
    wire_add(wire, "EXEC");
}

static void add_script(struct wire *wire, const struct rounds *round, const struct txn *txn, int value,
                       bool is_declared) {
    char names[256] = "";
    int size = 0;
    for (int i = 0; i < txn->reads + txn->writes; i++)
        size += snprintf(names + size, sizeof names - (size_t)size, " l%ld:%d", round->number,
                         i < txn->reads ? txn->read[i].key : txn->write[i - txn->reads].key);
    if (is_declared)
        wire_add(wire, "EVAL %s %d%s %d %d", declared, txn->reads + txn->writes, names, value, txn->reads);
    else
        wire_add(wire, "EVAL %s 0 %d %d%s", undeclared, value, txn->reads, names);
}

static void add_txn(struct wire *wire, const struct rounds *round, struct txn *txn, int value, enum how how,
                    uint64_t *random) {
    int keys[CHECK_PART_MAX];
    txn->reads = (int)workload_below(random, READS_MAX + 1);
    txn->writes = (int)workload_below(random, APPENDS_MAX + 1);
    if (how == HOW_PLAIN) {
        txn->reads = txn->reads != 0;
        txn->writes = !txn->reads;
    }
    rounds_pick_keys(round, random, txn->reads, keys);
    for (int i = 0; i < txn->reads; i++)
        txn->read[i] = (struct access){keys[i], 0};
    rounds_pick_keys(round, random, txn->writes, keys);
    for (int i = 0; i < txn->writes; i++)
        txn->write[i] = (struct access){keys[i], value};
    switch (how) {
    case HOW_PLAIN: add_plain(wire, round, txn, value); return;
    case HOW_MULTI: add_multi(wire, round, txn, value); return;
    case HOW_SCRIPT:
    case HOW_UNDECLARED: add_script(wire, round, txn, value, how == HOW_SCRIPT); return;
    }
}

static int64_t read_array(struct wire *wire) {
    struct reply reply = wire_read(wire);
    if (reply.kind != REPLY_ARRAY)
        wire_fail("not an array: %.*s", (int)reply.size, reply.text);
    return reply.integer;
}

static void read_list(struct wire *wire, struct observation *list) {
    list->length = (int)read_array(wire);
    if (list->length > list->cap) {
        list->cap = list->length * 2;
        list->elements = realloc(list->elements, sizeof *list->elements * (size_t)list->cap);
        if (!list->elements)
            wire_fail("out of memory");
    }
    for (int n = 0; n < list->length; n++)
        list->elements[n] = (int)strtol(wire_read(wire).text, NULL, 10);
}

static int last_element(const struct observation *list) {
    return list->length ? list->elements[list->length - 1] : 0;
}

static void read_txn(struct wire *wire, struct txn *txn, struct observation *observations, enum how how) {
    if (how == HOW_MULTI)
        for (int i = 0; i < 1 + txn->reads + txn->writes; i++)
            wire_read(wire); /* OK, QUEUED ... */
    if (how != HOW_PLAIN)
        read_array(wire);
    for (int i = 0; i < txn->reads; i++) {
        read_list(wire, &observations[i]);
        txn->read[i].value = last_element(&observations[i]);
    }
    for (int i = 0; i < txn->writes && (how == HOW_PLAIN || how == HOW_MULTI); i++)
        if (wire_read(wire).kind != REPLY_INTEGER)
            wire_fail("an RPUSH failed");
    txn->replied_ns = wire_now_ns();
}

static void run_part(struct rounds *round, struct wire *wire, int first, int count, uint64_t *random) {
    struct lists *lists = round->context;
    for (int i = first; i < first + count; i++) {
        unsigned what = workload_below(random, 4);
        lists->how[i] = what == 0             ? HOW_PLAIN
                        : !lists->has_scripts ? HOW_MULTI
                        : what == 1           ? HOW_UNDECLARED
                                              : HOW_SCRIPT;
        add_txn(wire, round, &round->txns[i], i, lists->how[i], random);
        lists->read_counts[i] = round->txns[i].reads;
        round->txns[i].sent_ns = wire_now_ns();
        wire_send(wire);
        read_txn(wire, &round->txns[i], lists->observations[i], lists->how[i]);
    }
}

/* ---- end of a round ---- */

static int find_write(const struct txn *txn, int key) {
    for (int i = 0; i < txn->writes; i++)
        if (txn->write[i].key == key)
            return i;
    return -1;
}

static void fetch_list(const struct rounds *round, struct wire *wire, int key, struct observation *list) {
    wire_add(wire, "LRANGE l%ld:%d 0 -1", round->number, key);
    wire_send(wire);
    read_list(wire, list);
}

/* Determines the list's final state: the server's contents or, after a crash, the longest observed. */
static bool find_final_state(struct rounds *round, struct wire *wire, int key, FILE *why) {
    struct lists *lists = round->context;
    int appends = 0;
    fetch_list(round, wire, key, &lists->found);
    lists->last = &lists->found;
    for (int i = 1; i < round->txn_count; i++) {
        const struct txn *txn = &round->txns[i];
        appends += find_write(txn, key) >= 0;
        for (int n = 0; n < lists->read_counts[i] && round->has_crash; n++)
            if (txn->read[n].key == key && lists->observations[i][n].length > lists->last->length)
                lists->last = &lists->observations[i][n];
    }
    if (lists->last->length == appends || (round->has_crash && lists->last->length < appends))
        return true;
    fprintf(why, "list %d has %d elements after %d appends\n", key, lists->last->length, appends);
    return false;
}

/* Records each append as a read of its predecessor. */
static bool chain(struct rounds *round, int key, FILE *why) {
    const struct observation *last = ((struct lists *)round->context)->last;
    for (int n = 0; n < last->length; n++) {
        int value = last->elements[n];
        if (value <= 0 || value >= round->txn_count || find_write(&round->txns[value], key) < 0) {
            fprintf(why, "list %d has an element that nobody appended: %d\n", key, value);
            return false;
        }
        struct txn *txn = &round->txns[value];
        if (txn->reads == CHECK_READS_MAX) {
            fprintf(why, "list %d has an element more than once: %d\n", key, value);
            return false;
        }
        txn->read[txn->reads++] = (struct access){key, n ? last->elements[n - 1] : 0};
    }
    return true;
}

static bool is_prefix(const struct observation *list, const struct observation *last) {
    return list->length == 0 ||
           (list->length <= last->length &&
            memcmp(list->elements, last->elements, sizeof *list->elements * (size_t)list->length) == 0);
}

static bool finish_key(struct rounds *round, struct wire *wire, int key, FILE *why) {
    const struct lists *lists = round->context;
    if (!find_final_state(round, wire, key, why) || !chain(round, key, why))
        return false;
    bool is_right = is_prefix(&lists->found, lists->last);
    for (int i = 1; i < round->txn_count && is_right; i++)
        for (int n = 0; n < lists->read_counts[i]; n++)
            if (round->txns[i].read[n].key == key && !is_prefix(&lists->observations[i][n], lists->last)) {
                fprintf(why, "#%d saw %d elements of list %d that are not a prefix of its final state\n", i,
                        lists->observations[i][n].length, key);
                return false;
            }
    if (!is_right)
        fprintf(why, "list %d holds %d elements that are not a prefix of its final state\n", key,
                lists->found.length);
    return is_right;
}

/* Idempotent, because a crash may interrupt it. */
static bool finish(struct rounds *round, struct wire *wire, FILE *why) {
    struct lists *lists = round->context;
    for (int i = 1; i < round->txn_count; i++) {
        if (round->txns[i].replied_ns == INT64_MAX)
            lists->read_counts[i] = 0;
        round->txns[i].reads = lists->read_counts[i];
    }
    for (int key = 0; key < round->keys; key++)
        if (!finish_key(round, wire, key, why))
            return false;
    return true;
}

static bool has_read(const struct txn *txn, int key, int value) {
    for (int i = 0; i < txn->reads; i++)
        if (txn->read[i].key == key && txn->read[i].value == value)
            return true;
    return false;
}

/* Checks the recovered list against the completed history; returns its last element, 0 if empty, or -1. */
static int observe(struct rounds *round, struct wire *wire, int key, FILE *why) {
    struct observation *found = &((struct lists *)round->context)->found;
    int before = 0;
    fetch_list(round, wire, key, found);
    for (int n = 0; n < found->length; n++) {
        int value = found->elements[n];
        if (value <= 0 || value >= round->txn_count || !has_read(&round->txns[value], key, before)) {
            fprintf(why, "list %d of round %ld holds %d behind %d, which it never did\n", key, round->number,
                    value, before);
            return -1;
        }
        before = value;
    }
    return before;
}

static struct workload_result run_lists(const struct workload_options *options, FILE *why, bool has_scripts) {
    struct lists *lists = calloc(1, sizeof *lists);
    struct rounds rounds = {
        .options = options, .run = run_part, .finish = finish, .observe = observe, .context = lists};
    lists->has_scripts = has_scripts;
    lists->how = calloc(ROUND_TXNS + 1, sizeof *lists->how);
    lists->read_counts = calloc(ROUND_TXNS + 1, sizeof *lists->read_counts);
    lists->observations = calloc(ROUND_TXNS + 1, sizeof *lists->observations);
    struct workload_result result = rounds_run(&rounds, why);
    free(lists->how);
    for (int i = 0; i <= ROUND_TXNS; i++)
        for (int n = 0; n < READS_MAX; n++)
            free(lists->observations[i][n].elements);
    free(lists->found.elements);
    free(lists->read_counts);
    free(lists->observations);
    free(lists);
    return result;
}

struct workload_result workload_lists_multi(const struct workload_options *options, FILE *why) {
    return run_lists(options, why, false);
}

struct workload_result workload_lists_script(const struct workload_options *options, FILE *why) {
    return run_lists(options, why, true);
}
