/* instant_group.h: a group of acceptors whose links, files and data are instant. sync_group.h runs the same code with
 * delays and faults. */
#pragma once

#include "cluster/acceptor/acceptor.h"
#include "cluster/acceptor/elector.h"

#include <criterion/criterion.h>

enum { NODES = 6, NONE = -1, STEP_MS = 100, SETTLE_STEPS = 30, LONG_STEPS = 700 };

struct node {
    struct acceptor w;
    struct acceptor_facts facts;
    struct acceptor_state file;
    int upstream;
    bool is_down;
    unsigned link_count;
    struct acceptor_ticket ticket;     /* on its primary */
    struct acceptor_follower follower; /* valid while facts.is_link_up */
};

/* Node 0 is the first primary. Node i has the address h:i+1. */
struct group {
    struct node nodes[NODES];
    uint64_t serial;
};

static inline void update(struct node *n) {
    n->facts.upstream = (uint64_t)(n->upstream + 1);
    acceptor_update(&n->w, &n->facts);
    if (acceptor_should_save(&n->w))
        n->file = *acceptor_export(&n->w);
    acceptor_note_saved(&n->w, acceptor_identity_of(&n->file.record));
}

static inline void point(struct group *g, int index, int upstream) {
    g->nodes[index].upstream = upstream;
    g->nodes[index].is_down = g->nodes[index].facts.is_link_up = false;
    update(&g->nodes[index]);
}

static inline void open_link(struct group *g, struct node *n, struct node *peer) {
    struct acceptor_record call = acceptor_call(&n->w);
    n->follower = (struct acceptor_follower){.ticket = &n->ticket,
                                             .host = "h",
                                             .port = (int)(n - g->nodes) + 1,
                                             .serial = ++g->serial,
                                             .acked_offset = -1};
    n->ticket = (struct acceptor_ticket){0};
    acceptor_set_address(&peer->w, &(struct acceptor_address){"h", (int)(peer - g->nodes) + 1});
    struct acceptor_answer answer = acceptor_source(&n->w)->port != 0
                                        ? acceptor_answer_fetch(&peer->w)
                                        : acceptor_answer(&peer->w, &call, &n->ticket, &(const char *){NULL});
    n->facts.is_link_up = acceptor_accept(&n->w, &answer) == NULL;
    n->link_count++;
}

static inline void step_link(struct group *g, struct node *n, struct node *peer) {
    n->facts.is_link_up &= acceptor_may_keep_link(&n->w);
    if (!n->facts.is_link_up && acceptor_may_connect(&n->w))
        open_link(g, n, peer);
    if (!n->facts.is_link_up)
        return;
    n->facts.offset = peer->facts.offset;
    update(n);
    if (acceptor_may_ack(&n->w))
        n->follower.acked_offset = n->facts.offset;
    enum acceptor_duty duty = acceptor_see(&peer->w, &n->follower);
    n->facts.is_link_up = duty != ACCEPTOR_DUTY_DISCONNECT;
    if (duty == ACCEPTOR_DUTY_ANNOUNCE) {
        struct acceptor_record announcement = *acceptor_view(&peer->w);
        announcement.offset = peer->facts.offset++;
        acceptor_note_announced(&peer->w, &n->ticket, peer->facts.offset);
        acceptor_hear(&n->w, &announcement);
    }
}

static inline void run(struct group *g, int steps) {
    for (int i = 0; i < steps; i++) {
        for (struct node *n = g->nodes; n < g->nodes + NODES; n++) {
            n->facts.now_ms += STEP_MS;
            update(n);
            int peer = acceptor_source(&n->w)->port != 0 ? acceptor_source(&n->w)->port - 1 : n->upstream;
            if (!n->is_down && peer != NONE && !g->nodes[peer].is_down)
                step_link(g, n, &g->nodes[peer]);
            else
                n->facts.is_link_up = false;
        }
    }
}

/* The nodes from `count` on are down until `point` is called for them. */
static inline void start(struct group *g, int count, unsigned needed) {
    *g = (struct group){0};
    for (int i = 0; i < NODES; i++) {
        struct node *n = &g->nodes[i];
        n->facts = (struct acceptor_facts){.needed = needed, .is_supervised = true, .upstream = i != 0};
        n->upstream = i == 0 ? NONE : 0;
        n->is_down = i >= count;
        acceptor_init(&n->w, (uint64_t)i + 1, &n->file, false, &n->facts);
    }
    run(g, SETTLE_STEPS);
}

static inline struct acceptor_record record_of(const struct group *g, int index) {
    return acceptor_publish(&g->nodes[index].w);
}

/* The number of replicas whose acknowledgements count. */
static inline int counted(const struct group *g, int primary) {
    int count = 0;
    for (const struct node *n = g->nodes; n < g->nodes + NODES; n++)
        count += !n->is_down && n->upstream == primary && n->facts.is_link_up &&
                 acceptor_counts(&g->nodes[primary].w, &n->follower);
    return count;
}

/* What an elector that reaches the nodes that are up decides about this candidate. The owners are struct node. */
static inline struct elector_choice choose(struct group *g, int candidate) {
    struct elector e = {.needs_proof = true};
    for (int i = 0; i < NODES; i++)
        if (!g->nodes[i].is_down || i == candidate)
            DYNARRAY_PUSH(
                &e.nodes,
                ((struct elector_node){.owner = &g->nodes[i], .record = record_of(g, i), .can_vouch = true}));
    struct elector_choice choice = elector_choose(&e, &g->nodes[candidate]);
    DYNARRAY_DEINIT(&e.nodes);
    return choice;
}

/* True if the nodes that are up would give this candidate a proof. */
static inline bool can_win(struct group *g, int candidate) {
    struct elector_choice choice = choose(g, candidate);
    return choice.candidate != NULL && choice.source == NULL && !choice.may_lose_writes;
}

static inline void add_writes(struct group *g, int primary, int64_t bytes) {
    g->nodes[primary].facts.offset += bytes;
    run(g, SETTLE_STEPS);
}

static inline void set_needed(struct node *n, unsigned needed) {
    n->facts.needed = needed;
    update(n);
}

/* The node starts from this file, and has the data that it describes. Its replicas lose their links. */
static inline void restart(struct group *g, int index, struct acceptor_state file, bool has_stopped) {
    struct node *n = &g->nodes[index];
    for (struct node *other = g->nodes; other < g->nodes + NODES; other++)
        other->facts.is_link_up &= other != n && other->upstream != index;
    n->file = file;
    acceptor_init(&n->w, rng_next(&n->w.rng), &file, has_stopped, &n->facts);
    update(n);
}

static inline struct acceptor_state file_of(struct group *g, int index) {
    return *acceptor_export(&g->nodes[index].w);
}

/* The node keeps its file, but not its data. */
static inline void crash(struct group *g, int index) {
    struct acceptor_state file = file_of(g, index);
    file.record.term = file.record.version = 0;
    file.record.offset = 0;
    restart(g, index, file, false);
}

static inline void wipe(struct group *g, int index) {
    restart(g, index, (struct acceptor_state){0}, false);
}

/* Node 0 must stay in `term`, and count `replicas` in the end. */
static inline void expect_undisturbed(struct group *g, uint64_t term, int replicas) {
    for (int i = 0; i < SETTLE_STEPS; i++) {
        run(g, 1);
        cr_assert(!acceptor_is_superseded(&g->nodes[0].w));
        cr_assert_eq(record_of(g, 0).promised, term);
    }
    cr_assert_eq(counted(g, 0), replicas);
}

/* The candidate has a proof, and the others that are up follow it. */
static inline void elect(struct group *g, int candidate) {
    uint64_t term = acceptor_term_after(record_of(g, candidate).promised, 1, &g->nodes[0].w.rng);
    cr_assert(can_win(g, candidate));
    cr_assert_null(acceptor_fence(&g->nodes[candidate].w, term));
    update(&g->nodes[candidate]);
    acceptor_lead(&g->nodes[candidate].w, term);
    int old = g->nodes[candidate].upstream;
    point(g, candidate, NONE);
    for (int i = 0; i < NODES; i++)
        if (i != candidate && !g->nodes[i].is_down && (i == old || g->nodes[i].upstream == old))
            point(g, i, candidate);
    run(g, SETTLE_STEPS);
}
