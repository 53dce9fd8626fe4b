/* recovery_engines.c: the engines into which files are loaded. An AOF is replayed with the placement that has written
 * it, so its keys and search indexes may pass through temporary engines. */
#include "core/base/mem.h"
#include "core/search/catalog/search_persist.h"
#include "persist/aof/reshard.h"
#include "shards/runtime/server.h"
#include "shards/storage/recovery/loading.h"
#include "shards/storage/recovery/recovery_internal.h"

/* An engine for a placement other than the server's. */
struct temporary_engine {
    struct engine engine;
    struct server *server;
};

static void temporary_on_changed(void *ctx, int db, struct bytes key, uint64_t hash,
                                 [[maybe_unused]] bool is_implicit) {
    const struct temporary_engine *t = ctx;
    if (db == 0 && t->engine.indexes.count != 0)
        search_catalog_note_changed(t->engine.indexes.catalog, key, hash, SEARCH_CAUSE_OTHER);
}

static void temporary_on_index_skipped(void *ctx, struct bytes name, struct bytes why) {
    const struct temporary_engine *t = ctx;
    loading_note_skipped_index(t->server->shards[0], name, why);
}

static void temporary_on_ambiguous_write(void *ctx, struct bytes key, const char *why) {
    const struct temporary_engine *t = ctx;
    loading_note_ambiguous_write(t->server->shards[0], key, why);
}

/* Returns engine k for `placement`: the shard's own if that is the server's placement, and otherwise a temporary
 * one. */
static struct engine *recovery_engine(struct recovery *r, unsigned k, struct placement placement) {
    struct server *server = r->server;
    if (placement_equal(placement, server->placement))
        return &server->shards[k]->engine;
    struct temporary_engine *t = mem_zalloc(sizeof *t);
    struct engine *e = &t->engine;
    t->server = server;
    engine_init_beside(e, &server->shards[k % r->threads]->engine, r->config, k, placement.shard_count);
    e->placement = placement;
    engine_set_clock(e, server->shards[0]->engine.now_us);
    e->functions = server->functions;
    e->ops = (struct engine_ops){.ctx = t,
                                 .on_changed = temporary_on_changed,
                                 .on_index_skipped = temporary_on_index_skipped,
                                 .on_ambiguous_write = temporary_on_ambiguous_write};
    return e;
}

void recovery__begin_reshard(struct recovery *r, struct placement placement) {
    unsigned count = placement.shard_count;
    r->previous = r->engines;
    r->previous_count = r->engine_count;
    r->engines = mem_alloc(count * sizeof(struct engine *));
    r->engine_count = count;
    for (unsigned k = 0; k < count; k++)
        r->engines[k] = recovery_engine(r, k, placement);
    if (!r->previous)
        return;
    search_persist_save(r->previous[0], &r->indexes);
    r->reshard = reshard_new(r->previous, r->previous_count, r->engines, count, r->threads);
}

void recovery__define_indexes(const struct recovery *r, struct engine *engine, struct budget *budget) {
    search_persist_load(engine, buf_bytes(&r->indexes));
    search_persist_apply_marks(engine, budget);
    for (unsigned k = 0; r->previous != NULL && k < r->previous_count; k++)
        search_persist_keep_skipping(engine, r->previous[k], budget);
}

void recovery__drop_engines(struct recovery *r, struct engine **engines, unsigned count) {
    for (unsigned k = 0; engines && k < count; k++) {
        if (placement_equal(engines[k]->placement, r->server->placement))
            continue; /* not temporary */
        engine_deinit(engines[k]);
        mem_free(CONTAINER_OF(engines[k], struct temporary_engine, engine));
    }
    mem_free(engines);
}
