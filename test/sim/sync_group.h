/* sync_group.h: three data nodes under min-replicas-to-ack, for sentinel_sim and cluster_sim. Each runs the real
 * cluster/acceptor; their data, links and files are modelled.
 *
 * All writes ever made form a tree, and a node's data is the path to one of them. Checked: all acknowledged writes lie
 * on one path. Since the run ends with an acknowledgement, the last primary has them all. */
#pragma once

#include "cluster/acceptor/acceptor.h"

#include <stdio.h>
#include <stdlib.h>

#define SYNC_HOST "10.0.0.1" /* node i listens on port i + 1 */

enum {
    SYNC_NODES = 3,
    SYNC_WRITES_MAX = 1 << 16,
    SYNC_NONE = -1,
    SYNC_ABSENCE_MS = 10000,
    SYNC_RETRY_MS = 500
};

/* Each leaves out one step of the protocol. */
enum sync_bug {
    SYNC_NO_BUG,
    SYNC_ACK_WHEN_FENCED,    /* 1 */
    SYNC_SMALL_QUORUM,       /* 2 */
    SYNC_IGNORE_OFFSET,      /* 3: electors compare only terms */
    SYNC_IGNORE_TERM,        /* 4: electors compare only offsets */
    SYNC_VOLATILE_PROMISE,   /* 5 */
    SYNC_TERM_AFTER_CRASH,   /* 6: a node that has lost its data still vouches */
    SYNC_ADOPT_EARLY,        /* 7: a replica takes the term before it has caught up */
    SYNC_COUNT_STRANGERS,    /* 8: a primary counts replicas that are not settled members */
    SYNC_FOLLOW_ANY_PRIMARY, /* 9 */
    SYNC_RENEW_UNPROVEN,     /* 10: a primary renews its term without a quorum */
    SYNC_CHANGE_UNTOLD,      /* 11: a primary changes its membership without telling the members */
};

enum sync_link { SYNC_DOWN, SYNC_ANSWERED, SYNC_LOADING, SYNC_UP };

/* A replica on its primary. */
struct sync_session {
    bool is_open;
    struct acceptor_follower follower;
    int acked, in_flight; /* writes, or SYNC_NONE */
};

struct sync_node {
    /* Set by the simulator. */
    bool is_running, is_supervised, holds_writes;
    int upstream;

    bool is_alive;
    struct acceptor acceptor;
    struct acceptor_file file;
    bool is_file_intact;
    uint64_t history;
    enum acceptor_data data;
    int tip;
    struct sync_session sessions[SYNC_NODES];

    enum sync_link link;
    int peer, snapshot;
    struct acceptor_record answer;
    bool is_answer_from_primary;
    int64_t connect_at_ms;
};

struct sync_group {
    unsigned needed;
    enum sync_bug bug;
    bool is_harsh; /* nodes crash at any time, so an operator may be needed */
    bool is_cut[SYNC_NODES][SYNC_NODES];
    int64_t now_ms;
    struct rng rng;
    struct sync_node nodes[SYNC_NODES];
    uint64_t serial;
    int write_count, acked;
    bool has_lost_write;
    struct {
        int parent, offset;
    } writes[SYNC_WRITES_MAX];
};

static inline bool sync_chance(struct sync_group *g, uint64_t one_in) {
    return rng_below(&g->rng, one_in) == 0;
}

static inline int sync_ancestor(const struct sync_group *g, int write, int offset) {
    while (g->writes[write].offset > offset)
        write = g->writes[write].parent;
    return write;
}

static inline bool sync_contains(const struct sync_group *g, int tip, int write) {
    return sync_ancestor(g, tip, g->writes[write].offset) == write;
}

static inline struct acceptor_facts sync_facts(const struct sync_group *g, const struct sync_node *n) {
    return (struct acceptor_facts){.now_ms = g->now_ms,
                                   .needed = g->needed,
                                   .absence_ms = SYNC_ABSENCE_MS,
                                   .is_supervised = n->is_supervised,
                                   .upstream = (uint64_t)(n->upstream + 1),
                                   .is_link_up = n->link == SYNC_UP,
                                   .data = n->upstream == SYNC_NONE ? ACCEPTOR_DATA_INTACT : n->data,
                                   .history = n->history,
                                   .offset = g->writes[n->tip].offset};
}

static inline struct acceptor *sync_acceptor(struct sync_group *g, struct sync_node *n) {
    struct acceptor_facts facts = sync_facts(g, n);
    acceptor_update(&n->acceptor, &facts);
    return &n->acceptor;
}

/* What an elector gets to see. */
static inline struct acceptor_record sync_publish(struct sync_group *g, struct sync_node *n) {
    struct acceptor_record record = acceptor_publish(sync_acceptor(g, n));
    record.needed += g->bug == SYNC_SMALL_QUORUM;
    if (g->bug == SYNC_IGNORE_OFFSET)
        record.offset = 0;
    if (g->bug == SYNC_IGNORE_TERM && record.term != 0 && n->upstream != SYNC_NONE)
        record.term = record.version = 1;
    return record;
}

/* Accepts NULL. */
static inline void sync_print(const struct sync_group *g) {
    for (int i = 0; g != NULL && i < SYNC_NODES; i++) {
        struct buf text = {0};
        acceptor_record_put(&g->nodes[i].acceptor.self, &text);
        printf("data node %d, upstream %d, link %d: %.*s\n", i, g->nodes[i].upstream, g->nodes[i].link,
               (int)text.len, text.ptr);
        buf_deinit(&text);
    }
}

/* ---- stopping and starting ---- */

/* True if all nodes know that all are members of one term, so that the group survives the loss of any. */
static inline bool sync_is_steady(const struct sync_group *g) {
    for (const struct sync_node *n = g->nodes; n < g->nodes + SYNC_NODES; n++) {
        const struct acceptor_record *r = &n->acceptor.self;
        if (!n->is_alive || r->term != g->nodes[0].acceptor.self.term || r->promised != r->term ||
            r->settled != SYNC_NODES || r->count != SYNC_NODES || n->data != ACCEPTOR_DATA_INTACT)
            return false;
    }
    return true;
}

static inline void sync_stop(struct sync_group *g, struct sync_node *n) {
    if (!n->is_alive)
        return;
    bool is_steady = sync_is_steady(g), is_crash = (g->is_harsh || is_steady) && !sync_chance(g, 4);
    n->is_file_intact = !is_crash || g->bug == SYNC_TERM_AFTER_CRASH;
    if (n->is_file_intact)
        n->file = acceptor_export(sync_acceptor(g, n));
    if (n->data == ACCEPTOR_DATA_SYNCING)
        n->data = ACCEPTOR_DATA_INTACT;
    if (is_crash) { /* it comes back empty, or with an older file */
        n->tip = sync_ancestor(g, n->tip, (int)rng_below(&g->rng, 2) * g->writes[n->tip].offset / 2);
        n->data = ACCEPTOR_DATA_INTACT;
        if (g->bug == SYNC_VOLATILE_PROMISE)
            n->file.record.promised = 0;
        if (is_steady && g->is_harsh && sync_chance(g, 4))
            n->file = (struct acceptor_file){0};
    }
    n->is_alive = false;
    n->link = SYNC_DOWN;
    memset(n->sessions, 0, sizeof n->sessions);
}

static inline void sync_start(struct sync_group *g, struct sync_node *n) {
    struct acceptor_facts facts = sync_facts(g, n);
    if (n->is_alive)
        return;
    acceptor_init(&n->acceptor, rng_next(&g->rng), &n->file, n->is_file_intact, &facts);
    acceptor_set_address(&n->acceptor, &(struct acceptor_address){SYNC_HOST, (int)(n - g->nodes) + 1});
    n->is_alive = true;
}

/* Gives a group for free(). Node 0 is the primary, and none is started. */
static inline struct sync_group *sync_new(uint64_t seed, enum sync_bug bug) {
    struct sync_group *g = calloc(1, sizeof *g);
    rng_init(&g->rng, seed);
    g->bug = bug;
    g->needed = bug == SYNC_NO_BUG && sync_chance(g, 4) ? 2 : 1;
    g->is_harsh = bug != SYNC_NO_BUG || sync_chance(g, 2);
    g->write_count = 1;
    g->nodes[0].upstream = SYNC_NONE;
    return g;
}

/* REPLGROUP ACCEPT-DATA on a primary. It gives up the writes so far. */
static inline void sync_accept_data(struct sync_group *g, struct sync_node *n) {
    must(acceptor_accept_data(sync_acceptor(g, n)) == NULL);
    memset(n->sessions, 0, sizeof n->sessions);
    g->acked = 0;
}

/* Changes min-replicas-to-ack on all nodes. It gives up the writes so far. */
static inline void sync_set_needed(struct sync_group *g, unsigned needed) {
    g->needed = needed;
    g->acked = 0;
}

/* ---- replication ---- */

static inline void sync_close(struct sync_group *g, struct sync_node *n) {
    n->connect_at_ms = n->link == SYNC_UP ? 0 : g->now_ms + SYNC_RETRY_MS;
    n->link = SYNC_DOWN;
    if (n->data == ACCEPTOR_DATA_SYNCING)
        n->data = ACCEPTOR_DATA_INTACT;
}

static inline void sync_connect(struct sync_group *g, struct sync_node *n, struct sync_node *primary) {
    struct sync_session *session = &primary->sessions[n - g->nodes];
    struct acceptor_record call = acceptor_call(&n->acceptor);
    *session = (struct sync_session){
        .is_open = true,
        .follower = {.host = SYNC_HOST, .port = (int)(n - g->nodes) + 1, .serial = ++g->serial},
        .acked = SYNC_NONE,
        .in_flight = SYNC_NONE};
    n->answer =
        acceptor_answer(sync_acceptor(g, primary), &call, &session->follower.ticket, &(const char *){NULL});
    n->is_answer_from_primary = primary->upstream == SYNC_NONE;
    if (g->bug == SYNC_ADOPT_EARLY)
        n->answer.offset = 0;
    n->link = SYNC_ANSWERED;
    n->peer = n->upstream;
}

static inline void sync_psync(struct sync_group *g, struct sync_node *n, const struct sync_node *primary) {
    if (g->bug == SYNC_FOLLOW_ANY_PRIMARY && acceptor_may_keep_link(&n->acceptor))
        n->acceptor.self.promised = n->acceptor.link_promised = n->acceptor.checked.promised = 0;
    if (acceptor_accept(&n->acceptor, &n->answer, n->is_answer_from_primary) ||
        (primary->upstream != SYNC_NONE && primary->link != SYNC_UP)) {
        sync_close(g, n);
    } else if (n->data == ACCEPTOR_DATA_INTACT && sync_contains(g, primary->tip, n->tip)) {
        n->link = SYNC_UP;
    } else {
        n->link = SYNC_LOADING;
        n->snapshot = primary->tip;
        if (n->data != ACCEPTOR_DATA_LOST)
            n->data = sync_chance(g, 2) && g->is_harsh ? ACCEPTOR_DATA_LOST : ACCEPTOR_DATA_SYNCING;
        if (n->data == ACCEPTOR_DATA_LOST)
            n->tip = 0;
    }
}

static inline void sync_step_link(struct sync_group *g, struct sync_node *n) {
    int index = (int)(n - g->nodes);
    bool ignores_fence = g->bug == SYNC_ACK_WHEN_FENCED && n->link == SYNC_UP;
    if (n->link != SYNC_DOWN &&
        (n->peer != n->upstream || !(ignores_fence || acceptor_may_keep_link(&n->acceptor))))
        sync_close(g, n);
    if (n->upstream == SYNC_NONE || g->is_cut[n->upstream][index] || g->is_cut[index][n->upstream] ||
        sync_chance(g, 2))
        return;
    struct sync_node *primary = &g->nodes[n->upstream];
    struct sync_session *session = &primary->sessions[index];
    if (n->link != SYNC_DOWN && !session->is_open)
        sync_close(g, n);
    if (!primary->is_alive || !primary->is_running)
        return;
    if (n->link == SYNC_DOWN && g->now_ms >= n->connect_at_ms && acceptor_may_connect(&n->acceptor)) {
        sync_connect(g, n, primary);
    } else if (n->link == SYNC_ANSWERED) {
        sync_psync(g, n, primary);
    } else if (n->link == SYNC_LOADING && sync_chance(g, 20)) {
        n->tip = n->snapshot;
        n->history++;
        n->data = ACCEPTOR_DATA_INTACT;
        n->link = SYNC_UP;
    } else if (n->link == SYNC_UP && !sync_contains(g, primary->tip, n->tip)) {
        sync_close(g, n);
    } else if (n->link == SYNC_UP) {
        n->tip = sync_ancestor(g, primary->tip, g->writes[n->tip].offset + 1 + (int)rng_below(&g->rng, 2));
        if (acceptor_may_ack(sync_acceptor(g, n)) || (ignores_fence && n->acceptor.offer.term == 0))
            session->in_flight = n->tip;
    }
}

static inline void sync_acknowledge(struct sync_group *g, int write) {
    if (sync_contains(g, write, g->acked))
        g->acked = write;
    else
        g->has_lost_write |= !sync_contains(g, g->acked, write);
}

static inline void sync_step_primary(struct sync_group *g, struct sync_node *n) {
    struct acceptor *w = &n->acceptor;
    int lowest = n->tip, highest = 0;
    unsigned count = 0;
    if (g->bug == SYNC_RENEW_UNPROVEN && w->self.term != 0 && w->reelection_term != 0 &&
        w->self.promised == w->reelection_term)
        w->self.term = w->reelection_term;
    for (int i = 0; g->bug == SYNC_CHANGE_UNTOLD && i < ACCEPTOR_MEMBERS_MAX; i++)
        w->presence[i].is_told = true;
    for (struct sync_session *s = n->sessions; s < n->sessions + SYNC_NODES; s++) {
        if (!s->is_open)
            continue;
        bool has_input = s->in_flight != SYNC_NONE && sync_chance(g, 2);
        if (has_input) {
            s->acked = s->in_flight;
            s->in_flight = SYNC_NONE;
            s->follower.has_acked = true;
            acceptor_see(w, &s->follower);
        }
        if (s->follower.has_acked && (acceptor_counts(w, &s->follower) || g->bug == SYNC_COUNT_STRANGERS)) {
            count++;
            lowest = g->writes[s->acked].offset < g->writes[lowest].offset ? s->acked : lowest;
            highest = g->writes[s->acked].offset > g->writes[highest].offset ? s->acked : highest;
        }
        s->is_open = !(s->follower.has_acked && acceptor_is_outdated(w, &s->follower));
    }
    if (w->self.term != 0 && g->needed != 0 && count >= g->needed)
        sync_acknowledge(g, g->needed == 1 ? highest : lowest);
    if (!n->holds_writes && !acceptor_is_superseded(w) && g->write_count < SYNC_WRITES_MAX &&
        sync_chance(g, 8)) {
        g->writes[g->write_count].parent = n->tip;
        g->writes[g->write_count].offset = g->writes[n->tip].offset + 1;
        n->tip = g->write_count++;
    }
}

static inline void sync_step(struct sync_group *g, int64_t now_ms) {
    g->now_ms = now_ms;
    if (g->is_harsh && g->needed == 1 && g->bug == SYNC_NO_BUG && sync_chance(g, 10000))
        g->needed = 2;
    for (struct sync_node *n = g->nodes; n < g->nodes + SYNC_NODES; n++) {
        if (!n->is_alive || !n->is_running)
            continue;
        struct acceptor *w = sync_acceptor(g, n);
        if (acceptor_should_save(w) && sync_chance(g, 3)) {
            n->file = acceptor_export(w);
            acceptor_note_saved(w, &n->file);
        }
        sync_step_link(g, n);
        if (n->upstream != SYNC_NONE)
            continue;
        n->data = ACCEPTOR_DATA_INTACT;
        sync_step_primary(g, n);
    }
}
