/* workload_messages.c: transactions of every kind increment two counters and publish. The next command of the pipeline
 * publishes again.
 *
 * Counter a is incremented with either b, of another shard, or c, of the same. So a = b + c, also after a crash.
 * Each subscriber must receive the transactions' messages in the order of a, each before its repetition. */
#include "test/sim/harness/harness.h"

#include <stdlib.h>

enum { MESSAGES_SUBSCRIBERS = 2, MESSAGES_TXNS_MAX = 8192, MESSAGES_STYLES = 9 };

static const char message_script[] = "local\tn=redis.call('incr',KEYS[1])\tredis.call('incr',ARGV[2])\t"
                                     "return\t{n,redis.call('publish','txn',ARGV[1])}";

struct messages_txn {
    int64_t counter; /* what the increment of a returned; 0: unknown */
    int64_t position
        [MESSAGES_SUBSCRIBERS]; /* of its message on the subscriber's connection, from 1; 0: not received */
    unsigned subscribed;        /* bit set of the subscribers that were confirmed when it was sent */
};

struct messages {
    unsigned count;
    unsigned subscribed;
    int64_t acknowledged;                   /* the highest counter */
    int64_t received[MESSAGES_SUBSCRIBERS]; /* messages of transactions */
    struct messages_txn txns[MESSAGES_TXNS_MAX];
};

struct messages_client {
    unsigned id;
    bool is_reading;
};

struct messages_keys {
    char a[HARNESS_KEY_MAX], b[HARNESS_KEY_MAX], c[HARNESS_KEY_MAX], unused[HARNESS_KEY_MAX];
};

static struct messages_keys messages_keys(const struct harness *h) {
    struct messages_keys keys;
    harness_key(h, "ma", 0, keys.a);
    harness_key(h, "mb", 1, keys.b);
    harness_key(h, "mc", 0, keys.c);
    harness_key(h, "mu", 0, keys.unused);
    return keys;
}

static void messages_write(struct client *c, unsigned id, unsigned style) {
    struct messages_keys k = messages_keys(c->harness);
    const char *second = client_pick(c, 2) ? k.b : k.c;
    bool is_multi = style >= 2;
    if (style == 2 || style == 4)
        client_command(c, "WATCH %s", k.unused);
    if (is_multi)
        client_command(c, "MULTI");
    if (style == 0) {
        client_command(c, "EVAL %s 2 %s %s %u %s", message_script, k.a, second, id, second);
    } else if (style < 4) {
        client_command(c, "EVAL %s 1 %s %u %s", message_script, k.a, id, client_pick(c, 4) ? k.c : k.b);
    } else {
        client_command(c, "INCR %s", k.a);
        client_command(c, "INCR %s", second);
        if (style == 5)
            client_command(c, "EXISTS %s %s", k.a, k.b);
        client_command(c, "PUBLISH txn %u", id);
    }
    if (is_multi)
        client_command(c, "EXEC");
    client_command(c, "PUBLISH again %u", id);
}

static void messages_request(struct client *c) {
    struct messages *m = c->shared;
    struct messages_client *own = c->own;
    struct messages_keys k = messages_keys(c->harness);
    own->is_reading = client_pick(c, 5) == 0;
    if (c->role < MESSAGES_SUBSCRIBERS) {
        client_command(c, "PING");
    } else if (own->is_reading) {
        client_command(c, "MULTI");
        client_command(c, "GET %s", k.a);
        client_command(c, "GET %s", k.b);
        client_command(c, "GET %s", k.c);
        client_command(c, "EXEC");
    } else {
        must(m->count < MESSAGES_TXNS_MAX);
        own->id = m->count++;
        m->txns[own->id].subscribed = m->subscribed;
        messages_write(c, own->id, client_pick(c, MESSAGES_STYLES));
    }
}

static void messages_on_connect(struct client *c) {
    if (c->role >= MESSAGES_SUBSCRIBERS)
        return;
    client_command(c, c->role == 0 ? "PSUBSCRIBE tx?" : "SUBSCRIBE txn");
    client_command(c, "SUBSCRIBE again");
}

static void messages_check_order(struct harness *h, const struct messages *m, unsigned id) {
    const struct messages_txn *txn = &m->txns[id];
    for (unsigned s = 0; s < MESSAGES_SUBSCRIBERS; s++) {
        for (const struct messages_txn *other = m->txns; other < m->txns + m->count; other++) {
            if (txn->counter && other->counter && txn->position[s] && other->position[s] &&
                (txn->counter < other->counter) != (txn->position[s] < other->position[s]))
                harness_fail(h, "the messages of increments %lld and %lld are swapped",
                             (long long)txn->counter, (long long)other->counter);
        }
    }
}

static void messages_on_message(struct client *c, struct bytes message) {
    struct messages *m = c->shared;
    unsigned last = message.ptr[1] == '4' ? 3 : 2;
    bool is_repetition = memmem(message.ptr, message.len, "again", 5) != NULL;
    unsigned id = (unsigned)client_number(c, client_element(c, message, last));
    struct messages_txn *txn = &m->txns[id];
    bool is_received = txn->position[c->role] != 0;
    if (is_repetition ? !is_received && (txn->subscribed >> c->role & 1) && !c->harness->is_disk_broken
                      : is_received)
        harness_fail(c->harness, "the message of transaction %u is overtaken, lost or repeated", id);
    if (is_repetition)
        return;
    txn->position[c->role] = ++m->received[c->role];
    messages_check_order(c->harness, m, id);
}

static void messages_check_sum(struct harness *h, int64_t a, int64_t b, int64_t c) {
    if (a != b + c)
        harness_fail(h, "a torn transaction: %lld is not %lld + %lld", (long long)a, (long long)b,
                     (long long)c);
}

static int64_t messages_element(struct client *c, struct bytes reply, unsigned n) {
    int64_t number = client_number(c, client_element(c, reply, n));
    return number == CLIENT_NULL ? 0 : number;
}

static void messages_check(struct client *c) {
    struct messages *m = c->shared;
    const struct messages_client *own = c->own;
    if (c->role < MESSAGES_SUBSCRIBERS) {
        m->subscribed |= 1u << c->role;
        return;
    }
    struct bytes reply = client_reply(c, c->got - (own->is_reading ? 1 : 2));
    if (c->harness->is_disk_broken && memchr(reply.ptr, '-', reply.len) != NULL)
        return; /* a script was refused its first write */
    if (own->is_reading) {
        messages_check_sum(c->harness, messages_element(c, reply, 0), messages_element(c, reply, 1),
                           messages_element(c, reply, 2));
        return;
    }
    if (reply.ptr[1] == '1') /* a script inside MULTI */
        reply = client_element(c, reply, 0);
    struct messages_txn *txn = &m->txns[own->id];
    txn->counter = messages_element(c, reply, 0);
    int64_t receivers = messages_element(c, reply, (unsigned)strtol(reply.ptr + 1, NULL, 10) - 1);
    if (receivers < __builtin_popcount(txn->subscribed) || receivers > MESSAGES_SUBSCRIBERS)
        harness_fail(c->harness, "PUBLISH has counted %lld receivers", (long long)receivers);
    m->acknowledged = txn->counter > m->acknowledged ? txn->counter : m->acknowledged;
    messages_check_order(c->harness, m, own->id);
}

static void messages_check_recovery(struct harness *h, void *shared) {
    struct messages *m = shared;
    struct messages_keys k = messages_keys(h);
    int64_t a = harness_number(h, k.a, 0);
    messages_check_sum(h, a, harness_number(h, k.b, 0), harness_number(h, k.c, 0));
    if (a < m->acknowledged && !harness_may_lose(h))
        harness_fail(h, "an acknowledged transaction is lost: %lld of %lld", (long long)a,
                     (long long)m->acknowledged);
    *m = (struct messages){.acknowledged = a};
}

const struct workload workload_messages = {
    .name = "messages",
    .shared_bytes = sizeof(struct messages),
    .client_bytes = sizeof(struct messages_client),
    .clients_min = MESSAGES_SUBSCRIBERS + 2,
    .clients_max = MESSAGES_SUBSCRIBERS + 4,
    .may_receive_pushes = true,
    .on_connect = messages_on_connect,
    .request = messages_request,
    .check = messages_check,
    .on_message = messages_on_message,
    .check_recovery = messages_check_recovery,
};
