/* causal.c: a client that sees a write also sees the earlier writes of the same connection.
 *
 * Writers raise the keys 0, 1, 2 and 3 in this order: one writer by SET, or several by INCR. So a key is never ahead of
 * an earlier key. Readers check this by MGET, or by GETs in reverse order. The order need not hold while the server
 * refuses some writes, or after a crash that does not keep a prefix of the writes.
 *
 * round->known[k] is the highest value that a reply has shown for key k. */
#include "test/workloads/traffic.h"

#include <string.h>

struct causal {
    long sent[TRAFFIC_KEYS];  /* the value of each key once all writes have run */
    long floor[TRAFFIC_KEYS]; /* lower bounds, including those that follow from later keys */
    long unordered_max;       /* values up to this one are from before the last crash */
};

struct causal_client {
    unsigned key;             /* the next to write, or the last that was read alone */
    long floor[TRAFFIC_KEYS]; /* the lower bounds for the next reply of this pipeline */
};

static bool uses_incr(const struct traffic_client *client) {
    return traffic_variant(client, 3) == 0;
}

static void observe(struct traffic_client *client, unsigned key, long value) {
    struct traffic_round *round = client->round;
    struct causal *causal = round->shared;
    struct causal_client *own = client->own;
    if (value < own->floor[key] || value > causal->sent[key])
        traffic_fail(client, "key %u is %ld, not %ld to %ld", key, value, own->floor[key], causal->sent[key]);
    traffic_raise(&round->known[key], value);
    for (unsigned k = round->options.has_disk_faults ? key : 0; k <= key; k++) {
        traffic_raise(&own->floor[k], value);
        traffic_raise(&causal->floor[k], value);
    }
}

static void on_value(struct traffic_client *client, const struct traffic_call *call) {
    observe(client, (unsigned)call->tag, traffic_element(client, call, 0));
}

static void on_set(struct traffic_client *client, const struct traffic_call *call) {
    observe(client, (unsigned)(call->tag % TRAFFIC_KEYS), call->tag / TRAFFIC_KEYS);
}

/* The tag says whether MGET has the keys in reverse order. */
static void on_values(struct traffic_client *client, const struct traffic_call *call) {
    for (unsigned k = TRAFFIC_KEYS; k-- > 0;)
        observe(client, k, traffic_element(client, call, call->tag ? TRAFFIC_KEYS - 1 - k : k));
}

static void add_writes(struct traffic_client *client) {
    struct causal *causal = client->round->shared;
    struct causal_client *own = client->own;
    bool has_padding = traffic_pick(client, 8) == 0;
    unsigned passes = traffic_pick(client, 4);
    for (unsigned left = passes ? passes * TRAFFIC_KEYS : 1; left > 0; left--) {
        const char *tag = traffic_tag(client, own->key);
        long value = ++causal->sent[own->key];
        if (uses_incr(client))
            traffic_then(traffic_add(client, ":*", "INCR c%s", tag), on_value, own->key);
        else
            traffic_then(traffic_add(client, TRAFFIC_OK, "SET c%s %ld", tag, value), on_set,
                         value * TRAFFIC_KEYS + own->key);
        for (unsigned i = has_padding ? traffic_pick(client, 3) : 0; i > 0; i--)
            traffic_add(client, "?-1", "GET pad:%u", traffic_pick(client, 1000));
        own->key = (own->key + 1) % TRAFFIC_KEYS;
    }
}

static void add_get(struct traffic_client *client, unsigned key) {
    traffic_then(traffic_add(client, TRAFFIC_NO_ERROR, "GET c%s", traffic_tag(client, key)), on_value, key);
}

static struct traffic_call *add_mget(struct traffic_client *client, bool is_reversed) {
    const char *keys = is_reversed ? "c$D c$C c$B c$A" : "c$A c$B c$C c$D";
    return traffic_then(traffic_add(client, TRAFFIC_NO_ERROR, "MGET %s", keys), on_values, is_reversed);
}

static void causal_request(struct traffic_client *client) {
    const struct causal *causal = client->round->shared;
    struct causal_client *own = client->own;
    unsigned choice = traffic_pick(client, 3);
    memcpy(own->floor, causal->floor, sizeof own->floor);
    if (uses_incr(client) ? client->role % 2 == 0 : client->role == 0) {
        add_writes(client);
    } else if (choice == 0) {
        for (unsigned k = TRAFFIC_KEYS; k-- > 0;)
            add_get(client, k);
    } else if (choice == 1) {
        add_mget(client, traffic_pick(client, 2));
    } else {
        own->key = own->key && traffic_pick(client, 2) ? own->key - 1 : traffic_pick(client, TRAFFIC_KEYS);
        add_get(client, own->key);
    }
}

static void causal_finish(struct traffic_client *client) {
    const struct causal *causal = client->round->shared;
    struct causal_client *own = client->own;
    memcpy(own->floor, client->round->options.has_disk_faults ? causal->floor : causal->sent,
           sizeof own->floor);
    if (client->step == 0)
        add_mget(client, false);
}

static void on_recovered(struct traffic_client *client, const struct traffic_call *call) {
    struct traffic_round *round = client->round;
    struct causal *causal = round->shared;
    long highest = 0;
    for (unsigned k = 0; k < TRAFFIC_KEYS; k++) {
        long value = traffic_element(client, call, k);
        traffic_check_recovered(client, k, value, causal->sent[k]);
        if (k > 0 && round->crash.keeps_prefix && value > round->known[k - 1] &&
            value > causal->unordered_max)
            traffic_fail(client, "key %u is ahead of an earlier key after the crash", k);
        traffic_raise(&highest, causal->sent[k]);
    }
    causal->unordered_max = highest; /* `sent` stays, because another crash may precede the setup */
}

static void causal_recover(struct traffic_client *client) {
    if (client->step == 0)
        add_mget(client, false)->on_reply = on_recovered;
}

/* Gives all keys one new value, which restores their order after a crash. */
static void causal_setup(struct traffic_client *client) {
    struct causal *causal = client->round->shared;
    if (client->step != 0)
        return;
    client->number = causal->unordered_max + 1;
    for (unsigned k = 0; k < TRAFFIC_KEYS; k++)
        causal->sent[k] = causal->floor[k] = client->number;
    traffic_add(client, TRAFFIC_OK, "MSET c$A $n c$B $n c$C $n c$D $n");
}

const struct traffic_workload traffic_causal = {
    .name = "causal",
    .shared_bytes = sizeof(struct causal),
    .client_bytes = sizeof(struct causal_client),
    .clients_min = 2,
    .may_crash = true,
    .recover = causal_recover,
    .setup = causal_setup,
    .request = causal_request,
    .finish = causal_finish,
};
