/* pipelines_sim.c: no client gets into another's short pipeline (shards/frontend/route/route.c).
 *
 * Each pipeline increments four counters on different shards equally often, in a random order and by random means, with
 * other commands in between. If pipelines have a serial order, each finds all counters equal, and gets consecutive
 * values from each. See seeds.h for usage. */
#include "test/sim/harness/harness.h"
#include "test/sim/harness/seeds.h"

enum {
    PASSES_MAX = 40, /* increments of each counter; the pipeline stays below CONN_SHORT_PIPELINE_BYTES */
    SCRIPTS_MAX = 2, /* more calls of a script that has not proved quick would make a pipeline slow */
    PIPELINES = 8,   /* per client */
    STEPS_MAX = 6000000,
};

#define INCREMENT_SCRIPT  "return(redis.call('incr',KEYS[1]))"
#define UNDECLARED_SCRIPT "return(redis.call('incr',ARGV[1]))"

struct pipeline {
    unsigned count, scripts;
    enum { NO_WAITS, SCRIPT_WAITS, ANY_WAITS, WAIT_KINDS } waits; /* which commands it may have that wait */
    struct increment {
        unsigned counter;
        unsigned reply; /* the index of its reply */
        bool is_exec;   /* the reply is an array, which begins with the value */
    } increments[PASSES_MAX * HARNESS_KEYS];
};

static const char *tag_of(const struct client *c, unsigned counter) {
    return c->harness->keys[counter % HARNESS_KEYS];
}

/* Adds commands that leave the counters as they are. */
static void add_filler(struct client *c, const struct pipeline *pipeline) {
    static const char *const keyless[] = {
        "PING",   "ECHO x",     "SELECT 0",       "PUBLISH c x",
        "DBSIZE", "SWAPDB 1 2", "CLIENT GETNAME", "CLIENT SETINFO LIB-NAME x"};
    static const char *const waiting[] = {
        "TIME",         "CLIENT SETNAME x", "CONFIG GET hz", "PUBSUB NUMSUB c",
        "KEYS nothing", "RANDOMKEY",        "SLOWLOG LEN",   "UNWATCH"};
    unsigned counter = client_pick(c, HARNESS_KEYS);
    const char *a = tag_of(c, counter), *b = tag_of(c, counter + 1);
    if (pipeline->waits == SCRIPT_WAITS) { /* only what a transaction can have */
        client_command(c, client_pick(c, 2) ? "TIME" : "PUBLISH c x");
        return;
    }
    switch (client_pick(c, pipeline->waits == ANY_WAITS ? 7 : 4)) {
    case 0: client_command(c, "MGET n%s n%s", a, b); break;
    case 1: client_command(c, "DEL x%s x%s", a, b); break;
    case 2:
        client_command(c, "RENAME n%s x%s", a, b);
        client_command(c, "RENAME x%s n%s", b, a);
        break;
    case 3: client_command(c, "%s", keyless[client_pick(c, COUNT_OF(keyless))]); break;
    case 4:
        client_command(c, "WATCH unchanged%s", a);
        client_command(c, "RPUSH list%s x", a);
        client_command(c, "BLPOP list%s list%s 0", b, a);
        break;
    default: client_command(c, "%s", waiting[client_pick(c, COUNT_OF(waiting))]); break;
    }
}

static void add_increment(struct client *c, struct pipeline *pipeline, unsigned counter, bool is_plain) {
    unsigned way = is_plain ? 0 : client_pick(c, 8);
    bool is_exec = way == 1 && pipeline->waits != SCRIPT_WAITS;
    if (is_exec) {
        client_command(c, "MULTI");
        client_command(c, "INCR n%s", tag_of(c, counter));
        client_command(c, "EXISTS n%s n%s", tag_of(c, counter), tag_of(c, counter + client_pick(c, 2)));
        client_command(c, "EXEC");
    } else if (way == 2 && pipeline->scripts < SCRIPTS_MAX) {
        pipeline->scripts++;
        client_command(c, "EVAL " INCREMENT_SCRIPT " 1 n%s", tag_of(c, counter));
    } else if (way == 3 && pipeline->waits != NO_WAITS) {
        client_command(c, "EVAL " UNDECLARED_SCRIPT " 0 n%s", tag_of(c, counter));
    } else {
        client_command(c, "INCR n%s", tag_of(c, counter));
    }
    pipeline->increments[pipeline->count++] = (struct increment){counter, c->due - 1, is_exec};
}

static void pipelines_connect(struct client *c) {
    client_command(c, "SCRIPT LOAD " INCREMENT_SCRIPT);
    client_command(c, "PUBLISH c x"); /* see route_stretch_look_ahead */
}

static void pipelines_request(struct client *c) {
    struct pipeline *pipeline = c->own;
    pipeline->count = pipeline->scripts = 0;
    pipeline->waits = client_pick(c, WAIT_KINDS);
    unsigned passes = 1 + client_pick(c, client_pick(c, 2) ? 2 : PASSES_MAX);
    unsigned first = client_pick(c, HARNESS_KEYS);
    bool is_plain = client_pick(c, 3) == 0, is_grouped = client_pick(c, 2);
    for (unsigned i = 0; i < passes * HARNESS_KEYS; i++) {
        add_increment(c, pipeline, (first + (is_grouped ? i / passes : i)) % HARNESS_KEYS, is_plain);
        if (!is_plain && client_pick(c, 4) == 0)
            add_filler(c, pipeline);
    }
    must(c->to_send.len <= CONN_SHORT_PIPELINE_BYTES);
}

static void pipelines_check(struct client *c) {
    const struct pipeline *pipeline = c->own;
    int64_t first = 0, done[HARNESS_KEYS] = {0};
    for (unsigned i = 0; i < pipeline->count; i++) {
        const struct increment *increment = &pipeline->increments[i];
        struct bytes reply = client_reply(c, increment->reply);
        int64_t value = client_number(c, increment->is_exec ? client_element(c, reply, 0) : reply);
        first = i == 0 ? value : first;
        int64_t expected = first + done[increment->counter]++;
        if (value != expected)
            harness_fail(c->harness, "reply %u of a pipeline is %lld instead of %lld", increment->reply,
                         (long long)value, (long long)expected);
    }
}

static const struct workload pipelines = {.name = "pipelines",
                                          .client_bytes = sizeof(struct pipeline),
                                          .on_connect = pipelines_connect,
                                          .request = pipelines_request,
                                          .check = pipelines_check};

static bool pipelines_one(uint64_t seed) {
    struct rng rng;
    struct harness h;
    rng_init(&rng, seed ^ 0x919e);
    struct node_options options = {.shards = 1 + (unsigned)rng_below(&rng, 5),
                                   .is_visiting_on = rng_below(&rng, 4) != 0,
                                   .has_whole_transfers = true};
    must(harness_open(&h, seed, &options));
    for (unsigned i = 0; i < options.shards; i++)
        h.node.server->shards[i]->turns.tick_work = 0; /* no command is slow */
    (void)harness_add_clients(&h, &pipelines, 2 + (unsigned)rng_below(&rng, 5), PIPELINES);
    while (!harness_is_done(&h) && !h.has_failed) {
        harness_step(&h);
        if (h.step > STEPS_MAX)
            harness_fail(&h, "clients hang");
    }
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
    return seeds_main(argc, argv,
                      &(struct seeds_options){.one = pipelines_one, .count = 120, .per_child = 40});
}
