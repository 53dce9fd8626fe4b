/* Compares blocking on one and several shards with a reference model: a FIFO list of clients. The test drives the
 * shards until they are idle after each command. */
#include "shards/execute/blocking/wait_queue.h"

#include "core/base/mem.h"
#include "core/config/sections/basalt.h"
#include "core/io/io_backend.h"
#include "shards/execute/blocking/blocking.h"
#include "shards/execute/owner/execute.h"
#include "shards/execute/txn/txn_lend.h"
#include "shards/frontend/route/route.h"
#include "shards/request/inflight/key_list.h"
#include "shards/runtime/server.h"
#include "shards/server/lifecycle/server_hooks.h"
#include "shards/server/lifecycle/server_lifecycle.h"
#include "shards/server/lifecycle/shard_lifecycle.h"
#include "test/unit/seed.h"

#include <criterion/criterion.h>
#include <stdio.h>

enum { CLIENTS = 9, KEYS = 7, STEPS = 4000, ITEMS_MAX = 64, START_MS = 1000000 };

struct model_client {
    struct shard_conn state;
    struct shard *home;
    bool is_waiting;
    uint64_t since; /* steps: the order of arrival */
    int64_t deadline_ms;
    int keys[KEYS];
    int key_count;
    char expected[64];
};

struct model {
    struct config *config;
    struct server *server;
    struct rng rng;
    struct io clock; /* the shards' I/O, which only tells the time */
    int64_t now_ms;
    uint64_t step;
    int items[KEYS][ITEMS_MAX];
    int item_count[KEYS];
    struct model_client clients[CLIENTS];
};

static int64_t read_clock(const struct io *io) {
    return CONTAINER_OF(io, struct model, clock)->now_ms * 1000;
}

static void begin(struct model *t, int shards, uint64_t seed) {
    char why[256] = "";
    static const struct io_ops clock_ops = {.fresh_ns = io_now_ns, .fresh_wall_us = read_clock};
    *t = (struct model){.now_ms = START_MS, .clock.ops = &clock_ops};
    rng_init(&t->rng, seed);
    t->config = mem_zalloc(sizeof *t->config);
    config_init_defaults(t->config);
    config_basalt_mut(t->config)->shards = shards;
    t->server = server_new(t->config, "test", why, sizeof why);
    cr_assert(t->server != NULL, "%s", why);
    t->server->logger = (struct logger){.fd = -1};
    for (int i = 0; i < shards; i++) {
        server_set_up_shard(t->server->shards[i]);
        t->server->shards[i]->io = &t->clock;
        engine_set_clock(&t->server->shards[i]->engine, t->now_ms * 1000);
        blocking_set_clock(t->server->shards[i]);
    }
    for (int i = 0; i < CLIENTS; i++) {
        struct model_client *c = &t->clients[i];
        c->home = t->server->shards[i % shards];
        c->state.conn =
            (struct conn){.host = &c->home->host, .proto = 2, .id = (uint64_t)i + 1, .in_flight = 1};
        c->state.id_node.hash = c->state.conn.id;
        hashtable_add(&c->home->conns_by_id, &c->state.id_node); /* for CLIENT UNBLOCK */
    }
}

static void end(struct model *t) {
    for (int i = 0; i < CLIENTS; i++) {
        hashtable_remove(&t->clients[i].home->conns_by_id, &t->clients[i].state.id_node);
        blocking_conn_gone(&t->clients[i].state.conn);
        link_remove(&t->clients[i].state.conn.output_link);
        buf_deinit(&t->clients[i].state.conn.out);
        reply_order_deinit(&t->clients[i].state.conn.order);
    }
    for (unsigned i = 0; i < t->server->shard_count; i++)
        t->server->shards[i]->io = NULL;
    server_free(t->server);
    config_deinit(t->config);
    mem_free(t->config);
}

/* Runs all shards until they are idle. */
static void settle(struct model *t) {
    unsigned quiet = 0; /* shards in a row that had nothing to do */
    for (unsigned i = 0; quiet <= t->server->shard_count; i = (i + 1) % t->server->shard_count) {
        struct shard *shard = t->server->shards[i];
        bool has_sent = !shard_set_is_empty(&shard->outbox.filled);
        outbox_push(shard);
        quiet = shard_run_inbox(shard) || has_sent ? 0 : quiet + 1;
    }
    for (unsigned i = 0; i < t->server->shard_count; i++) {
        wait_queue_check(t->server->shards[i]->wait_queue);
        timer_wheel_check(&t->server->shards[i]->blocking->wheel);
        cr_assert_eq(t->server->shards[i]->locks.waiters, 0);
    }
}

static struct bytes key_name(int key) {
    static const char *const names[KEYS] = {"k0", "k1", "k2", "k3", "k4", "k5", "k6"};
    return bytes_cstr(names[key]);
}

/* ---- the reference model ---- */

static struct model_client *first_waiting_for(struct model *t, int key) {
    struct model_client *first = NULL;
    for (int i = 0; i < CLIENTS; i++) {
        struct model_client *c = &t->clients[i];
        bool wants = false;
        for (int k = 0; k < c->key_count && c->is_waiting; k++)
            wants |= c->keys[k] == key;
        if (wants && (!first || c->since < first->since))
            first = c;
    }
    return first;
}

static int take(struct model *t, int key) {
    int item = t->items[key][0];
    t->item_count[key]--;
    memmove(&t->items[key][0], &t->items[key][1], sizeof(int) * (size_t)t->item_count[key]);
    return item;
}

static void expect_item(struct model *t, struct model_client *c, int key) {
    char item[16];
    int size = snprintf(item, sizeof item, "%d", take(t, key));
    snprintf(c->expected, sizeof c->expected, "*2\r\n$2\r\nk%d\r\n$%d\r\n%s\r\n", key, size, item);
    c->is_waiting = false;
}

static void model_serve(struct model *t, int key) {
    struct model_client *c;
    while (t->item_count[key] && (c = first_waiting_for(t, key)) != NULL)
        expect_item(t, c, key);
}

/* ---- steps ---- */

static void push(struct model *t, int key) {
    char text[16];
    int item = (int)t->step;
    struct shard *owner = t->server->shards[shard_of_key(t->server, key_name(key))];
    struct bytes argv[3] = {BYTES_LIT("RPUSH"), key_name(key),
                            bytes_of(text, (size_t)snprintf(text, sizeof text, "%d", item))};
    struct request r = {
        .command = command_find_name(BYTES_LIT("rpush")), .argv = argv, .argc = 3, .proto = 2};
    struct buf out;
    uint64_t lsn;
    buf_init(&out);
    if (t->item_count[key] < ITEMS_MAX) {
        cr_assert(execute_request(owner, &r, &out, &lsn));
        t->items[key][t->item_count[key]++] = item;
        model_serve(t, key);
    }
    buf_deinit(&out);
}

/* BLPOP by an idle client. The first non-empty key in argument order serves it. */
static void wait_for_keys(struct model *t, struct model_client *c) {
    struct bytes argv[KEYS + 2] = {BYTES_LIT("BLPOP")};
    bool is_timed = rng_below(&t->rng, 3) == 0;
    c->key_count = 1 + (int)rng_below(&t->rng, KEYS);
    for (int k = 0; k < c->key_count; k++) {
        c->keys[k] = (int)rng_below(&t->rng, KEYS);
        argv[1 + k] = key_name(c->keys[k]);
    }
    argv[1 + c->key_count] = is_timed ? BYTES_LIT("0.005") : BYTES_LIT("0");
    c->deadline_ms = is_timed ? t->now_ms + 5 : INT64_MAX;
    c->since = t->step;
    c->is_waiting = true;
    for (int k = 0; k < c->key_count && c->is_waiting; k++)
        if (t->item_count[c->keys[k]])
            expect_item(t, c, c->keys[k]);
    struct request r = {
        .command = command_find_name(BYTES_LIT("blpop")), .argv = argv, .argc = c->key_count + 2, .proto = 2};
    unsigned owner = shard_of_key(t->server, argv[1]);
    bool is_one = true;
    for (int k = 1; k < c->key_count; k++)
        is_one &= shard_of_key(t->server, argv[1 + k]) == owner;
    blocking_note_arrival(c->home, &c->state.conn);
    c->state.conn.in_flight++;
    uint64_t position = reply_order_open(&c->state.conn.order, false);
    r.to = (struct reply_to){
        .conn = &c->state.conn, .position = position, .coordinator = (uint16_t)c->home->index};
    if (is_one)
        outbox_add(c->home, owner, &r);
    else
        txn_lend_begin(c->home, &r, NULL);
}

static void expect_unserved(struct model_client *c, const char *reply) {
    c->is_waiting = false;
    snprintf(c->expected, sizeof c->expected, "%s", reply);
}

static void unblock(struct model *t, struct model_client *c) {
    bool is_error = rng_below(&t->rng, 2);
    enum blocked_client_race race = blocking_unblock(c->home, c->state.conn.id, is_error);
    cr_assert_eq(race, c->is_waiting ? BLOCKED_CLIENT_RACE_WON : BLOCKED_CLIENT_RACE_LOST);
    if (c->is_waiting)
        expect_unserved(c, is_error ? "-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n" : "*-1\r\n");
}

/* Called at every step, because serving blocked clients advances a shard's clock. */
static void set_clocks(const struct model *t) {
    for (unsigned i = 0; i < t->server->shard_count; i++)
        engine_set_clock(&t->server->shards[i]->engine, t->now_ms * 1000);
}

static void pass_time(struct model *t) {
    t->now_ms += 3;
    t->clock.now_ns += 3 * NS_PER_MS;
    set_clocks(t);
    for (unsigned i = 0; i < t->server->shard_count; i++)
        blocking_tick(t->server->shards[i]);
    for (int i = 0; i < CLIENTS; i++)
        if (t->clients[i].is_waiting && t->clients[i].deadline_ms <= t->now_ms)
            expect_unserved(&t->clients[i], "*-1\r\n");
}

static void check_replies(struct model *t, uint64_t seed) {
    for (int i = 0; i < CLIENTS; i++) {
        struct model_client *c = &t->clients[i];
        struct bytes got = buf_bytes(&c->state.conn.out);
        cr_assert(bytes_equal(got, bytes_cstr(c->expected)),
                  "seed %llu, step %llu, client %d: \"%.*s\", not \"%s\"", (unsigned long long)seed,
                  (unsigned long long)t->step, i, (int)got.len, got.ptr, c->expected);
        cr_assert_eq(c->state.conn.blocked_client != NULL, c->is_waiting,
                     "shards %u seed %llu step %llu client %d waits %d", t->server->shard_count,
                     (unsigned long long)seed, (unsigned long long)t->step, i, (int)c->is_waiting);
        c->state.conn.out.len = 0;
        c->expected[0] = '\0';
    }
}

static void run_model(int shards, uint64_t seed) {
    static struct model t;
    begin(&t, shards, seed);
    for (t.step = 1; t.step <= STEPS; t.step++) {
        struct model_client *c = &t.clients[rng_below(&t.rng, CLIENTS)];
        unsigned what = (unsigned)rng_below(&t.rng, 10);
        set_clocks(&t);
        if (what < 4)
            push(&t, (int)rng_below(&t.rng, KEYS));
        else if (what == 4)
            pass_time(&t);
        else if (what == 5)
            unblock(&t, c);
        else if (!c->is_waiting)
            wait_for_keys(&t, c);
        settle(&t);
        check_replies(&t, seed);
    }
    for (int i = 0; i < CLIENTS; i++)
        if (t.clients[i].is_waiting)
            unblock(&t, &t.clients[i]);
    settle(&t);
    for (int i = 0; i < shards; i++) {
        cr_assert_eq(wait_queue_key_count(t.server->shards[i]->wait_queue), 0);
        cr_assert(link_is_empty(&t.server->shards[i]->blocking->ended), "a blocked client was not freed");
        cr_assert_eq(t.server->shards[i]->engine.ops.on_ready, NULL);
    }
    end(&t);
}

Test(wait_queue, serving_order_matches_the_reference_model) {
    static const int shard_counts[] = {1, 2, 5};
    for (size_t i = 0; i < COUNT_OF(shard_counts); i++)
        for (uint64_t seed = 1; seed <= test_rounds(3); seed++)
            run_model(shard_counts[i], seed);
}
