/* intake_sim.c: one client's input reaches the server, and then another client sends a command that must not overtake
 * it (shards/request/waiting/intake.h). The scheduler may have stopped the first client's shard at any point, and other
 * clients keep the shards busy. See seeds.h for usage. */
#include "test/sim/harness/harness.h"
#include "test/sim/harness/seeds.h"

#include <stdio.h>

enum {
    ARRIVAL_NS = 200 * 1000, /* the longest delay of the harness's network */
    RACES = 12,
    NOISE_OPS = 60,
    STEPS_MAX = 2000000,
    TEXT_BYTES = 256,
};

/* Inline commands, with %1$s for a key or channel that is new in each race. */
static const struct race {
    const char *setup;     /* the first client sends this, which is then confirmed; may be NULL */
    const char *confirm;   /* the second client sends this until it gets... */
    const char *confirmed; /* ...a reply that contains this */
    const char *first;     /* may be NULL */
    bool leaves;           /* the first client then disconnects */
    const char *second;
    const char *replies; /* to `second`, without the PONG */
} races[] = {
    {.first = "SUBSCRIBE %1$s\r\n", .second = "PUBLISH %1$s x\r\n", .replies = ":1\r\n"},
    {.first = "SUBSCRIBE a%1$s\r\nSUBSCRIBE %1$s\r\n", .second = "PUBLISH %1$s x\r\n", .replies = ":1\r\n"},
    {.first = "WATCH %1$s\r\nPUBLISH a%1$s x\r\nGET %1$s\r\nSUBSCRIBE %1$s\r\n",
     .second = "PUBLISH %1$s x\r\n",
     .replies = ":1\r\n"},
    {.setup = "SUBSCRIBE %1$s\r\n",
     .confirm = "PUBSUB NUMSUB %1$s\r\n",
     .confirmed = "\r\n:1\r\n",
     .leaves = true,
     .second = "PUBLISH %1$s x\r\n",
     .replies = ":0\r\n"},
    {.setup = "CLIENT SETNAME %1$s\r\nBRPOP %1$s 0\r\n",
     .confirm = "CLIENT LIST NAME %1$s\r\n",
     .confirmed = "flags=b",
     .leaves = true,
     .second = "LPUSH %1$s x\r\nLLEN %1$s\r\n",
     .replies = ":1\r\n:1\r\n"},
    {.first = "BRPOP %1$s 0\r\n", .second = "LPUSH %1$s x\r\nLLEN %1$s\r\n", .replies = ":1\r\n:0\r\n"},
    {.first = "PUBLISH a%1$s x\r\nSUBSCRIBE %1$s\r\n",
     .second = "PUBLISH %1$s x\r\nBLPOP %1$s 0.0001\r\n",
     .replies = ":1\r\n*-1\r\n"},
    {.first = "LPUSH %1$s x\r\nBLMOVE %1$s a%1$s LEFT LEFT 0\r\n",
     .leaves = true,
     .second = "LLEN a%1$s\r\n",
     .replies = ":1\r\n"},
    {.first = "LPUSH %1$s x\r\nBLMOVE %1$s a%1$s LEFT LEFT 0\r\n",
     .leaves = true,
     .second = "LLEN a%1$s\r\nBLPOP %1$s 0.0001\r\n",
     .replies = ":1\r\n*-1\r\n"},
};

static void step(struct harness *h) {
    harness_step(h);
    if (h->step > STEPS_MAX)
        harness_fail(h, "clients hang");
}

/* Sends the commands, with `name` in place of each %1$s. */
static void send_commands(const struct harness *h, int fd, const char *commands, const char *name) {
    char text[TEXT_BYTES];
    int len = snprintf(text, sizeof text, commands, name);
    must(io_sim_write(h->sim, fd, bytes_of(text, (size_t)len)) == len);
}

/* Sends the commands and a PING. Replaces `replies` by the replies to the commands, as a C string. */
static void call(struct harness *h, int fd, const char *commands, const char *name, struct buf *replies) {
    const struct bytes pong = BYTES_LIT("+PONG\r\n");
    send_commands(h, fd, commands, name);
    send_commands(h, fd, "PING\r\n", name);
    buf_truncate(replies, 0);
    while (!h->has_failed && (replies->len < pong.len ||
                              memcmp(replies->ptr + replies->len - pong.len, pong.ptr, pong.len) != 0)) {
        char text[TEXT_BYTES];
        ssize_t len = io_sim_read(h->sim, fd, text, sizeof text);
        if (len > 0)
            buf_put(replies, text, (size_t)len);
        step(h);
    }
    buf_truncate(replies, h->has_failed ? 0 : replies->len - pong.len);
    buf_put_char(replies, '\0');
}

static void run_race(struct harness *h, int second, const struct race *race, const char *name) {
    struct buf replies;
    buf_init(&replies);
    int first = io_sim_connect(h->sim, h->node.port);
    call(h, first, "", name, &replies);
    if (race->setup != NULL) {
        send_commands(h, first, race->setup, name);
        do
            call(h, second, race->confirm, name, &replies);
        while (!h->has_failed && strstr(replies.ptr, race->confirmed) == NULL);
    }
    if (race->first != NULL)
        send_commands(h, first, race->first, name);
    if (race->leaves)
        io_sim_shutdown(h->sim, first);
    io_sim_advance(h->sim, ARRIVAL_NS);
    call(h, second, race->second, name, &replies);
    if (strcmp(replies.ptr, race->replies) != 0)
        harness_fail(h, "race %td has the replies %s", race - races, replies.ptr);
    io_sim_close_fd(h->sim, first);
    buf_deinit(&replies);
}

static bool intake_one(uint64_t seed) {
    static const struct workload *const noises[] = {&workload_registers, &workload_queues,
                                                    &workload_channels};
    struct rng rng;
    struct harness h;
    rng_init(&rng, seed ^ 0x17a4e);
    struct node_options options = {.shards = 2 + (unsigned)rng_below(&rng, 4),
                                   .is_visiting_on = rng_below(&rng, 4) != 0,
                                   .has_whole_transfers = true,
                                   .reads_in_order = true};
    must(harness_open(&h, seed, &options));
    harness_add_workload(&h, noises[seed % COUNT_OF(noises)], 1 + (unsigned)rng_below(&rng, NOISE_OPS));
    int second = io_sim_connect(h.sim, h.node.port);
    struct buf replies;
    buf_init(&replies);
    call(&h, second, "BRPOP %1$s 0.001\r\n", "unused", &replies); /* from now on, pushes have an audience */
    buf_deinit(&replies);
    for (unsigned i = 0; i < RACES && !h.has_failed; i++) {
        char name[HARNESS_KEY_MAX];
        snprintf(name, sizeof name, "race%u", i);
        run_race(&h, second, &races[rng_below(&rng, COUNT_OF(races))], name);
    }
    io_sim_close_fd(h.sim, second);
    while (!harness_is_done(&h) && !h.has_failed)
        step(&h);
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
    return seeds_main(argc, argv, &(struct seeds_options){.one = intake_one, .count = 150, .per_child = 150});
}
