/* instant_group.h: a group of acceptors whose links, files and data are instant. sync_group.h runs the same code with
 * delays and faults. */
#pragma once

#include "cluster/acceptor/acceptor.h"

#include <criterion/criterion.h>

enum { NODES = 6, NONE = -1, STEP_MS = 100, SETTLE_STEPS = 20 };

struct node {
    struct acceptor w;
    struct acceptor_facts facts;
    int upstream;
    bool is_down;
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
    struct acceptor_file file = acceptor_export(&n->w);
    acceptor_note_saved(&n->w, &file);
}

static inline void point(struct group *g, int index, int upstream) {
    g->nodes[index].upstream = upstream;
    g->nodes[index].is_down = g->nodes[index].facts.is_link_up = false;
    update(&g->nodes[index]);
}

static inline void step_link(struct group *g, struct node *n, struct node *primary) {
    if (!n->facts.is_link_up && acceptor_may_connect(&n->w)) {
        struct acceptor_record call = acceptor_call(&n->w);
        n->follower =
            (struct acceptor_follower){.host = "h", .port = (int)(n - g->nodes) + 1, .serial = ++g->serial};
        acceptor_set_address(&primary->w, &(struct acceptor_address){"h", (int)(primary - g->nodes) + 1});
        struct acceptor_record answer =
            acceptor_answer(&primary->w, &call, &n->follower.ticket, &(const char *){NULL});
        n->facts.is_link_up = acceptor_accept(&n->w, &answer, primary->upstream == NONE) == NULL;
    }
    if (!n->facts.is_link_up)
        return;
    n->facts.offset = primary->facts.offset;
    update(n);
    n->follower.has_acked = acceptor_may_ack(&n->w);
    acceptor_see(&primary->w, &n->follower);
    n->facts.is_link_up = acceptor_may_keep_link(&n->w) && !acceptor_is_outdated(&primary->w, &n->follower);
}

static inline void run(struct group *g, int steps) {
    for (int i = 0; i < steps; i++) {
        for (struct node *n = g->nodes; n < g->nodes + NODES; n++) {
            n->facts.now_ms += STEP_MS;
            update(n);
            if (!n->is_down && n->upstream != NONE && !g->nodes[n->upstream].is_down)
                step_link(g, n, &g->nodes[n->upstream]);
        }
    }
}

/* The nodes from `count` on are down until `point` is called for them. */
static inline void start(struct group *g, int count, unsigned needed) {
    *g = (struct group){0};
    for (int i = 0; i < NODES; i++) {
        struct node *n = &g->nodes[i];
        n->facts = (struct acceptor_facts){
            .needed = needed, .absence_ms = 60000, .is_supervised = true, .upstream = i != 0};
        n->upstream = i == 0 ? NONE : 0;
        n->is_down = i >= count;
        acceptor_init(&n->w, (uint64_t)i + 1, &(struct acceptor_file){0}, false, &n->facts);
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

/* True if the nodes that are up would give this candidate a proof. */
static inline bool can_win(const struct group *g, int candidate) {
    struct acceptor_record own = record_of(g, candidate);
    struct acceptor_proof proof = acceptor_proof_begin(&own, 0);
    for (int i = 0; i < NODES; i++) {
        struct acceptor_record record = record_of(g, i);
        if (!g->nodes[i].is_down)
            acceptor_proof_add(&proof, &record);
    }
    return acceptor_proof_holds(&proof);
}

static inline void add_writes(struct group *g, int primary, int64_t bytes) {
    g->nodes[primary].facts.offset += bytes;
    run(g, SETTLE_STEPS);
}

static inline void set_needed(struct node *n, unsigned needed) {
    n->facts.needed = needed;
    update(n);
}

static inline void restart(struct node *n, const struct acceptor_file *file, bool is_intact) {
    n->facts.is_link_up = false;
    acceptor_init(&n->w, rng_next(&n->w.rng), file, is_intact, &n->facts);
}

/* The node keeps its file, but not its term. */
static inline void crash(struct node *n) {
    struct acceptor_file file = acceptor_export(&n->w), loaded;
    struct buf text = {0};
    acceptor_file_put(&file, BYTES_NONE, &text);
    cr_assert(acceptor_file_parse(buf_bytes(&text), &loaded, &(struct bytes){0}));
    restart(n, &loaded, false);
    buf_deinit(&text);
}

static inline void wipe(struct node *n) {
    restart(n, &(struct acceptor_file){0}, false);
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
