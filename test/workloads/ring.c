/* ring.c: tokens move among keys on several shards, and a multi-key read must find each token exactly once.
 *
 * RENAMENX moves four tokens among the keys "ring". RENAME and RENAMENX move one token among the keys "one". Client 0
 * moves another among the keys "copy" by a pipelined COPY and DEL, so that this one exists once or twice.
 *
 * round->known[0] is 1 while the tokens exist. */
#include "test/workloads/traffic.h"

#include <stdlib.h>

enum { RING_KEYS = 9, RING_TOKENS = 4, PIPELINE_MAX = 5 };

struct ring {
    unsigned copy_at;
};

static struct traffic_list keys_of(const struct traffic_client *client, const char *prefix, unsigned count) {
    return traffic_keys(client, prefix, 0, count, count, "");
}

/* Otherwise the number of keys is constant. */
static bool is_copying(const struct traffic_client *client) {
    return !client->round->options.is_alone || traffic_variant(client, 2) == 0;
}

/* The keys must have each of the tokens 1 to call->tag once. A crash may lose the transaction that has created them,
 * but not only some of them. */
static void on_tokens(struct traffic_client *client, const struct traffic_call *call) {
    struct traffic_round *round = client->round;
    bool is_recovery = round->phase == TRAFFIC_RECOVERY;
    long found = 0, seen = 0;
    for (unsigned k = 0; k < strtoul(call->reply + 1, NULL, 10); k++) {
        long token = traffic_element(client, call, k);
        if (token > call->tag || (token != 0 && (seen >> token & 1)))
            traffic_fail(client, "token %ld is unknown or exists twice", token);
        seen |= 1L << (token & 15);
        found += token != 0;
    }
    if (found != call->tag && (!is_recovery || round->crash.durable[0] || found != 0))
        traffic_fail(client, "%ld of %ld tokens exist", found, call->tag);
    if (found != call->tag)
        round->known[0] = 0;
}

static void add_mget(struct traffic_client *client, bool is_ring) {
    struct traffic_list keys =
        is_ring ? keys_of(client, "ring", RING_KEYS) : keys_of(client, "one", TRAFFIC_KEYS);
    traffic_then(traffic_add(client, TRAFFIC_NO_ERROR, "MGET%s", keys.text), on_tokens,
                 is_ring ? RING_TOKENS : 1);
}

enum read { READ_RING, READ_ONE, COUNT_RING, COUNT_ONE, COUNT_COPIES, COUNT_ALL, READS };

/* While the server refuses some writes, COPY or DEL may run without the other. */
static void add_read(struct traffic_client *client, enum read read) {
    const struct traffic_options *options = &client->round->options;
    if (read == COUNT_RING)
        traffic_add(client, ":4", "EXISTS%s", keys_of(client, "ring", RING_KEYS).text);
    else if (read == COUNT_ONE)
        traffic_add(client, ":1", "EXISTS%s", keys_of(client, "one", TRAFFIC_KEYS).text);
    else if (read == COUNT_COPIES && !options->has_disk_faults)
        traffic_add(client, ":1|:2", "EXISTS%s", keys_of(client, "copy", TRAFFIC_KEYS).text);
    else if (read == COUNT_ALL && options->is_alone && !options->has_disk_faults)
        traffic_add(client, is_copying(client) ? ":6|:7" : ":6", "DBSIZE");
    else
        add_mget(client, read == READ_RING);
}

static void add_rename(struct traffic_client *client) {
    bool is_ring = traffic_pick(client, 2);
    const char *prefix = is_ring ? "ring" : "one";
    unsigned from = traffic_pick(client, is_ring ? RING_KEYS : TRAFFIC_KEYS);
    unsigned to = traffic_pick(client, is_ring ? RING_KEYS : TRAFFIC_KEYS);
    traffic_add(client, "+OK|:0|:1|-ERR no such key", "%s %s%u%s %s%u%s",
                is_ring || traffic_pick(client, 4) == 0 ? "RENAMENX" : "RENAME", prefix, from,
                traffic_tag(client, from), prefix, to, traffic_tag(client, to));
}

static void add_copy(struct traffic_client *client) {
    struct ring *ring = client->round->shared;
    unsigned from = ring->copy_at, to = (from + 1 + traffic_pick(client, TRAFFIC_KEYS - 1)) % TRAFFIC_KEYS;
    const char *tag = traffic_tag(client, from);
    traffic_add(client, client->round->options.has_disk_faults ? ":0|:1" : ":1",
                "COPY copy%u%s copy%u%s; DEL copy%u%s", from, tag, to, traffic_tag(client, to), from, tag);
    ring->copy_at = to;
}

static void ring_request(struct traffic_client *client) {
    for (unsigned left = traffic_pick_length(client, PIPELINE_MAX); left > 0; left--) {
        if (client->role == 0 && is_copying(client))
            add_copy(client);
        else if (traffic_pick(client, 2))
            add_rename(client);
        else
            add_read(client, traffic_pick(client, READS));
    }
}

static void on_created(struct traffic_client *client, const struct traffic_call *call) {
    (void)call;
    client->round->known[0] = 1;
}

static void ring_setup(struct traffic_client *client) {
    struct ring *ring = client->round->shared;
    if (client->step != 0)
        return;
    ring->copy_at = 0;
    traffic_add(client, TRAFFIC_NO_ERROR,
                "MULTI; DEL%s%s%s; MSET ring0$A 1 ring1$B 2 ring2$C 3 ring3$D 4 one0$A 1 copy0$A 1; EXEC",
                keys_of(client, "ring", RING_KEYS).text, keys_of(client, "one", TRAFFIC_KEYS).text,
                keys_of(client, "copy", TRAFFIC_KEYS).text)
        ->on_reply = on_created;
}

static void ring_recover(struct traffic_client *client) {
    if (client->step != 0)
        return;
    add_mget(client, true);
    add_mget(client, false);
}

static void ring_finish(struct traffic_client *client) {
    for (unsigned read = 0; read < READS && client->step == 0; read++)
        add_read(client, read);
}

const struct traffic_workload traffic_ring = {
    .name = "ring",
    .shared_bytes = sizeof(struct ring),
    .clients_min = 2,
    .may_crash = true,
    .recover = ring_recover,
    .setup = ring_setup,
    .request = ring_request,
    .finish = ring_finish,
};
