/* engine_snapshot.c: scans the non-empty databases (sources) one after another.
 *
 *   I1  The keyspaces of sources[at..] have a snapshot in progress; earlier ones do not.
 *   I2  A dropped keyspace is reachable only from its source, and is queued for lazy free once scanned. Until
 *       then it is left out of used_memory. */
#include "core/exec/engine_snapshot.h"

#include "core/base/mem.h"

static void save_from_table(void *ctx, struct keyspace *ks, struct entry *e) {
    const struct engine_snapshot_source *source = ctx;
    (void)ks;
    if (!source->snapshot->is_cancelled)
        source->snapshot->ops.save(source->snapshot->ops.ctx, source->db, e);
}

static enum keyspace_snapshot_action visit_in_table(void *ctx, struct entry *e) {
    const struct engine_snapshot_source *source = ctx;
    if (source->snapshot->is_cancelled)
        return KEYSPACE_SNAPSHOT_SAVED;
    return source->snapshot->ops.visit(source->snapshot->ops.ctx, source->db, e);
}

void engine_snapshot_begin(struct engine_snapshot *snapshot, struct engine *engine,
                           const struct engine_snapshot_ops *ops) {
    must(engine->snapshot == NULL);
    *snapshot = (struct engine_snapshot){.engine = engine, .ops = *ops};
    snapshot->sources = mem_zalloc(((size_t)engine->db_end + 1) * sizeof *snapshot->sources);
    for (int db = 0; db < engine->db_end; db++) {
        struct keyspace *ks = engine_find_db(engine, db);
        if (ks == NULL || keyspace_count(ks) == 0)
            continue;
        struct engine_snapshot_source *source = &snapshot->sources[snapshot->source_count++];
        *source = (struct engine_snapshot_source){{save_from_table, source}, snapshot, ks, db, false, 0};
        keyspace_snapshot_begin(ks, &source->hook);
        snapshot->key_count += keyspace_count(ks);
    }
    engine->snapshot = snapshot;
}

/* Ends the snapshot of one keyspace. */
static void close_source(struct engine_snapshot *snapshot, struct engine_snapshot_source *source) {
    keyspace_snapshot_end(source->ks);
    snapshot->retained_bytes -= source->retained_bytes;
    if (source->is_dropped) { /* I2 */
        mem_adjust_count((int64_t)source->retained_bytes);
        engine_discard(snapshot->engine, source->ks);
    }
    source->ks = NULL;
}

static void close_snapshot(struct engine_snapshot *snapshot) {
    mem_free(snapshot->sources);
    snapshot->sources = NULL;
    snapshot->source_count = snapshot->at = 0;
    snapshot->engine->snapshot = NULL;
}

bool engine_snapshot_step(struct engine_snapshot *snapshot) {
    if (snapshot->at < snapshot->source_count) {
        struct engine_snapshot_source *source = &snapshot->sources[snapshot->at];
        if (!keyspace_snapshot_step(source->ks, &snapshot->cursor,
                                    (struct keyspace_snapshot_visitor){visit_in_table, source}))
            return false;
        close_source(snapshot, source);
        snapshot->at++;
        snapshot->cursor = (struct keyspace_snapshot_cursor){0};
    }
    if (snapshot->at < snapshot->source_count)
        return false;
    close_snapshot(snapshot);
    return true;
}

const struct keyspace *engine_snapshot_find_db(const struct engine_snapshot *snapshot, int db) {
    for (unsigned low = snapshot->at, high = snapshot->source_count; low < high;) {
        unsigned middle = low + (high - low) / 2;
        if (snapshot->sources[middle].db == db)
            return snapshot->sources[middle].ks;
        if (snapshot->sources[middle].db < db)
            low = middle + 1;
        else
            high = middle;
    }
    return NULL;
}

void engine_snapshot_cancel(struct engine_snapshot *snapshot) {
    snapshot->is_cancelled = true;
}

void engine_snapshot_abort(struct engine_snapshot *snapshot) {
    for (; snapshot->at < snapshot->source_count; snapshot->at++)
        close_source(snapshot, &snapshot->sources[snapshot->at]);
    close_snapshot(snapshot);
}

size_t engine_snapshot_retained_bytes(const struct engine_snapshot *snapshot) {
    return snapshot->retained_bytes;
}

bool engine_snapshot_retain(struct engine_snapshot *snapshot, struct keyspace *ks) {
    const struct keyspace_snapshot *hook = keyspace_snapshot_find(ks); /* I1 */
    if (hook == NULL)
        return false;
    struct engine_snapshot_source *source = hook->ctx;
    source->is_dropped = true;
    source->retained_bytes = keyspace_bytes(ks) + keyspace_table_bytes(ks);
    snapshot->retained_bytes += source->retained_bytes;
    mem_adjust_count(-(int64_t)source->retained_bytes); /* I2 */
    return true;
}
