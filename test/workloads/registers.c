/* registers.c: transactions read and write a few keys. One serial order, which respects pipeline order and real time,
 * must explain all reads (test/history/check.h). A transaction writes its own number, so values are unique.
 *
 * A transaction without a reply may or may not have run. It stays in the history only if a read has seen its value.
 * The data after a crash is checked as one more read, which follows all durable transactions.
 *
 * The check is cubic, so a history has about HISTORY_TXNS transactions. A round that runs until a crash has several
 * histories. Each after the first begins with a reset, which writes all keys while the other clients wait.
 *
 * round->known[0] is round->clock at the last reply. */
#include "test/history/check.h"
#include "test/workloads/traffic.h"

#include <stdlib.h>

enum { HISTORY_TXNS = 600, PIPELINE_MAX = 12, KEYS_MAX = 6 };

enum type { TYPE_STRING, TYPE_JSON, TYPE_CMS, TYPE_TDIGEST };

struct registers {
    struct txn *txns; /* indexed by number; a reset has conn 0, and so has the empty database, number 0 */
    int last, capacity;
    int reset;      /* begins the current history */
    int recovered;  /* the last transaction before the last crash */
    bool has_crash; /* since the last reset */
    int conn_count;
};

struct registers_client {
    int conn;        /* changes after a pipeline with an unknown outcome, which later ones need not follow */
    bool is_pending; /* its last pipeline has not been answered */
    bool has_data;   /* it reads from a replica, which has received a write of this round */
};

static enum type type_of(const struct traffic_client *client) {
    return client->round->workload == &traffic_registers_types ? 1 + traffic_variant(client, 3) : TYPE_STRING;
}

static unsigned key_count(const struct traffic_client *client) {
    static const unsigned counts[] = {4, 4, 4, 4, 2, 3, 5, KEYS_MAX};
    return type_of(client) == TYPE_STRING ? counts[traffic_variant(client, TRAFFIC_COUNT(counts))] : 4;
}

/* ---- checks ---- */

static bool has_write(const struct txn *txn, int key) {
    for (int i = 0; i < txn->writes; i++)
        if (txn->write[i].key == key)
            return true;
    return txn->conn == 0;
}

/* If two transactions have both written two keys, a read cannot find one of them in each key. */
static void check_atomic(struct traffic_client *client, const struct txn *txn) {
    const struct registers *registers = client->round->shared;
    for (const struct access *a = txn->read; a < txn->read + txn->reads; a++) {
        if (a->value > registers->last) {
            traffic_fail(client, "nobody has written %d", a->value);
            return;
        }
        for (const struct access *b = txn->read; b < a; b++)
            if (a->value != b->value && has_write(&registers->txns[a->value], b->key) &&
                has_write(&registers->txns[b->value], a->key))
                traffic_fail(client, "a read is torn between %d and %d", a->value, b->value);
    }
}

/* Checks the history that begins with `reset`, followed by `state` unless that is NULL. */
static void check_from(struct traffic_client *client, int reset, const struct txn *state) {
    const struct registers *registers = client->round->shared;
    struct txn txns[HISTORY_TXNS + PIPELINE_MAX + 2] = {{0}};
    bool is_seen[TRAFFIC_COUNT(txns)] = {false};
    int count = 1;
    for (; reset + count <= registers->last && registers->txns[reset + count].conn != 0; count++) {
        txns[count] = registers->txns[reset + count];
        if (txns[count].replied_ns == INT64_MAX)
            txns[count].reads = 0;
    }
    if (state)
        txns[count++] = *state;
    for (struct txn *txn = txns; txn < txns + count; txn++) {
        for (struct access *read = txn->read; read < txn->read + txn->reads; read++)
            if ((read->value -= reset) >= 0 && read->value < count)
                is_seen[read->value] = true;
    }
    for (int i = 1; i < count; i++)
        if (txns[i].replied_ns == INT64_MAX && !is_seen[i])
            txns[i].writes = 0;
    if (!check_history(txns, count, client->round->options.why))
        traffic_fail(client, "no serial order explains the transactions after number %d", reset);
}

/* ---- replies ---- */

static void on_done(struct traffic_client *client, const struct traffic_call *call) {
    struct registers *registers = client->round->shared;
    struct txn *txn = &registers->txns[call->tag];
    txn->replied_ns = client->round->known[0] = client->round->clock;
    ((struct registers_client *)client->own)->is_pending = false;
    check_atomic(client, txn);
    if (txn->conn == 0) {
        registers->reset = (int)call->tag;
        registers->has_crash = false;
    }
}

/* The reply has the values of the transaction's reads. Sorted sketch values suffice, because they must be equal. */
static void on_values(struct traffic_client *client, const struct traffic_call *call) {
    struct registers *registers = client->round->shared;
    struct txn *txn = &registers->txns[call->tag];
    for (int i = 0; i < txn->reads; i++)
        txn->read[i].value = (int)traffic_element(client, call, (unsigned)i);
    on_done(client, call);
}

/* ---- commands ---- */

/* Its number becomes $n. */
static struct txn *new_txn(struct traffic_client *client, int conn) {
    struct registers *registers = client->round->shared;
    if (++registers->last >= registers->capacity) {
        registers->capacity = 2 * registers->capacity + HISTORY_TXNS;
        registers->txns = realloc(registers->txns, (size_t)registers->capacity * sizeof(struct txn));
        if (!registers->txns)
            abort();
        registers->txns[0] = (struct txn){0};
    }
    client->number = registers->last;
    struct txn *txn = &registers->txns[registers->last];
    *txn = (struct txn){.conn = conn, .sent_ns = client->begun, .replied_ns = INT64_MAX};
    return txn;
}

/* Records `count` different keys in a random order, and returns their number. Sketches need all keys in order. */
static int pick_keys(struct traffic_client *client, struct access *out, unsigned count) {
    int keys[KEYS_MAX] = {0, 1, 2, 3, 4, 5};
    for (unsigned i = 0; i < count; i++) {
        unsigned other = i + (type_of(client) >= TYPE_CMS ? 0 : traffic_pick(client, key_count(client) - i));
        out[i].key = keys[other];
        keys[other] = keys[i];
    }
    return (int)count;
}

/* Prints `format` for each key. It takes the key's name and may take its index. */
static struct traffic_list for_keys(const struct traffic_client *client, const char *format,
                                    const struct access *keys, int count) {
    struct traffic_list list = {""};
    for (size_t at = 0; count > 0; count--, keys++) {
        struct traffic_list name = traffic_keys(client, "r", (unsigned)keys->key, 1, KEYS_MAX, "");
        at += (size_t)snprintf(list.text + at, sizeof list.text - at, format, name.text, keys->key);
    }
    return list;
}

static void add_write(struct traffic_client *client, const struct access *keys, int count) {
    /* The items 0 to 3 have different counters in a sketch of this size. */
    static const char *const forms[][3] = {
        [TYPE_STRING] = {"MSET", "%s $n", ""},
        [TYPE_JSON] = {"JSON.MSET", "%s $$ $n", ""},
        [TYPE_CMS] = {"MULTI", ";DEL%1$s;CMS.INITBYDIM%1$s 50 1;CMS.INCRBY%1$s %2$d $n", ";EXEC"},
        [TYPE_TDIGEST] = {"MULTI", ";DEL%1$s;TDIGEST.CREATE%1$s;TDIGEST.ADD%1$s $n", ";EXEC"},
    };
    const char *const *form = forms[type_of(client)];
    struct traffic_list list = for_keys(client, form[1], keys, count);
    traffic_then(traffic_add(client, TRAFFIC_NO_ERROR, "%s%s%s", form[0], list.text, form[2]), on_done,
                 client->number);
}

/* Sketches are read by a merge. Creating one fails, and changes nothing, if it exists. */
static struct traffic_call *add_read(struct traffic_client *client, const struct txn *txn) {
    static const char *const reads[] = {
        [TYPE_STRING] = "MGET%s",
        [TYPE_JSON] = "JSON.MGET%s .",
        [TYPE_CMS] = "CMS.MERGE%2$s 4%1$s; CMS.QUERY%2$s 0 1 2 3",
        [TYPE_TDIGEST] = "TDIGEST.MERGE%2$s 4%1$s OVERRIDE; TDIGEST.BYRANK%2$s 0 1 2 3",
    };
    enum type type = type_of(client);
    const char *create = type == TYPE_CMS ? "CMS.INITBYDIM%s 50 1;" : "TDIGEST.CREATE%s;";
    struct traffic_list merged = traffic_keys(client, "rm", client->role, 1, TRAFFIC_CLIENTS_MAX, "");
    if (type >= TYPE_CMS) {
        traffic_add(client, TRAFFIC_ANY, "%s", for_keys(client, create, txn->read, txn->reads).text);
        traffic_add(client, TRAFFIC_ANY, create, merged.text);
    }
    const char *format = txn->reads > 1 ? reads[type] : type == TYPE_JSON ? "JSON.GET%s" : "GET%s";
    struct traffic_list keys = for_keys(client, "%s", txn->read, txn->reads);
    return traffic_then(traffic_add(client, TRAFFIC_NO_ERROR, format, keys.text, merged.text), on_values,
                        client->number);
}

/* GETs and then SETs. ECHO or DBSIZE at the end forces another execution path. */
static void add_multi(struct traffic_client *client, struct txn *txn, unsigned most) {
    static const char *const extras[] = {"", "ECHO x;", "DBSIZE;"};
    txn->reads = pick_keys(client, txn->read, traffic_pick(client, most + 1));
    txn->writes = pick_keys(client, txn->write, traffic_pick(client, most + 1));
    traffic_then(traffic_add(client, TRAFFIC_NO_ERROR, "MULTI;%s%s%sEXEC",
                             for_keys(client, "GET%s;", txn->read, txn->reads).text,
                             for_keys(client, "SET%s $n;", txn->write, txn->writes).text,
                             extras[traffic_pick(client, TRAFFIC_COUNT(extras))]),
                 on_values, client->number);
}

static void add_txn(struct traffic_client *client, struct txn *txn) {
    enum type type = type_of(client);
    unsigned most = key_count(client) < CHECK_PART_MAX ? key_count(client) : CHECK_PART_MAX;
    unsigned count = type >= TYPE_CMS || traffic_pick(client, 2) ? most : 2 + traffic_pick(client, most - 1);
    unsigned choice = traffic_pick(client, type == TYPE_STRING ? 10 : type == TYPE_JSON ? 8 : 7);
    if (client->round->workload == &traffic_registers_multi && traffic_pick(client, 3) != 0) {
        add_multi(client, txn, most);
    } else if (choice < 3) {
        txn->writes = pick_keys(client, txn->write, count);
        add_write(client, txn->write, txn->writes);
    } else if (choice < 8) {
        txn->reads = pick_keys(client, txn->read, choice == 7 ? 1 : count);
        add_read(client, txn);
    } else {
        txn->writes = pick_keys(client, txn->write, 1);
        txn->reads = choice == 9; /* SET with GET reveals the order of writes */
        txn->read[0] = txn->write[0];
        traffic_then(traffic_add(client, txn->reads ? TRAFFIC_NO_ERROR : TRAFFIC_OK, "SET%s $n %s",
                                 for_keys(client, "%s", txn->write, 1).text, txn->reads ? "GET" : ""),
                     on_values, client->number);
    }
}

static void on_first_data(struct traffic_client *client, const struct traffic_call *call) {
    ((struct registers_client *)client->own)->has_data = traffic_element(client, call, 0) != 0;
}

/* Reads before the round's first write has arrived would show nothing, so they are not recorded. */
static void read_replica(struct traffic_client *client) {
    const struct registers_client *own = client->own;
    if (!own->has_data) {
        traffic_add(client, ":*", "EXISTS%s", traffic_keys(client, "r", 0, KEYS_MAX, KEYS_MAX, "").text)
            ->on_reply = on_first_data;
        client->pipelines_left++;
        return;
    }
    struct txn *txn = new_txn(client, own->conn);
    txn->is_on_replica = true;
    txn->reads = pick_keys(client, txn->read, key_count(client));
    add_read(client, txn);
}

static void add_reset(struct traffic_client *client) {
    struct access keys[KEYS_MAX];
    for (unsigned i = 0; i < client->round->options.clients; i++)
        if (client->round->clients[i].call_count != 0)
            return;
    new_txn(client, 0);
    add_write(client, keys, pick_keys(client, keys, key_count(client)));
}

static void registers_request(struct traffic_client *client) {
    const struct traffic_workload *workload = client->round->workload;
    struct registers *registers = client->round->shared;
    struct registers_client *own = client->own;
    bool is_full = registers->last - registers->reset >= HISTORY_TXNS;
    if (own->conn == 0 || own->is_pending || client->is_new)
        own->conn = ++registers->conn_count;
    if (is_full && !client->round->options.expects_crash) {
        client->pipelines_left = 0;
    } else if (is_full || registers->has_crash) {
        add_reset(client);
    } else if (client->is_on_replica) {
        read_replica(client);
    } else {
        unsigned max = workload == &traffic_registers         ? PIPELINE_MAX
                       : workload == &traffic_registers_multi ? 3
                                                              : 1;
        own->is_pending = true;
        for (unsigned left = traffic_pick_length(client, max); left > 0; left--)
            add_txn(client, new_txn(client, own->conn));
    }
}

static void registers_finish(struct traffic_client *client) {
    const struct registers *registers = client->round->shared;
    if (!registers->has_crash)
        check_from(client, registers->reset, NULL);
}

/* ---- after a crash ---- */

static void on_recovered(struct traffic_client *client, const struct traffic_call *call) {
    const struct traffic_crash *crash = &client->round->crash;
    struct registers *registers = client->round->shared;
    struct txn state = registers->txns[registers->last--];
    int reset = 0;
    for (int i = 0; i < state.reads; i++) {
        state.read[i].value = (int)traffic_element(client, call, (unsigned)i);
        reset = state.read[i].value > reset ? state.read[i].value : reset;
    }
    check_atomic(client, &state);
    if (client->round->has_failed)
        return;
    while (registers->txns[reset].conn != 0)
        reset--;
    state.sent_ns = crash->durable[0] + 1;
    for (int i = reset + 1; i <= registers->last; i++)
        if (i > registers->recovered && registers->txns[i].conn == 0 &&
            registers->txns[i].replied_ns < state.sent_ns)
            traffic_fail(client, "the crash has lost transaction %d, which wrote all keys", i);
    bool is_new_history = reset > registers->recovered || registers->recovered == 0;
    bool has_order = is_new_history && (!crash->may_lose || crash->keeps_prefix);
    if (has_order)
        check_from(client, reset, &state);
    if (!registers->has_crash && (!has_order || reset != registers->reset))
        check_from(client, registers->reset, NULL);
    registers->recovered = registers->last;
    registers->has_crash = true;
}

static void registers_recover(struct traffic_client *client) {
    if (client->step != 0)
        return;
    struct txn *state = new_txn(client, 0);
    state->reads = pick_keys(client, state->read, key_count(client));
    add_read(client, state)->on_reply = on_recovered;
}

static void registers_deinit(void *shared) {
    free(((struct registers *)shared)->txns);
}

#define REGISTERS(workload_name)                                                                             \
    {.name = (workload_name),                                                                                \
     .shared_bytes = sizeof(struct registers),                                                               \
     .client_bytes = sizeof(struct registers_client),                                                        \
     .clients_min = 2,                                                                                       \
     .may_crash = true,                                                                                      \
     .may_disconnect = true,                                                                                 \
     .recover = registers_recover,                                                                           \
     .request = registers_request,                                                                           \
     .finish = registers_finish,                                                                             \
     .deinit = registers_deinit}

const struct traffic_workload traffic_registers = REGISTERS("registers");
const struct traffic_workload traffic_registers_calls = REGISTERS("registers-calls");
const struct traffic_workload traffic_registers_multi = REGISTERS("registers-multi");
const struct traffic_workload traffic_registers_types = REGISTERS("registers-types");
