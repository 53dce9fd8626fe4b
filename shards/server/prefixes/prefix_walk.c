/* prefix_walk.c: scans the tables. Every value knows its size, so a large collection costs no more than a short string.
 *
 * How well a value compresses depends on the other values of its database (docs/SECURITY.md). A user from whom some of
 * those are hidden therefore gets key_size_in_isolation, which may be slow.
 *
 * A report can still show such a user that memory is full: a value on flash takes less RAM, and under allkeys-auto the
 * writes of all users make keys idle. */
#include "shards/server/prefixes/prefix_walk.h"

#include "core/exec/databases.h"
#include "core/exec/hidden_slots.h"
#include "core/exec/key_view.h"
#include "shards/storage/memory/eviction_model.h"
#include "shards/storage/memory/memory_limits.h"

enum {
    WALK_BATCH_KEYS = 32,
    WALK_KEY_WORK = 100,
    WALK_FILTER_WORK = 200,
    WALK_DB_WORK = 5,
    WALK_EXPAND_BYTE_WORK = 4,
};

struct walk_step {
    struct prefix_walk *walk;
    const struct exec_query_shard *view;
    struct prefix_visitor visitor;
    struct budget *budget;
    const struct eviction *eviction; /* of the database that is being scanned */
    bool is_paused;
};

static void walk_visit(void *ctx, struct entry *e, [[maybe_unused]] uint64_t hash) {
    struct walk_step *step = ctx;
    const struct exec_query_shard *view = step->view;
    const struct engine *engine = view->x->engine;
    struct bytes key = entry_key(e);
    bool has_filter = view->is_visible != NULL;
    step->walk->key_count++;
    budget_charge(step->budget, WALK_KEY_WORK + (int64_t)key.len + (has_filter ? WALK_FILTER_WORK : 0));
    if (hidden_slots_has_entry(engine, e) || (has_filter && !view->is_visible(view->ctx, key)))
        return;
    struct key_size size = has_filter ? key_size_in_isolation(engine, e) : key_size_as_stored(engine, e);
    if (has_filter && engine->may_have_stubs)
        budget_charge(step->budget, (int64_t)size.ram_bytes * WALK_EXPAND_BYTE_WORK);
    bool is_idle = eviction_model_is_idle(step->eviction, e, step->walk->idle_ms);
    struct prefix_counts counts = {{[PREFIX_KEYS] = 1,
                                    [PREFIX_BYTES] = size.ram_bytes,
                                    [PREFIX_NO_TTL_BYTES] = entry_has_expire(e) ? 0 : size.ram_bytes,
                                    [PREFIX_IDLE_BYTES] = is_idle ? size.ram_bytes : 0,
                                    [PREFIX_DEVICE_BYTES] = size.device_bytes}};
    step->is_paused |= !step->visitor.visit(step->visitor.ctx, step->walk->db, key, &counts);
}

/* Positions are spread evenly, but say nothing about the other databases. */
static unsigned walk_percent(const struct prefix_walk *walk, const struct engine *engine) {
    if (prefix_walk_has_ended(walk))
        return 100;
    uint64_t percent = walk->is_one_db ? 100 * walk->position / KEYSPACE_POSITION_END
                                       : 100 * walk->key_count / (DATABASES_TOTAL(engine, count) + 1);
    return (unsigned)CLAMP(percent, walk->percent, 99);
}

bool prefix_walk_step(struct prefix_walk *walk, const struct exec_query_shard *view,
                      struct prefix_visitor visitor, struct budget *budget) {
    const struct engine *engine = view->x->engine;
    struct walk_step step = {.walk = walk, .view = view, .visitor = visitor, .budget = budget};
    size_t batch = view->is_visible != NULL && engine->may_have_stubs ? 1 : WALK_BATCH_KEYS;
    bool has_budget = true;
    while (!prefix_walk_has_ended(walk) && !step.is_paused && has_budget) {
        const struct keyspace *ks = engine_find_db(engine, walk->db);
        if (ks != NULL) {
            step.eviction = memory_limits_of(engine->ops.ctx, walk->db);
            walk->position =
                keyspace_scan(ks, walk->position, batch, (struct keyspace_visitor){walk_visit, &step});
        }
        if (ks == NULL || walk->position == KEYSPACE_POSITION_END) {
            walk->db = (walk->db < engine->db_end ? walk->db : walk->last_db) + 1;
            walk->position = 0;
        }
        has_budget = budget_spend(budget, ks != NULL ? WALK_KEY_WORK : WALK_DB_WORK);
    }
    walk->percent = walk_percent(walk, engine);
    return prefix_walk_has_ended(walk) || step.is_paused;
}
