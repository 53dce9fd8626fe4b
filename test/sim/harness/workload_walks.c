/* workload_walks.c: scripts walk over counters on many shards, and each value chooses the next counter. So the keys
 * of a script are not known in advance, and scripts borrow them in all orders.
 *
 * A walk increments some counters, and adds their number to a total. The total therefore equals
 * the sum of the counters, also after a crash, and lies between the acknowledged and the requested steps. */
#include "test/sim/harness/harness.h"

enum { WALKS_COUNTERS = 16, WALKS_STEPS_MAX = 7 };

static const char walk_script[] =
    "local\tat=ARGV[1]\tredis.call('incrby','walk:total',ARGV[2])\t"
    "for\ti=1,ARGV[2]\tdo\tat=(at+redis.call('incr','walk:'..at))%16\tend\treturn\t1";

struct walks {
    int64_t requested, acknowledged; /* steps */
};

struct walks_client {
    int64_t steps; /* 0: it reads */
    int64_t floor; /* the total that its read must at least see */
};

static void walks_read(struct client *c) {
    struct buf text = {0};
    for (unsigned i = 0; i < WALKS_COUNTERS; i++)
        buf_printf(&text, " walk:%u", i);
    client_command(c, "MGET%.*s walk:total", (int)text.len, text.ptr);
    buf_deinit(&text);
}

static void walks_request(struct client *c) {
    struct walks *walks = c->shared;
    struct walks_client *own = c->own;
    own->floor = walks->acknowledged;
    own->steps = client_pick(c, 5) == 0 ? 0 : 1 + client_pick(c, client_pick(c, 2) ? 2 : WALKS_STEPS_MAX);
    walks->requested += own->steps;
    unsigned style = client_pick(c, 4), first = client_pick(c, WALKS_COUNTERS);
    if (own->steps != 0 && style == 0)
        client_command(c, "WATCH unused%s unused%s", c->harness->keys[0], c->harness->keys[1]);
    if (own->steps != 0 && style <= 1)
        client_command(c, "MULTI");
    if (own->steps != 0) /* a key of its own avoids the escalations of others */
        client_command(c, "EVAL %s 1 walk%u %u %u", walk_script, client_pick(c, 1000), first,
                       (unsigned)own->steps);
    if (own->steps != 0 && style <= 1)
        client_command(c, "EXEC");
    walks_read(c);
}

static void walks_check_total(struct harness *h, const struct walks *walks, int64_t sum, int64_t total,
                              int64_t floor) {
    if (sum != total || total < floor || total > walks->requested)
        harness_fail(h, "the counters have %lld steps and the total %lld; expected %lld to %lld",
                     (long long)sum, (long long)total, (long long)floor, (long long)walks->requested);
}

static void walks_check(struct client *c) {
    struct walks *walks = c->shared;
    const struct walks_client *own = c->own;
    int64_t sum = 0, value = 0, steps = own->steps;
    if (steps != 0) {
        struct bytes reply = client_reply(c, c->got - 2);
        if (c->harness->is_disk_broken && memchr(reply.ptr, '-', reply.len) != NULL)
            steps = 0; /* it was refused its first write */
        else if (client_number(c, reply.ptr[0] == '*' ? client_element(c, reply, 0) : reply) != 1)
            harness_fail(c->harness, "a walk has a wrong reply");
    }
    for (unsigned i = 0; i <= WALKS_COUNTERS; i++) {
        sum += value;
        value = client_number(c, client_element(c, client_reply(c, c->got - 1), i));
        value = value == CLIENT_NULL ? 0 : value;
    }
    walks->acknowledged += steps;
    walks_check_total(c->harness, walks, sum, value, own->floor + steps);
}

static void walks_check_recovery(struct harness *h, void *shared) {
    struct walks *walks = shared;
    int64_t sum = 0, total = harness_number(h, "walk:total", 0);
    for (unsigned i = 0; i < WALKS_COUNTERS; i++) {
        char key[HARNESS_KEY_MAX];
        snprintf(key, sizeof key, "walk:%u", i);
        sum += harness_number(h, key, 0);
    }
    walks_check_total(h, walks, sum, total, harness_may_lose(h) ? 0 : walks->acknowledged);
    *walks = (struct walks){total, total};
}

const struct workload workload_walks = {
    .name = "walks",
    .shared_bytes = sizeof(struct walks),
    .client_bytes = sizeof(struct walks_client),
    .clients_min = 2,
    .clients_max = 6,
    .may_disconnect = true,
    .request = walks_request,
    .check = walks_check,
    .check_recovery = walks_check_recovery,
};
