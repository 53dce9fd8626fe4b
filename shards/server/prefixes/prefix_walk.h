/* prefix_walk.h: one shard's walk over the keys of a report, which measures each key that the user may read.
 *
 * A walk keeps only a database and a position, so anything may happen between its steps. As with SCAN, it meets a key
 * exactly once if that stays in its database throughout. It changes no key, and reads nothing from flash. The caller
 * holds the shard's baton.
 *
 * Under allkeys-auto, idle times come from the marks of the logical clock (eviction_model.h), which a report does not
 * advance. */
#pragma once

#include "core/exec/exec_query.h"
#include "shards/server/prefixes/prefix_rows.h"

/* Only `percent` is public. */
struct prefix_walk {
    int db, last_db; /* the databases that remain */
    bool is_one_db;
    int64_t idle_ms;
    uint64_t position;  /* in `db` */
    uint64_t key_count; /* of the keys so far, hidden ones too */
    unsigned percent;   /* of the walk that is done; never falls */
};

/* A walk over these databases, in which a key is idle if it has not been used for `idle_ms`. */
static inline struct prefix_walk prefix_walk_of(int first_db, int last_db, int64_t idle_ms) {
    return (struct prefix_walk){
        .db = first_db, .last_db = last_db, .is_one_db = first_db == last_db, .idle_ms = idle_ms};
}

struct prefix_visitor {
    /* `counts` are those of this one key. Returns false to end the step after a few more keys. */
    bool (*visit)(void *ctx, int db, struct bytes key, const struct prefix_counts *counts);
    void *ctx;
};

/* Walks on. Returns true at the end of the walk or if the visitor has asked for a pause, and false if the budget has
 * ended first. */
bool prefix_walk_step(struct prefix_walk *walk, const struct exec_query_shard *view,
                      struct prefix_visitor visitor, struct budget *budget);

static inline bool prefix_walk_has_ended(const struct prefix_walk *walk) {
    return walk->db > walk->last_db;
}
