/* engine_cut.c: one source per table, walked one after the other.
 *
 *   I1  sources[at ..] have a cut under way in their tables, those before have none.
 *   I2  a dropped table is reachable from its source only; when the walk is through it, it goes to the engine's
 *       garbage. */
#include "core/exec/engine_cut.h"

#include "core/base/mem.h"

static void save_from_table(void *ctx, struct keyspace *ks, struct entry *e) {
    const struct engine_cut_source *source = ctx;
    (void)ks;
    if (!source->cut->is_muted)
        source->cut->ops.save(source->cut->ops.ctx, source->db, e);
}

static enum keyspace_snapshot_action visit_in_table(void *ctx, struct entry *e) {
    const struct engine_cut_source *source = ctx;
    if (source->cut->is_muted)
        return KEYSPACE_SNAPSHOT_SAVED;
    return source->cut->ops.visit(source->cut->ops.ctx, source->db, e);
}

void engine_cut_begin(struct engine_cut *cut, struct engine *engine, const struct engine_cut_ops *ops) {
    must(engine->cut == NULL);
    *cut = (struct engine_cut){.engine = engine, .ops = *ops};
    cut->sources = mem_zalloc((size_t)engine->db_count * sizeof *cut->sources);
    for (int db = 0; db < engine->db_count; db++) {
        struct keyspace *ks = engine_find_db(engine, db);
        if (ks == NULL || keyspace_count(ks) == 0)
            continue;
        struct engine_cut_source *source = &cut->sources[cut->source_count++];
        *source = (struct engine_cut_source){{save_from_table, source}, cut, ks, db, false};
        keyspace_snapshot_begin(ks, &source->hook);
        cut->key_count += keyspace_count(ks);
    }
    engine->cut = cut;
}

/* The walk is through a table. */
static void close_source(struct engine_cut *cut, struct engine_cut_source *source) {
    keyspace_snapshot_end(source->ks);
    if (source->is_dropped)
        engine_discard(cut->engine, source->ks); /* I2 */
    source->ks = NULL;
}

static void close_cut(struct engine_cut *cut) {
    mem_free(cut->sources);
    cut->sources = NULL;
    cut->source_count = cut->at = 0;
    cut->engine->cut = NULL;
}

bool engine_cut_step(struct engine_cut *cut) {
    if (cut->at < cut->source_count) {
        struct engine_cut_source *source = &cut->sources[cut->at];
        if (!keyspace_snapshot_step(source->ks, &cut->place,
                                    (struct keyspace_snapshot_visitor){visit_in_table, source}))
            return false;
        close_source(cut, source);
        cut->at++;
        cut->place = (struct keyspace_snapshot_cursor){0};
    }
    if (cut->at < cut->source_count)
        return false;
    close_cut(cut);
    return true;
}

int engine_cut_db(const struct engine_cut *cut, const struct keyspace *ks) {
    unsigned i = cut->at;
    while (i < cut->source_count && cut->sources[i].ks != ks)
        i++;
    must(i < cut->source_count);
    return cut->sources[i].db;
}

void engine_cut_settle(struct engine_cut *cut, struct entry *e) {
    keyspace_snapshot_mark_saved(cut->sources[cut->at].ks, e);
}

void engine_cut_mute(struct engine_cut *cut) {
    cut->is_muted = true;
}

void engine_cut_abandon(struct engine_cut *cut) {
    for (; cut->at < cut->source_count; cut->at++)
        close_source(cut, &cut->sources[cut->at]);
    close_cut(cut);
}

bool engine_cut_keep(struct engine_cut *cut, struct keyspace *ks) {
    for (unsigned i = cut->at; i < cut->source_count; i++)
        if (cut->sources[i].ks == ks)
            return cut->sources[i].is_dropped = true;
    return false;
}
