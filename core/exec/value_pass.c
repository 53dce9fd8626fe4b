/* value_pass.c: the tier's pass, and the scan of the tables that completes it. */
#include "core/exec/value_pass.h"

#include "core/exec/cold.h"
#include "core/exec/databases.h"

enum { PASS_SCAN_KEYS = 256 };

bool value_pass_is_cheaper(const struct engine *engine, uint64_t count) {
    return DATABASES_TOTAL(engine, stubs) != 0 && engine->tier->passes->is_cheaper(engine->tier, count);
}

struct value_pass *value_pass_new(struct engine *engine) {
    return engine->tier->passes->begin(engine, false);
}

void value_pass_free(struct value_pass *pass) {
    if (pass != NULL)
        pass->ops->end(pass);
}

bool value_pass_step(struct value_pass *pass, struct budget *budget, struct value_pass_key *key_out) {
    *key_out = (struct value_pass_key){0};
    return pass->ops->step(pass, budget, key_out);
}

void value_pass_pause(struct value_pass *pass) {
    pass->ops->pause(pass);
}

bool value_pass_is_waiting(const struct value_pass *pass) {
    return pass->ops->is_waiting(pass);
}

bool value_pass_has_covered(const struct value_pass *pass, const struct entry *e) {
    return entry_is_on_flash(e) && pass->ops->has_covered(pass, e);
}

/* ---- at once ---- */

struct pass_run {
    struct engine *engine;
    struct value_pass_visitor visitor;
    const struct value_pass *pass;
    uint64_t left; /* keys that are yet to be visited; 0 once the visitor has ended the pass */
    int db;
};

static void pass_visit(struct pass_run *run, int db, struct entry *e) {
    struct entry *value = entry_is_stub(e) ? cold_load(run->engine, e) : e;
    run->left = run->visitor.visit(run->visitor.ctx, db, e, value) ? run->left - 1 : 0;
    if (value != e)
        entry_free(value);
}

/* With a pass, takes the stubs that it has skipped. Without one, takes the values in RAM. */
static void pass_on_entry(void *ctx, struct entry *e, [[maybe_unused]] uint64_t hash) {
    struct pass_run *run = ctx;
    bool is_wanted = run->pass != NULL ? entry_is_on_flash(e) && !value_pass_has_covered(run->pass, e)
                                       : !entry_is_on_flash(e);
    if (is_wanted && run->left != 0)
        pass_visit(run, run->db, e);
}

static void pass_scan_tables(struct pass_run *run) {
    for (run->db = 0; run->db < run->engine->db_end; run->db++) {
        const struct keyspace *ks = engine_find_db(run->engine, run->db);
        for (uint64_t at = 0; ks != NULL && at != KEYSPACE_POSITION_END && run->left != 0;)
            at = keyspace_scan(ks, at, PASS_SCAN_KEYS, (struct keyspace_visitor){pass_on_entry, run});
    }
}

void value_pass_visit_cold(struct engine *engine, struct value_pass_visitor visitor) {
    if (DATABASES_TOTAL(engine, stubs) == 0)
        return;
    struct value_pass *pass = engine->tier->passes->begin(engine, true);
    struct pass_run run = {
        .engine = engine, .visitor = visitor, .pass = pass, .left = DATABASES_TOTAL(engine, stubs)};
    struct value_pass_key key;
    while (run.left != 0 && value_pass_step(pass, BUDGET_UNLIMITED, &key))
        if (key.entry != NULL)
            pass_visit(&run, key.db, key.entry);
    pass_scan_tables(&run);
    value_pass_free(pass);
}

void value_pass_visit_all(struct engine *engine, struct value_pass_visitor visitor) {
    struct pass_run run = {.engine = engine, .visitor = visitor, .left = UINT64_MAX};
    pass_scan_tables(&run);
    if (run.left != 0)
        value_pass_visit_cold(engine, visitor);
}
