/* sync_group.h: three data nodes under min-replicas-to-ack, for sentinel_sim and cluster_sim. Each runs the real
 * cluster/acceptor; their data, links and files are modelled.
 *
 * All writes ever made form a tree, and a node's data is the path to one of them. Checked: all acknowledged writes lie
 * on one path. Since the run ends with an acknowledgement, the last primary has them all. Only an election in which too
 * few members have a claim may start another path. */
#pragma once

#include "cluster/acceptor/acceptor.h"
#include "core/base/min_max.h"

#include <stdio.h>
#include <stdlib.h>

#define SYNC_HOST "10.0.0.1" /* node i listens on port i * port_step + 1 */

enum { SYNC_NODES = 3, SYNC_WRITES_MAX = 1 << 16, SYNC_NONE = -1, SYNC_RETRY_MS = 500 };

/* Each leaves out one step of the protocol. */
enum sync_bug {
    SYNC_NO_BUG,
    SYNC_ACK_WHEN_FENCED,    /* 1 */
    SYNC_SMALL_QUORUM,       /* 2: electors take a candidate for the only member */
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
    struct acceptor_ticket ticket;
    uint64_t serial;
    int acked, in_flight, announced;     /* writes, or SYNC_NONE */
    struct acceptor_record announcement; /* that the write `announced` carries */
};

struct sync_node {
    /* Set by the simulator. */
    bool is_running, is_supervised, is_among_members, holds_writes;
    int upstream;

    bool is_alive;
    struct acceptor acceptor;
    struct acceptor_state file;
    bool has_stopped;
    uint64_t history;
    enum acceptor_data data;
    int tip;
    struct sync_session sessions[SYNC_NODES];

    enum sync_link link;
    int peer, snapshot;
    struct acceptor_answer answer;
    int64_t connect_at_ms;
};

struct sync_group {
    unsigned needed;
    int port_step;
    enum sync_bug bug;
    bool is_harsh; /* nodes crash at any time, so an operator may be needed */
    bool is_cut[SYNC_NODES][SYNC_NODES];
    int64_t now_ms;
    struct rng rng;
    struct sync_node nodes[SYNC_NODES];
    uint64_t serial;
    int write_count, acked;
    unsigned acked_needed; /* `needed` when the write `acked` was acknowledged */
    bool may_lose_writes, has_lost_write;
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
                                   .is_supervised = n->is_supervised,
                                   .is_among_members = n->is_among_members,
                                   .upstream = (uint64_t)(n->upstream + 1),
                                   .is_link_up = n->link == SYNC_UP,
                                   .data = n->data,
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
    if (g->bug == SYNC_SMALL_QUORUM && record.term != 0) {
        record.members[0] = record.id;
        record.count = record.settled = 1;
    }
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
        acceptor_record_put(acceptor_view(&g->nodes[i].acceptor), &text);
        printf("data node %d, upstream %d, link %d: %.*s\n", i, g->nodes[i].upstream, g->nodes[i].link,
               (int)text.len, text.ptr);
        buf_deinit(&text);
    }
}

/* ---- stopping and starting ---- */

/* True if all nodes know that all are members of one term, so that the group survives the loss of any. */
static inline bool sync_is_steady(const struct sync_group *g) {
    for (const struct sync_node *n = g->nodes; n < g->nodes + SYNC_NODES; n++) {
        const struct acceptor_record *r = acceptor_claim(&n->acceptor);
        if (!n->is_alive || r->term != acceptor_claim(&g->nodes[0].acceptor)->term ||
            !acceptor_is_current(&n->acceptor) || r->promised != r->term || r->settled != SYNC_NODES ||
            r->count != SYNC_NODES || n->data != ACCEPTOR_DATA_INTACT)
            return false;
    }
    return true;
}

static inline void sync_stop(struct sync_group *g, struct sync_node *n) {
    if (!n->is_alive)
        return;
    bool is_steady = sync_is_steady(g), loses_data = (g->is_harsh || is_steady) && !sync_chance(g, 3);
    struct acceptor_record *record = &n->file.record;
    n->has_stopped = !loses_data && sync_chance(g, 2); /* or it crashes with a whole AOF */
    if (!loses_data || g->bug == SYNC_TERM_AFTER_CRASH)
        n->file = *acceptor_export(sync_acceptor(g, n));
    if (loses_data) /* it comes back empty, or with an older file */
        n->tip = sync_ancestor(g, n->tip, (int)rng_below(&g->rng, 2) * g->writes[n->tip].offset / 2);
    if ((loses_data && g->bug != SYNC_TERM_AFTER_CRASH) || n->data == ACCEPTOR_DATA_LOST) {
        record->term = record->version = 0;
        record->offset = record->count != 0 ? g->writes[n->tip].offset : 0;
        n->has_stopped = false;
    }
    if (loses_data && g->bug == SYNC_VOLATILE_PROMISE)
        *record = (struct acceptor_record){.id = record->id};
    if (loses_data && is_steady && g->is_harsh && sync_chance(g, 4))
        n->file = (struct acceptor_state){0};
    n->data = ACCEPTOR_DATA_INTACT;
    n->is_alive = false;
    n->link = SYNC_DOWN;
    memset(n->sessions, 0, sizeof n->sessions);
}

static inline void sync_start(struct sync_group *g, struct sync_node *n) {
    struct acceptor_facts facts = sync_facts(g, n);
    if (n->is_alive)
        return;
    acceptor_init(&n->acceptor, rng_next(&g->rng), &n->file, n->has_stopped, &facts);
    acceptor_note_saved(&n->acceptor, acceptor_identity_of(&n->file.record));
    acceptor_set_address(&n->acceptor,
                         &(struct acceptor_address){SYNC_HOST, (int)(n - g->nodes) * g->port_step + 1});
    n->is_alive = true;
}

/* Gives a group for free(). Node 0 is the primary, and none is started. */
static inline struct sync_group *sync_new(uint64_t seed, enum sync_bug bug) {
    struct sync_group *g = calloc(1, sizeof *g);
    rng_init(&g->rng, seed);
    g->bug = bug;
    g->needed = bug == SYNC_NO_BUG && sync_chance(g, 4) ? 2 : 1;
    g->is_harsh = bug != SYNC_NO_BUG || sync_chance(g, 2);
    g->write_count = g->port_step = 1;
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

static inline void sync_connect(struct sync_group *g, struct sync_node *n, struct sync_node *peer) {
    struct sync_session *session = &peer->sessions[n - g->nodes];
    struct acceptor_record call = acceptor_call(&n->acceptor);
    *session = (struct sync_session){.is_open = true,
                                     .serial = ++g->serial,
                                     .acked = SYNC_NONE,
                                     .in_flight = SYNC_NONE,
                                     .announced = SYNC_NONE};
    n->answer = acceptor_source(&n->acceptor)->port != 0
                    ? acceptor_answer_fetch(sync_acceptor(g, peer))
                    : acceptor_answer(sync_acceptor(g, peer), &call, &session->ticket, &(const char *){NULL});
    if (g->bug == SYNC_ADOPT_EARLY)
        n->answer.record.offset = 0;
    n->link = SYNC_ANSWERED;
    n->peer = (int)(peer - g->nodes);
}

static inline void sync_psync(struct sync_group *g, struct sync_node *n, const struct sync_node *peer) {
    struct acceptor *w = &n->acceptor;
    if ((acceptor_accept(w, &n->answer) && g->bug != SYNC_FOLLOW_ANY_PRIMARY) ||
        (peer->upstream != SYNC_NONE && peer->link != SYNC_UP && n->answer.from != ACCEPTOR_FROM_SOURCE)) {
        sync_close(g, n);
    } else if (n->data == ACCEPTOR_DATA_INTACT && sync_contains(g, peer->tip, n->tip)) {
        n->link = SYNC_UP;
    } else {
        n->link = SYNC_LOADING;
        n->snapshot = peer->tip;
        if (n->data != ACCEPTOR_DATA_LOST)
            n->data = sync_chance(g, 2) && g->is_harsh ? ACCEPTOR_DATA_LOST : ACCEPTOR_DATA_SYNCING;
        if (n->data == ACCEPTOR_DATA_LOST)
            n->tip = 0;
    }
}

static inline void sync_receive(struct sync_group *g, struct sync_node *n, struct sync_node *peer) {
    struct sync_session *session = &peer->sessions[n - g->nodes];
    int tip = sync_ancestor(g, peer->tip, g->writes[n->tip].offset + 1 + (int)rng_below(&g->rng, 2));
    if (session->announced != SYNC_NONE && sync_contains(g, tip, session->announced)) {
        acceptor_hear(&n->acceptor, &session->announcement);
        session->announced = SYNC_NONE;
    }
    n->tip = tip;
    if (acceptor_may_ack(sync_acceptor(g, n)) ||
        (g->bug == SYNC_ACK_WHEN_FENCED && n->acceptor.offer.id == 0))
        session->in_flight = n->tip;
}

static inline void sync_step_link(struct sync_group *g, struct sync_node *n) {
    int index = (int)(n - g->nodes), source = acceptor_source(&n->acceptor)->port;
    int target = source != 0 ? (source - 1) / g->port_step : n->upstream;
    bool ignores_fence = g->bug == SYNC_ACK_WHEN_FENCED && n->link == SYNC_UP;
    if (n->link != SYNC_DOWN &&
        (n->peer != target || !(ignores_fence || acceptor_may_keep_link(&n->acceptor))))
        sync_close(g, n);
    if (target == SYNC_NONE || g->is_cut[target][index] || g->is_cut[index][target] || sync_chance(g, 2))
        return;
    struct sync_node *peer = &g->nodes[target];
    if (n->link != SYNC_DOWN && !peer->sessions[index].is_open)
        sync_close(g, n);
    if (!peer->is_alive || !peer->is_running)
        return;
    if (n->link == SYNC_DOWN && (g->now_ms >= n->connect_at_ms || acceptor_is_awaited(&n->acceptor)) &&
        acceptor_may_connect(&n->acceptor)) {
        sync_connect(g, n, peer);
    } else if (n->link == SYNC_ANSWERED) {
        sync_psync(g, n, peer);
    } else if (n->link == SYNC_LOADING && sync_chance(g, 20)) {
        n->tip = n->snapshot;
        n->history++;
        n->data = ACCEPTOR_DATA_INTACT;
        n->link = SYNC_UP;
        memset(n->sessions, 0, sizeof n->sessions);
    } else if (n->link == SYNC_UP && !sync_contains(g, peer->tip, n->tip)) {
        sync_close(g, n);
    } else if (n->link == SYNC_UP) {
        sync_receive(g, n, peer);
    }
}

static inline void sync_acknowledge(struct sync_group *g, int write) {
    if (g->may_lose_writes || sync_contains(g, write, g->acked)) {
        g->acked = write;
        g->acked_needed = g->needed;
    } else {
        g->has_lost_write |= !sync_contains(g, g->acked, write);
    }
    g->may_lose_writes = false;
}

static inline void sync_write(struct sync_group *g, struct sync_node *n) {
    g->writes[g->write_count].parent = n->tip;
    g->writes[g->write_count].offset = g->writes[n->tip].offset + 1;
    n->tip = g->write_count++;
}

/* Returns true if the replica's acknowledgements count. */
static inline bool sync_serve(struct sync_group *g, struct sync_node *n, struct sync_session *s) {
    struct acceptor *w = &n->acceptor;
    bool has_input = s->in_flight != SYNC_NONE && sync_chance(g, 2);
    if (has_input) {
        s->acked = s->in_flight;
        s->in_flight = SYNC_NONE;
    }
    struct acceptor_follower follower = {.ticket = &s->ticket,
                                         .host = SYNC_HOST,
                                         .port = (int)(s - n->sessions) * g->port_step + 1,
                                         .serial = s->serial,
                                         .acked_offset =
                                             s->acked != SYNC_NONE ? g->writes[s->acked].offset : -1};
    enum acceptor_duty duty = has_input ? acceptor_see(w, &follower) : ACCEPTOR_DUTY_NONE;
    s->is_open = duty != ACCEPTOR_DUTY_DISCONNECT;
    if (duty == ACCEPTOR_DUTY_ANNOUNCE && !n->holds_writes && g->write_count < SYNC_WRITES_MAX) {
        s->announcement = *acceptor_view(w);
        s->announcement.offset = g->writes[n->tip].offset;
        sync_write(g, n);
        s->announced = n->tip;
        acceptor_note_announced(w, &s->ticket, g->writes[n->tip].offset);
    }
    return s->acked != SYNC_NONE && (acceptor_counts(w, &follower) || g->bug == SYNC_COUNT_STRANGERS);
}

/* An operator sends REPLGROUP REMOVE for a member that returns later. A present one is not removed. */
static inline void sync_remove_absent(struct sync_group *g, struct acceptor *w) {
    struct buf address = {0};
    acceptor_address_put(&acceptor_view(w)->addresses[rng_below(&g->rng, SYNC_NODES)], &address);
    if (g->is_harsh && acceptor_view(w)->settled == SYNC_NODES && g->needed == 1)
        (void)acceptor_remove(w, buf_bytes(&address));
    buf_deinit(&address);
}

static inline void sync_step_primary(struct sync_group *g, struct sync_node *n) {
    struct acceptor *w = &n->acceptor;
    struct acceptor_record *self = &w->kept.record;
    int lowest = n->tip, highest = 0;
    unsigned count = 0;
    if (g->bug == SYNC_RENEW_UNPROVEN && self->term != 0 && !w->is_current && w->provisional.term == 0) {
        self->term = self->promised = acceptor_term_after(self->promised, 2, &g->rng);
        w->is_current = w->has_changed = true;
    }
    for (int i = 0; g->bug == SYNC_CHANGE_UNTOLD && i < ACCEPTOR_MEMBERS_MAX; i++)
        w->presence[i].is_told = acceptor_view(w)->members[i] != self->id;
    for (struct sync_session *s = n->sessions; s < n->sessions + SYNC_NODES; s++) {
        if (s->is_open && sync_serve(g, n, s)) {
            count++;
            lowest = g->writes[s->acked].offset < g->writes[lowest].offset ? s->acked : lowest;
            highest = g->writes[s->acked].offset > g->writes[highest].offset ? s->acked : highest;
        }
    }
    if (self->term != 0 && g->needed != 0 && count >= g->needed)
        sync_acknowledge(g, g->needed == 1 ? highest : lowest);
    if (count >= g->needed && sync_chance(g, 100))
        sync_remove_absent(g, w);
    if (!n->holds_writes && !acceptor_is_superseded(w) && g->write_count < SYNC_WRITES_MAX &&
        sync_chance(g, 8))
        sync_write(g, n);
}

/* True if no election could have a proof, even with all nodes. A higher `needed` gives the writes that were
 * acknowledged before no further copies, until one is acknowledged with it. */
static inline bool sync_lacks_claims(const struct sync_group *g) {
    unsigned claims = 0, needed = g->acked != 0 ? MIN_OF(g->needed, g->acked_needed) : g->needed;
    for (const struct sync_node *n = g->nodes; n < g->nodes + SYNC_NODES; n++) {
        const struct acceptor_record *r = n->is_alive ? acceptor_claim(&n->acceptor) : &n->file.record;
        claims += r->term != 0 && n->data != ACCEPTOR_DATA_LOST;
        needed = r->count != 0 ? MIN_OF(needed, r->needed) : needed;
    }
    return claims < acceptor_quorum(SYNC_NODES, needed);
}

static inline void sync_step(struct sync_group *g, int64_t now_ms) {
    g->now_ms = now_ms;
    g->may_lose_writes |= sync_lacks_claims(g) && (g->bug != SYNC_FOLLOW_ANY_PRIMARY || g->acked == 0);
    if (g->is_harsh && g->needed == 1 && g->bug == SYNC_NO_BUG && sync_chance(g, 10000))
        g->needed = 2;
    for (struct sync_node *n = g->nodes; n < g->nodes + SYNC_NODES; n++) {
        if (!n->is_alive || !n->is_running)
            continue;
        struct acceptor *w = sync_acceptor(g, n);
        if (acceptor_should_save(w) && sync_chance(g, 3)) {
            n->file = *acceptor_export(w);
            acceptor_note_saved(w, acceptor_identity_of(&n->file.record));
        }
        sync_step_link(g, n);
        if (n->upstream != SYNC_NONE || acceptor_source(w)->port != 0)
            continue;
        n->data = ACCEPTOR_DATA_INTACT;
        sync_step_primary(g, n);
    }
}
