/* replica_balance_sim.c: shard 0 must not get a message from, or wake, every other shard in each replication round.
 *
 * Clients on all shards take turns at writing to all shards. Each write is one round, and no client waits for it. The
 * counters of shard 0 are then compared with those of the others. See seeds.h for usage. */
#include "shards/runtime/traffic_counters.h"
#include "test/sim/harness/harness.h"
#include "test/sim/harness/seeds.h"

#include <stdio.h>

enum { SHARDS = 8, ROUNDS = SHARDS * (SHARDS - 1), WAIT_STEPS_MAX = 1000000 };

/* How far the counters of shard 0 are above the mean of the other shards, per round. */
struct excess {
    double messages, wakes;
};

/* Returns the excess since the last call. */
static struct excess take_excess(const struct node *node) {
    struct excess excess = {0};
    for (unsigned i = 0; i < SHARDS; i++) {
        struct shard *shard = node->server->shards[i];
        double weight = (i == 0 ? 1.0 : -1.0 / (SHARDS - 1)) / ROUNDS;
        excess.messages += weight * (double)shard->engine.counters[COUNTER_messages];
        excess.wakes += weight * (double)shard->engine.counters[COUNTER_wakes];
        shard->engine.counters[COUNTER_messages] = shard->engine.counters[COUNTER_wakes] = 0;
    }
    return excess;
}

static void check_excess(struct harness *h, const char *what, double excess, double limit) {
    if (excess > limit)
        harness_fail(h, "%s: shard 0 has %.1f more per round than the others", what, excess);
}

/* Sets one key of each shard, and waits until the replica has applied that. */
static void write_round(struct harness *h, struct client *client, unsigned value) {
    struct buf pairs = {0};
    char key[HARNESS_KEY_MAX];
    for (unsigned shard = 0, n = 0; shard < SHARDS; n++) {
        snprintf(key, sizeof key, "k%u", n);
        if (shard_of_key(h->node.server, bytes_cstr(key)) == shard) {
            buf_printf(&pairs, " %s %u", key, value);
            shard++;
        }
    }
    client_command(client, "MSET%.*s", (int)pairs.len, pairs.ptr);
    buf_deinit(&pairs);
    (void)client_await(client);
    for (unsigned steps = 0; !h->has_failed && harness_replica_number(h, key) != value; steps++) {
        (void)harness_step_server(h);
        if (steps == WAIT_STEPS_MAX)
            harness_fail(h, "the replica does not get write %u", value);
    }
}

static bool balance_one(uint64_t seed) {
    struct harness h;
    struct client clients[SHARDS];
    unsigned value = 0;
    must(harness_open(&h, seed, &(struct node_options){.shards = SHARDS}));
    harness_add_replica(&h, &(struct node_options){.shards = SHARDS, .is_replica = true, .disk = 1});
    for (unsigned i = 0; i < SHARDS; i++) {
        clients[i] = client_of_port(&h, NODE_PORT);
        write_round(&h, &clients[i], ++value);
    }
    (void)take_excess(&h.node);
    (void)take_excess(&h.replica);
    for (unsigned i = 0; i < ROUNDS; i++)
        write_round(&h, &clients[i % SHARDS], ++value);
    struct excess primary = take_excess(&h.node), replica = take_excess(&h.replica);
    /* A round takes two messages, and sending its descriptor a few more. Two from each shard would be 16.
     * The excess is typically 5 messages and 0.5 wake-ups, but 11 and 3 in one schedule of thousands. */
    check_excess(&h, "messages on the primary", primary.messages, 13);
    check_excess(&h, "wake-ups on the primary", primary.wakes, 4);
    check_excess(&h, "messages on the replica", replica.messages, 0);
    for (unsigned i = 0; i < SHARDS; i++) {
        client_drop(&clients[i]);
        client_free(&clients[i]);
    }
    node_kill(&h.replica, false);
    node_kill(&h.node, false);
    harness_close(&h);
    return !h.has_failed;
}

int main(int argc, char **argv) {
    return seeds_main(
        argc, argv, &(struct seeds_options){.one = balance_one, .count = 20, .per_child = 10, .leaks = true});
}
