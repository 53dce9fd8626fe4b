/* admin_registers.c: keys, configuration parameters, a user's rule and a function are registers.
 *
 * Pipelines read and write them, singly or several in one MULTI. One serial order, which respects pipeline order and
 * real time, must explain all reads (test/history/check.h). Finally each shard must act on the last configuration. */
#include "test/history/check.h"
#include "test/workloads/traffic.h"

#include <stdlib.h>
#include <string.h>

enum { TXNS_MAX = 600, PIPELINE_MAX = 4, MULTI_PART_MAX = 3, FORMS = 3, PROBES = 12 };

struct register_kind {
    const char *name;
    const char *marker; /* precedes the value in a reply (traffic_number) */
    const char *writes[FORMS], *reads[FORMS];
};

#define KEY(key)                                                                                             \
    {                                                                                                        \
        "a key", NULL,                                                                                       \
            {"SET " key " $n", "EVAL \"redis.call('set', KEYS[1], ARGV[1])\" 2 " key " $b $n",               \
             "EVAL \"redis.call('set', ARGV[1], $n)\" 1 $b " key},                                           \
        {                                                                                                    \
            "GET " key, "MGET $b " key                                                                       \
        }                                                                                                    \
    }
#define PARAMETER(name)                                                                                      \
    {                                                                                                        \
        name, NULL, {"CONFIG SET " name " $n"}, {                                                            \
            "CONFIG GET " name                                                                               \
        }                                                                                                    \
    }

/* The value is the number of the transaction that wrote it. */
static const struct register_kind kinds[] = {
    PARAMETER("zset-max-listpack-value"),
    PARAMETER("slowlog-max-len"),
    KEY("$0"),
    KEY("$1"),
    KEY("$2"),
    {"a user", "~v", {"ACL SETUSER register resetkeys ~v$n"}, {"ACL GETUSER register", "ACL LIST"}},
    {"a function",
     "value ",
     {"FUNCTION LOAD REPLACE \"#!lua name=register\n"
      "redis.register_function('register', function() return 'value $n' end)\""},
     {"FCALL register 1 $a", "FCALL register 2 $a $b", "FUNCTION LIST LIBRARYNAME register WITHCODE"}},
};

enum { KINDS = TRAFFIC_COUNT(kinds) };

struct registers {
    struct txn txns[TXNS_MAX];
    int count;            /* without transaction 0, the setup */
    unsigned used[KINDS]; /* a round uses few registers, so that its transactions conflict */
    unsigned used_count;
    long last_limit; /* the final value of register 0 */
};

static const char *pick_form(struct traffic_client *client, const char *const forms[FORMS]) {
    const char *form = NULL;
    while (!form)
        form = forms[traffic_pick(client, FORMS)];
    return form;
}

/* Moves `count` random elements to the front. */
static void shuffle(struct traffic_client *client, unsigned *items, unsigned total, unsigned count) {
    for (unsigned i = 0; i < count; i++) {
        unsigned other = i + traffic_pick(client, total - i), item = items[other];
        items[other] = items[i];
        items[i] = item;
    }
}

static void registers_setup(struct traffic_client *client) {
    struct registers *registers = client->round->shared;
    if (client->step != 0)
        return;
    for (unsigned i = 0; i < KINDS; i++) {
        traffic_add(client, TRAFFIC_NO_ERROR, "%s", kinds[i].writes[0]);
        registers->used[i] = i;
    }
    registers->used_count = MULTI_PART_MAX + traffic_pick(client, KINDS - MULTI_PART_MAX + 1);
    shuffle(client, registers->used, KINDS, registers->used_count);
}

static void on_write(struct traffic_client *client, const struct traffic_call *call) {
    struct registers *registers = client->round->shared;
    registers->txns[call->tag].replied_ns = client->round->clock;
}

static void on_read(struct traffic_client *client, const struct traffic_call *call) {
    struct registers *registers = client->round->shared;
    struct txn *txn = &registers->txns[call->tag / CHECK_READS_MAX];
    struct access *read = &txn->read[call->tag % CHECK_READS_MAX];
    read->value = (int)traffic_number(client, call, kinds[read->key].marker);
    txn->replied_ns = client->round->clock;
}

static void add_txn(struct traffic_client *client, struct registers *registers) {
    int id = ++registers->count;
    struct txn *txn = &registers->txns[id];
    bool is_multi = traffic_pick(client, 3) == 0;
    *txn = (struct txn){.conn = (int)client->role + 1, .sent_ns = client->begun};
    txn->reads = (int)traffic_pick(client, is_multi ? MULTI_PART_MAX + 1 : 2);
    txn->writes = (txn->reads == 0) + (is_multi ? (int)traffic_pick(client, MULTI_PART_MAX) : 0);
    client->number = id;
    if (is_multi)
        traffic_add(client, TRAFFIC_ANY, "MULTI");
    shuffle(client, registers->used, registers->used_count, (unsigned)txn->reads);
    for (int i = 0; i < txn->reads; i++) {
        txn->read[i].key = (int)registers->used[i];
        traffic_pick_keys(client);
        struct traffic_call *call =
            traffic_add(client, TRAFFIC_NO_ERROR, "%s", pick_form(client, kinds[registers->used[i]].reads));
        call->on_reply = on_read;
        call->tag = (long)id * CHECK_READS_MAX + i;
    }
    shuffle(client, registers->used, registers->used_count, (unsigned)txn->writes);
    for (int i = 0; i < txn->writes; i++) {
        txn->write[i] = (struct access){(int)registers->used[i], id};
        traffic_pick_keys(client);
        struct traffic_call *call =
            traffic_add(client, TRAFFIC_NO_ERROR, "%s", pick_form(client, kinds[registers->used[i]].writes));
        call->on_reply = on_write;
        call->tag = id;
    }
    if (is_multi)
        traffic_add(client, TRAFFIC_ANY, "EXEC");
}

static void registers_request(struct traffic_client *client) {
    struct registers *registers = client->round->shared;
    if (registers->count + PIPELINE_MAX >= TXNS_MAX) {
        client->pipelines_left = 0;
        return;
    }
    for (unsigned left = 1 + traffic_pick(client, PIPELINE_MAX); left > 0; left--)
        add_txn(client, registers);
}

static void check_order(struct traffic_client *client, const struct registers *registers) {
    FILE *why = client->round->options.why;
    if (check_history(registers->txns, registers->count + 1, why))
        return;
    for (unsigned i = 0; i < KINDS; i++)
        fprintf(why, "  k%u is %s\n", i, kinds[i].name);
    traffic_fail(client, "no serial order explains the history");
}

static void on_last_limit(struct traffic_client *client, const struct traffic_call *call) {
    struct registers *registers = client->round->shared;
    registers->last_limit = traffic_number(client, call, NULL);
}

/* The owner of a new sorted set shows its limit by the encoding that it chooses. */
static void add_probes(struct traffic_client *client, int limit) {
    for (unsigned i = 0; i < 2 * PROBES; i++) {
        int length = limit + (int)(i % 2);
        traffic_add(client, ":1", "ZADD probe%u 0 \"%*s\"", i / 2, length, "");
        traffic_add(client, length > limit ? "* skiplist" : "* listpack", "OBJECT ENCODING probe%u", i / 2);
        traffic_add(client, ":1", "DEL probe%u", i / 2);
    }
}

static void registers_finish(struct traffic_client *client) {
    const struct registers *registers = client->round->shared;
    if (client->step == 0) {
        check_order(client, registers);
        traffic_add(client, TRAFFIC_NO_ERROR, "%s", kinds[0].reads[0])->on_reply = on_last_limit;
    } else if (client->step == 1 && registers->last_limit != 0) { /* 0 turns the small encoding off */
        add_probes(client, (int)registers->last_limit);
    } else if (client->step == 1u + (registers->last_limit != 0)) {
        traffic_add(client, TRAFFIC_NO_ERROR,
                    "CONFIG SET zset-max-listpack-value 64 slowlog-max-len 128; ACL DELUSER register;"
                    "FUNCTION DELETE register; FLUSHALL");
    }
}

const struct traffic_workload admin_registers = {
    .name = "admin-registers",
    .shared_bytes = sizeof(struct registers),
    .clients_min = 3,
    .setup = registers_setup,
    .request = registers_request,
    .finish = registers_finish,
};
