/* workload_receivers.c: transactions of every kind publish while clients subscribe and unsubscribe.
 *
 * PUBLISH returns exactly the number of clients that receive its message, and none receives it while unsubscribed. */
#include "test/sim/harness/harness.h"

enum { RECEIVERS_SUBSCRIBERS = 3, RECEIVERS_TXNS_MAX = 1024 };

struct receivers_txn {
    uint64_t ended; /* step of its reply; 0: none yet */
    int64_t counted, received;
};

struct receivers {
    uint64_t drained[RECEIVERS_SUBSCRIBERS]; /* it has all messages that were acknowledged before this step */
    unsigned count;
    struct receivers_txn txns[RECEIVERS_TXNS_MAX];
};

struct receivers_client {
    unsigned id;
    bool is_subscribed; /* after the current operation */
};

static void receivers_change(struct client *c) {
    struct receivers_client *own = c->own;
    const char *kind = c->role % 2 ? "P" : "";
    own->is_subscribed = !own->is_subscribed;
    if (!own->is_subscribed) {
        client_command(c, "%s", client_pick(c, 4) == 0 ? "RESET" : *kind ? "PUNSUBSCRIBE" : "UNSUBSCRIBE");
    } else if (client_pick(c, 4)) {
        client_command(c, "%sSUBSCRIBE counted", kind);
    } else {
        client_command(c, "MULTI");
        client_command(c, "EXISTS r%s", c->harness->keys[client_pick(c, HARNESS_KEYS)]);
        client_command(c, "%sSUBSCRIBE counted", kind);
        client_command(c, "EXEC");
    }
}

static void receivers_request(struct client *c) {
    struct receivers *shared = c->shared;
    struct receivers_client *own = c->own;
    if (c->role < RECEIVERS_SUBSCRIBERS) {
        receivers_change(c);
        return;
    }
    must(shared->count < RECEIVERS_TXNS_MAX);
    own->id = shared->count++;
    const char *a = c->harness->keys[0], *b = c->harness->keys[client_pick(c, 2)];
    if (client_pick(c, 2)) {
        client_command(c, "EVAL return{0,redis.call('publish','counted',ARGV[1])} 2 r%s r%s %u", a, b,
                       own->id);
        return;
    }
    if (client_pick(c, 2))
        client_command(c, "WATCH unused%s", a);
    client_command(c, "MULTI");
    client_command(c, "EXISTS r%s r%s", a, b);
    client_command(c, "PUBLISH counted %u", own->id);
    client_command(c, "EXEC");
}

static void receivers_on_message(struct client *c, struct bytes message) {
    struct receivers *shared = c->shared;
    const struct receivers_client *own = c->own;
    if (own->is_subscribed ? c->got < c->due : c->got == c->due)
        harness_fail(c->harness, "a message for a client that is not subscribed");
    shared->txns[client_number(c, client_element(c, message, 2 + c->role % 2))].received++;
}

static void receivers_check(struct client *c) {
    struct receivers *shared = c->shared;
    const struct receivers_client *own = c->own;
    if (c->role >= RECEIVERS_SUBSCRIBERS) {
        shared->txns[own->id].counted = client_number(c, client_element(c, client_reply(c, c->got - 1), 1));
        shared->txns[own->id].ended = c->harness->step;
        return;
    }
    shared->drained[c->role] = c->begun;
    uint64_t drained = UINT64_MAX;
    for (unsigned i = 0; i < RECEIVERS_SUBSCRIBERS; i++)
        drained = shared->drained[i] < drained ? shared->drained[i] : drained;
    for (const struct receivers_txn *txn = shared->txns; txn < shared->txns + shared->count; txn++)
        if (txn->ended != 0 && txn->ended < drained && txn->counted != txn->received)
            harness_fail(c->harness, "PUBLISH has counted %lld of %lld receivers", (long long)txn->counted,
                         (long long)txn->received);
}

const struct workload workload_receivers = {
    .name = "receivers",
    .shared_bytes = sizeof(struct receivers),
    .client_bytes = sizeof(struct receivers_client),
    .clients_min = RECEIVERS_SUBSCRIBERS + 1,
    .clients_max = RECEIVERS_SUBSCRIBERS + 4,
    .may_receive_pushes = true,
    .request = receivers_request,
    .check = receivers_check,
    .on_message = receivers_on_message,
};
