/* forecast_test.c: which replica stands when its primary has returned empty, in each order of the bus links. */
#include "cluster/gossip/forecast.h"

#include "cluster/gossip/failover.h"
#include "cluster/gossip/heartbeat.h"
#include "cluster/gossip/link.h"
#include "cluster/gossip/node.h"

#include <criterion/criterion.h>

enum { EMPTY, KEEPER, COPIER, VOTER, NODE_COUNT };

/* out[a][b] is the bus link that a has opened to b, and in[a][b] is its end at b. Nothing is ever flushed, so a test
 * decides when the output of a link arrives. */
struct shard_nodes {
    struct gossip *g[NODE_COUNT];
    struct gossip_link *out[NODE_COUNT][NODE_COUNT], *in[NODE_COUNT][NODE_COUNT];
};

static void ignore_log([[maybe_unused]] void *ctx, [[maybe_unused]] enum loglevel level,
                       [[maybe_unused]] const char *text) {
}

static void *pretend_connect([[maybe_unused]] void *ctx, struct gossip_link *link,
                             [[maybe_unused]] const struct bus_address *address) {
    return link;
}

static void pretend_close([[maybe_unused]] void *ctx, [[maybe_unused]] void *socket) {
}

static void carry(struct gossip_link *from, struct gossip_link *to) {
    gossip_link_receive(to, buf_bytes(&from->out));
    buf_deinit(&from->out);
}

static void deliver(struct shard_nodes *s, int from, int to) {
    carry(s->out[from][to], s->in[from][to]);
}

static void deliver_answers(struct shard_nodes *s, int from, int to) {
    carry(s->in[to][from], s->out[to][from]);
}

static struct gossip *load_node(int index) {
    static const struct gossip_env env = {
        .log = ignore_log, .connect = pretend_connect, .close = pretend_close};
    struct gossip *g = gossip_new(&(struct gossip_options){
        .env = &env, .secret = "0123456789012345678901234567890123456789", .now_ms = 1});
    struct buf file = {0};
    for (int i = 0; i < NODE_COUNT; i++) {
        buf_printf(&file, "%040d 127.0.0.1:%d@%d %s", i + 1, i + 1, i + 11, i == index ? "myself," : "");
        if (i == KEEPER || i == COPIER)
            buf_printf(&file, "slave %040d 0 0 0 connected\n", EMPTY + 1);
        else
            buf_printf(&file, "master - 0 0 %d connected %d\n", i + 1, i);
    }
    BUF_PUT_LIT(&file, "vars currentEpoch 5 lastVoteEpoch 0\n");
    cr_assert(gossip_load(g, buf_bytes(&file), &(struct buf){0}));
    buf_deinit(&file);
    g->settings.timeout_ms = g->settings.ping_interval_ms = 600000;
    return g;
}

static void report(struct gossip *g, struct gossip_progress progress) {
    gossip_report(g, &progress); /* derives the role */
    progress.role_serial = g->role.serial;
    progress.is_complete = true;
    gossip_report(g, &progress);
}

/* The primary has just become superseded, and has written its FAIL. Its PONG for COPIER's PING is older than that. */
static void resign(struct shard_nodes *s) {
    for (int a = 0; a < NODE_COUNT; a++)
        s->g[a] = load_node(a);
    report(s->g[KEEPER], (struct gossip_progress){.offset = 10, .has_former_data = true});
    report(s->g[KEEPER], (struct gossip_progress){.offset = 10, .link_idle_ms = -1, .has_former_data = true});
    report(s->g[COPIER], (struct gossip_progress){.offset = 1000});
    for (int a = 0; a < NODE_COUNT; a++)
        gossip_tick(s->g[a], (struct gossip_fitness){0});
    for (int a = 0; a < NODE_COUNT; a++) {
        for (int b = 0; b < NODE_COUNT; b++) {
            if (a == b)
                continue;
            s->out[a][b] = gossip_node_find(s->g[a], bytes_cstr(s->g[b]->myself->id))->outbound;
            s->in[a][b] = gossip_link_accept(s->g[b], s, "127.0.0.1", "127.0.0.1");
            deliver(s, a, b);
        }
    }
    gossip_tick(s->g[EMPTY], (struct gossip_fitness){.is_failing = true, .is_superseded = true});
}

static bool stands(const struct gossip *g) {
    cr_assert(g->myself->primary->flags & NODE_FAIL);
    return gossip_failover_find_abstention(g) == NULL;
}

static void expect_only_keeper(struct shard_nodes *s) {
    cr_assert_not(stands(s->g[COPIER]));
    deliver(s, EMPTY, KEEPER);
    cr_assert(stands(s->g[KEEPER]));
    for (int a = 0; a < NODE_COUNT; a++)
        gossip_free(s->g[a]);
}

Test(forecast, a_copy_of_the_empty_primary_abstains_after_a_fail_that_a_sibling_repeats) {
    struct shard_nodes s;
    resign(&s);
    deliver(&s, EMPTY, KEEPER);
    deliver(&s, KEEPER, COPIER);
    expect_only_keeper(&s);
}

Test(forecast, a_copy_of_the_empty_primary_abstains_after_an_older_pong) {
    struct shard_nodes s;
    resign(&s);
    deliver(&s, EMPTY, COPIER);
    deliver_answers(&s, EMPTY, COPIER);
    expect_only_keeper(&s);
}

Test(forecast, a_copy_of_the_empty_primary_abstains_without_its_replication_link) {
    struct shard_nodes s;
    resign(&s);
    deliver(&s, EMPTY, COPIER);
    report(s.g[COPIER], (struct gossip_progress){.offset = 1000, .link_idle_ms = -1});
    expect_only_keeper(&s);
}

Test(forecast, a_copy_stands_again_once_the_primary_has_accepted_its_data) {
    struct shard_nodes s;
    resign(&s);
    gossip_tick(s.g[EMPTY], (struct gossip_fitness){0});
    deliver(&s, EMPTY, KEEPER);
    deliver(&s, EMPTY, COPIER);
    deliver(&s, KEEPER, COPIER);
    cr_assert(stands(s.g[COPIER]));
    for (int a = 0; a < NODE_COUNT; a++)
        gossip_free(s.g[a]);
}

/* The superseded primary dies without closing its bus links, and a node timeout passes on both replicas. */
static void lose_primary(struct shard_nodes *s) {
    deliver(s, EMPTY, KEEPER);
    deliver(s, EMPTY, COPIER);
    deliver(s, KEEPER, COPIER);
    for (int a = KEEPER; a <= COPIER; a++) {
        int64_t now_ms = s->g[a]->now_ms + s->g[a]->settings.timeout_ms + 1;
        gossip_set_clock(s->g[a], now_ms, now_ms);
        gossip_forecast_tick(s->g[a]);
        gossip_heartbeat_broadcast(s->g[a]);
    }
    deliver(s, KEEPER, COPIER);
    deliver(s, COPIER, KEEPER);
}

/* In Redis 8.8.0, any replica that has had its link recently stands. */
Test(forecast, a_copy_stands_once_the_primary_and_the_sibling_with_the_data_are_gone) {
    struct shard_nodes s;
    resign(&s);
    lose_primary(&s);
    cr_assert(stands(s.g[KEEPER]) && !stands(s.g[COPIER]));
    gossip_link_close(s.in[KEEPER][COPIER]);
    cr_assert(stands(s.g[COPIER]));
    for (int a = 0; a < NODE_COUNT; a++)
        gossip_free(s.g[a]);
}

Test(forecast, all_replicas_stand_once_the_primary_is_gone_if_none_has_its_former_data) {
    struct shard_nodes s;
    resign(&s);
    report(s.g[KEEPER], (struct gossip_progress){.offset = 10});
    lose_primary(&s);
    cr_assert(stands(s.g[KEEPER]) && stands(s.g[COPIER]));
    for (int a = 0; a < NODE_COUNT; a++)
        gossip_free(s.g[a]);
}
