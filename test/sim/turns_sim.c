/* turns_sim.c: clients stream long pipelines to one key, and the rule of shards/runtime/turn.h is checked after every
 * step of the scheduler.
 *
 * The tick counter advances by one for each command (yield.h), so all bounds are numbers of commands. They hold under
 * any schedule, because the ticks of other shards only make a turn shorter. See seeds.h for usage. */
#include "test/sim/harness/harness.h"
#include "test/sim/harness/seeds.h"

enum {
    TICK_US = 50,                   /* the minimum of a turn with the default client-turn-us */
    SLICE_COMMANDS = 250 / TICK_US, /* of those that are timed */
    STREAMERS_MAX = 12,
    STEPS_MAX = 6000000,
};

/* Each command increments one counter by one, and replies with its value. */
static const struct stream_kind {
    const char *command; /* a format for the key's hash tag */
    unsigned unit;       /* commands between two checks of the turn */
} kinds[] = {
    {"HINCRBY n%s f 1", 1},
    {"EVAL return(redis.call('incr',KEYS[1])) 1 n%s", 1},
    {"INCR n%s", CONN_WINDOW},
};

struct streams {
    const struct stream_kind *kind;
    unsigned length; /* the commands of a pipeline: one more than a short pipeline can have */
    int64_t highest; /* of all replies */
    uint64_t commands[STREAMERS_MAX + 1]; /* by connection ID: how many it had routed at the last step */
    const struct shard *shards[STREAMERS_MAX + 1]; /* and where it was; NULL: not yet connected */
};

static void streamer_request(struct client *c) {
    struct streams *streams = c->shared;
    while (c->to_send.len <= CONN_SHORT_PIPELINE_BYTES)
        client_command(c, streams->kind->command, c->harness->keys[0]);
    streams->length = c->due;
}

static void streamer_check(struct client *c) {
    struct streams *streams = c->shared;
    int64_t last = 0;
    for (unsigned i = 0; i < streams->length; i++) {
        int64_t value = client_number(c, client_reply(c, i));
        if (value <= last)
            harness_fail(c->harness, "a pipeline has run out of order");
        last = value;
    }
    streams->highest = last > streams->highest ? last : streams->highest;
}

static const struct workload streamer = {.name = "streamer",
                                         .shared_bytes = sizeof(struct streams),
                                         .request = streamer_request,
                                         .check = streamer_check};

/* What the checks remember of a shard. */
struct observation {
    uint64_t iteration;
    uint64_t routed;        /* in the steps that lay wholly within `iteration` */
    uint64_t oldest_ticket; /* in its queue; 0: that was empty */
    uint64_t overtaking;    /* commands routed since that ticket became the oldest */
};

/* I1 to I4. A connection may have two turns in an iteration: one from the queue, and one for new input. */
static void check_shard(struct harness *h, const struct shard *shard, struct streams *streams,
                        struct observation *seen) {
    const struct stream_kind *kind = streams->kind;
    uint64_t routed = 0, in_flight = 0, oldest = 0, short_pipelines = 0;
    for (const struct link *node = shard->conns.next; node != &shard->conns; node = node->next) {
        const struct conn *conn = CONTAINER_OF(node, const struct conn, all_link);
        must(conn->id < COUNT_OF(streams->commands));
        /* The commands of a connection that has just moved here may have been routed by its previous shard. */
        if (streams->shards[conn->id] == NULL || streams->shards[conn->id] == shard)
            routed += conn->activity.commands - streams->commands[conn->id];
        short_pipelines += !h->options.has_whole_transfers; /* I6: a piece of a stream is a short pipeline */
        streams->shards[conn->id] = shard;
        streams->commands[conn->id] = conn->activity.commands;
        in_flight += reply_order_outstanding(&conn->order);
        if (conn->is_waiting_for_turn && (oldest == 0 || shard_conn_of(conn)->turn.ticket < oldest))
            oldest = shard_conn_of(conn)->turn.ticket;
    }
    uint64_t iterations = shard->iteration - seen->iteration;
    uint64_t bound =
        (SLICE_COMMANDS + 2 + 2 * shard->conn_count) * kind->unit + (streams->length - 1) * short_pipelines;
    *seen = (struct observation){.iteration = shard->iteration,
                                 .routed = iterations == 0 ? seen->routed + routed : 0,
                                 .oldest_ticket = oldest,
                                 .overtaking = oldest == seen->oldest_ticket ? seen->overtaking + routed : 0};
    if (seen->routed > bound || routed > bound * (iterations + 1)) /* a step may span many iterations */
        harness_fail(h, "an iteration has routed over %llu commands", (unsigned long long)bound);
    if (kind->unit == 1 && in_flight > bound)
        harness_fail(h, "a shard has %llu commands in flight", (unsigned long long)in_flight);
    if (oldest != 0 && kind->unit == 1 && seen->overtaking > 4 * bound)
        harness_fail(h, "%llu commands have overtaken the oldest waiting connection",
                     (unsigned long long)seen->overtaking);
}

static bool turns_one(uint64_t seed) {
    struct rng rng;
    struct harness h;
    rng_init(&rng, seed ^ 0x7a1e5);
    struct node_options options = {.shards = 1 + (unsigned)rng_below(&rng, 4),
                                   .is_visiting_on = rng_below(&rng, 4) != 0,
                                   .has_whole_transfers = rng_below(&rng, 4) != 0,
                                   .tick_us = TICK_US};
    must(harness_open(&h, seed, &options));
    unsigned streamers = rng_below(&rng, 2) == 0 ? 1 : 2 + (unsigned)rng_below(&rng, STREAMERS_MAX - 1);
    struct streams *streams = harness_add_clients(&h, &streamer, streamers, 1);
    streams->kind = &kinds[seed % COUNT_OF(kinds)];
    for (unsigned i = 0; i < streamers; i++)
        h.clients[i].is_slow = false;
    struct observation seen[SHARDS_MAX] = {0};
    while (!harness_is_done(&h) && !h.has_failed) {
        harness_step(&h);
        for (unsigned i = 0; i < options.shards; i++)
            check_shard(&h, h.node.server->shards[i], streams, &seen[i]);
        if (h.step > STEPS_MAX)
            harness_fail(&h, "clients hang");
    }
    if (streams->highest != (int64_t)streamers * streams->length)
        harness_fail(&h, "the counter ends at %lld", (long long)streams->highest);
    node_request_stop(&h.node);
    h.node.is_up = false;
    for (unsigned i = 0; !h.has_failed && harness_step_server(&h); i++)
        if (i == STEPS_MAX)
            harness_fail(&h, "the server does not stop");
    if (h.has_failed)
        return false; /* a failed run cannot be freed cleanly */
    node_close(&h.node);
    harness_close(&h);
    return true;
}

int main(int argc, char **argv) {
    return seeds_main(argc, argv, &(struct seeds_options){.one = turns_one, .count = 45, .per_child = 45});
}
