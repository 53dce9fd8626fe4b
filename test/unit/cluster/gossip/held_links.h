/* held_links.h: four nodes that have just restarted, whose packets arrive only when a test delivers them. */
#pragma once

#include "cluster/gossip/link.h"
#include "cluster/gossip/node.h"

#include <criterion/criterion.h>

/* Both replicas are those of PRIMARY. VOTER is the other primary. */
enum { PRIMARY, FIRST_REPLICA, SECOND_REPLICA, VOTER, NODE_COUNT };

/* out[a][b] is the bus link that a has opened to b, and in[a][b] is its end at b. Nothing is ever flushed, so a test
 * decides when the output of a link arrives. */
struct shard_nodes {
    struct gossip *g[NODE_COUNT];
    struct gossip_link *out[NODE_COUNT][NODE_COUNT], *in[NODE_COUNT][NODE_COUNT];
};

static inline void ignore_log([[maybe_unused]] void *ctx, [[maybe_unused]] enum loglevel level,
                              [[maybe_unused]] const char *text) {
}

static inline void *pretend_connect([[maybe_unused]] void *ctx, struct gossip_link *link,
                                    [[maybe_unused]] const struct bus_address *address) {
    return link;
}

static inline void pretend_close([[maybe_unused]] void *ctx, [[maybe_unused]] void *socket) {
}

static inline void carry(struct gossip_link *from, struct gossip_link *to) {
    gossip_link_receive(to, buf_bytes(&from->out));
    buf_deinit(&from->out);
}

static inline void deliver(struct shard_nodes *s, int from, int to) {
    carry(s->out[from][to], s->in[from][to]);
}

static inline void deliver_answers(struct shard_nodes *s, int from, int to) {
    carry(s->in[to][from], s->out[to][from]);
}

static inline struct gossip *load_node(int index) {
    static const struct gossip_env env = {
        .log = ignore_log, .connect = pretend_connect, .close = pretend_close};
    struct gossip *g = gossip_new(&(struct gossip_options){
        .env = &env, .secret = "0123456789012345678901234567890123456789", .now_ms = 1});
    struct buf file = {0};
    for (int i = 0; i < NODE_COUNT; i++) {
        buf_printf(&file, "%040d 127.0.0.1:%d@%d %s", i + 1, i + 1, i + 11, i == index ? "myself," : "");
        if (i == FIRST_REPLICA || i == SECOND_REPLICA)
            buf_printf(&file, "slave %040d 0 0 0 connected\n", PRIMARY + 1);
        else
            buf_printf(&file, "master - 0 0 %d connected %d\n", i + 1, i);
    }
    BUF_PUT_LIT(&file, "vars currentEpoch 5 lastVoteEpoch 0\n");
    cr_assert(gossip_load(g, buf_bytes(&file), &(struct buf){0}));
    buf_deinit(&file);
    g->settings.timeout_ms = g->settings.ping_interval_ms = 600000;
    return g;
}

/* Accepts the bus link that `from` has opened in its first tick, and delivers the PING on it. */
static inline void accept_link(struct shard_nodes *s, int from, int to) {
    s->out[from][to] = gossip_node_find(s->g[from], bytes_cstr(s->g[to]->myself->id))->outbound;
    s->in[from][to] = gossip_link_accept(s->g[to], s, "127.0.0.1", "127.0.0.1");
    deliver(s, from, to);
}
