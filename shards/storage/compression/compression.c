/* compression.c: connects the compressor to the engine, the ranking and the loaders.
 *
 * Compression works under every policy, and without maxmemory. It leaves alone streams, the types of modules and the
 * values of keys over 8 KiB. A second read makes a value plain if about 3 % of the compressed values, or fewer, were
 * read in between. Turning compression off expands nothing by itself: a value becomes plain at its next write, or at
 * its next read if memory is free. Only a warm restart keeps values compressed as they are. Any other load
 * compresses them again, with new dictionaries.
 *
 * Replies, events and their order are the same as without compression. A value that changes before a snapshot has
 * saved it waits for the disk at its plain size. After compression is turned off, writes need more memory than
 * before, and a full cache evicts for them.
 *
 *   I1  A write that no reclaim run can hold back, such as one from a primary, is followed by the compression of at
 *       least as many bytes, once memory is far above its limit. So memory stays bounded without a wait.
 *   I2  No reclaim run may start during a load, and none would see the engines that are being filled. So each shard
 *       compresses its own values then. It goes on afterwards, rather than evict, until the data fits.
 *   I3  Commands that a full server allows, such as LPOP, make values plain. So a server with compressed values goes on
 *       compressing after compression-enabled is turned off, whenever it is far above its limit.
 *
 * A tiny cache that fills quickly can evict keys before its first dictionary is ready. With more shards than the
 * default for its maxmemory, scripts on compressed values of 1 MiB can get the OOM error or evict keys, because each
 * shard needs room for plain copies.
 *
 * Far above, in I3, means by an eighth. A cache evicts keys only once the values beyond the share of plain ones
 * (ranking.c) are compressed. Snapshots and full syncs carry plain values, so they can be larger than maxmemory, and a
 * server that loads them without compression may need several times as much. */
#include "shards/storage/compression/compression.h"

#include "core/base/time_units.h"
#include "core/config/memory_policy.h"
#include "core/config/sections/compression.h"
#include "core/config/sections/testing.h"
#include "core/exec/databases.h"
#include "core/value/entry_undo.h"
#include "core/value/hash.h"
#include "shards/request/gate/gate.h"
#include "shards/request/inflight/undo_log.h"
#include "shards/request/waiting/busy.h"
#include "shards/request/waiting/cold_budget.h"
#include "shards/runtime/server.h"
#include "shards/storage/compression/compression_copies.h"
#include "shards/storage/compression/compression_sweep.h"
#include "shards/storage/compression/training.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/memory_limits.h"
#include "shards/storage/memory/memory_reclaim.h"
#include "shards/storage/memory/output_limit.h"
#include "shards/storage/memory/ranking.h"

#include <limits.h>

enum {
    WORK_PER_EVICTION = 1000, /* in nanoseconds */
    LOAD_WORK = 1000000,      /* for each iteration of a load */
    OFFER_KEYS = 16,          /* so few that a shard soon notices a training */
    TRAINING_POLL_MS = 10,    /* a training takes about 80, and shards that look too often take its CPU */
};

/* ---- on and off ---- */

/* ranking_compress_fn */
static unsigned compress_for_ranking(struct shard *shard, const struct evict_victim *victim) {
    return 1 + (unsigned)(compressor_compress(shard->compressor, &shard->engine, victim) / WORK_PER_EVICTION);
}

/* Makes the engine tell the compressor of its new values. Its old ones wait for a review. */
static void watch_engine(struct engine *engine) {
    engine->may_have_stubs = true;
    for (int db = 0; db < engine->db_end; db++)
        if (engine->dbs[db] != NULL)
            keyspace_tier_review(engine->dbs[db], NULL);
}

static void set_enabled(struct compressor *c, bool is_enabled) {
    struct shard *shard = c->shard;
    if (is_enabled == c->cold.keyspace.is_enabled)
        return;
    c->cold.keyspace.is_enabled = is_enabled;
    /* A flash tier takes only values without the mark, so the ranking goes on removing it. */
    MEMORY_LIMITS_FOR_EACH (limit, shard)
        ranking_set_compressor(limit, is_enabled || shard->engine.tier != NULL ? compress_for_ranking : NULL);
    if (!is_enabled) {
        pthread_mutex_lock(&shard->server->dictionaries->mutex);
        training_discard(shard->server, 0, INT_MAX);
        pthread_mutex_unlock(&shard->server->dictionaries->mutex);
        return;
    }
    c->has_been_used = true;
    watch_engine(&shard->engine);
    for (size_t i = 0; i < c->loading.count; i++)
        watch_engine(c->loading.items[i]);
}

/* I3. The total is only peeked at, because a command may be running. */
static bool is_overrun(const struct eviction *limit) {
    return limit->limit_bytes != 0 && eviction_peek_total_bytes(limit) >
                                          limit->limit_bytes + limit->limit_bytes / MEMORY_OVERRUN_DIVISOR;
}

/* Looks at maxmemory, and at the limit of the key that the shard has opened last. */
static bool has_overrun(const struct shard *shard) {
    return is_overrun(shard->eviction) || is_overrun(memory_limits_of(shard, shard->engine.entered.db));
}

/* ---- calls from below ---- */

/* I3. A transaction may expand any number of values within one iteration. */
static struct entry *ops_take(struct cold_compressor *cold, const struct entry *stub, bool is_promotion) {
    struct compressor *c = compressor_of(cold);
    if (is_promotion && !cold->keyspace.is_enabled && has_overrun(shard_runner(c->shard)))
        set_enabled(c, true);
    return compression_copies_take(cold, stub, is_promotion);
}

static bool ops_may_rebuild(struct cold_compressor *cold, const struct entry *e) {
    const struct compressor *c = compressor_of(cold);
    return c->has_been_used && (compressor_suits(c, e, entry_bytes(e)) ||
                                (entry_type(e) == VALUE_HASH && hash_shared_name_bytes(e) != 0));
}

/* An undo log, or a task of another request, may point into the value. A guard keeps the old stub instead. */
static void ops_compress_key(struct cold_compressor *cold, struct engine *engine,
                             const struct evict_victim *key) {
    struct compressor *c = compressor_of(cold);
    struct shard *shard = c->shard;
    if (undo_is_attempt(shard_runner(shard)->run->undo) || entry_undo_is_recording(key->entry) ||
        (key_locks_has_queue(&shard->locks, key->hash) &&
         !key_locks_is_held_by(&shard->locks, key->hash, shard->run->holder)))
        return;
    (void)compressor_compress(c, engine, key);
}

static struct entry *ops_compress_lent(struct cold_compressor *cold, int db, struct entry *e) {
    struct compressor *c = compressor_of(cold);
    if (undo_is_attempt(c->shard->run->undo) || entry_undo_is_recording(e) || !cold->keyspace.is_enabled ||
        !compressor_suits(c, e, entry_bytes(e)))
        return NULL;
    struct entry *stub = compressor_make_stub(c, db, e);
    if (stub != NULL)
        entry_free(e);
    return stub;
}

static void ops_on_flush(struct cold_compressor *cold, int first_db, int last_db) {
    struct shard *shard = compressor_of(cold)->shard;
    if (!shard->engine.may_have_stubs)
        return;
    pthread_mutex_lock(&shard->server->dictionaries->mutex);
    training_discard(shard->server, first_db, last_db);
    dictionaries_flush(shard->server->dictionaries, first_db, last_db);
    pthread_mutex_unlock(&shard->server->dictionaries->mutex);
}

static void ops_on_swap(struct cold_compressor *cold, int a, int b) {
    struct server *server = compressor_of(cold)->shard->server;
    pthread_mutex_lock(&server->dictionaries->mutex);
    training_discard(server, a, a);
    training_discard(server, b, b);
    dictionaries_swap(server->dictionaries, a, b);
    pthread_mutex_unlock(&server->dictionaries->mutex);
}

static const struct cold_compressor_ops OPS = {
    .read = compression_copies_read,
    .take = ops_take,
    .note_hit = compression_copies_note_hit,
    .trim = compression_copies_trim,
    .load = compression_copies_load,
    .has_room = compression_copies_has_room,
    .may_rebuild = ops_may_rebuild,
    .compress_key = ops_compress_key,
    .compress_lent = ops_compress_lent,
    .pack = compressor_pack,
    .expand = compressor_expand,
    .on_flush = ops_on_flush,
    .on_swap = ops_on_swap,
};

/* ---- the life of a shard ---- */

static bool poll_step([[maybe_unused]] struct shard *shard, [[maybe_unused]] struct task *task,
                      [[maybe_unused]] struct budget *budget) {
    return false;
}

void compression_init(struct shard *shard) {
    struct compressor *c = shard->compressor;
    compressor_init(c, shard);
    compression_copies_init(c);
    c->cold.ops = &OPS;
    c->poll.step = poll_step;
    shard->engine.compressor = &c->cold;
}

void compression_deinit(struct shard *shard) {
    struct compressor *c = shard->compressor;
    compression_copies_deinit(c);
    compression_sweep_deinit(c);
    compressor_deinit(c);
    DYNARRAY_DEINIT(&c->loading);
}

void compression_configure(struct shard *shard) {
    struct compressor *c = shard->compressor;
    bool is_configured = config_compression(shard->engine.config)->compression_enabled;
    if (is_configured == c->is_configured)
        return;
    c->is_configured = is_configured;
    c->compresses_all = is_configured && config_testing(shard->engine.config)->compress_all_values;
    c->cold.is_due = true;
    c->cold.must_compress = c->compresses_all;
    set_enabled(c, is_configured);
    if (!is_configured)
        return;
    c->sweep.needs_review = DATABASES_TOTAL(&shard->engine, count) != 0 || gate_is_loading(shard->server) ||
                            c->loading.count != 0;
    c->sweep.is_review = false;
    c->sweep.has_unseen = c->sweep.needs_review;
}

void compression_tick(struct shard *shard) {
    if (LIKELY(!shard->engine.may_have_stubs))
        return;
    compressor_trim(shard->compressor);
    compression_sweep_tick(shard->compressor);
}

int64_t compression_due_ms(const struct shard *shard) {
    const struct compressor *c = shard->compressor;
    if (LIKELY(!shard->engine.may_have_stubs))
        return DUE_NEVER;
    return MIN_OF(compression_sweep_due_ms(c), due_soon_if(compressor_has_spare(c)));
}

void compression_tick_server(struct shard *shard) {
    dictionaries_trim(shard->server->dictionaries, shard->host.now_ms,
                      shard->compressor->cold.keyspace.is_enabled);
}

void compression_reset_stats(struct shard *shard) {
    shard->server->training->finished_count = shard->server->training->cpu_ns = 0;
}

void compression_stop(struct shard *shard) {
    training_stop(shard->server);
    SHARD_WAIT_UNTIL(shard, !training_is_running(shard->server->training));
}

size_t compression_buffer_bytes(const struct shard *shard) {
    return compress_zstd_bytes(&shard->compressor->zstd);
}

/* ---- each iteration ---- */

static size_t compressible_bytes(const struct engine *engine) {
    return DATABASES_TOTAL(engine, classes[KEYSPACE_COMPRESSIBLE].bytes);
}

/* The loading engine with the most to compress, or NULL. */
static struct engine *choose_loading_engine(const struct compressor *c) {
    struct engine *best = NULL;
    for (size_t i = 0; i < c->loading.count && c->cold.keyspace.is_enabled; i++)
        if (compressible_bytes(c->loading.items[i]) > (best != NULL ? compressible_bytes(best) : 0))
            best = c->loading.items[i];
    return best;
}

static bool load_needs_room(const struct compressor *c, const struct engine *engine) {
    return c->compresses_all || !eviction_fits(c->shard->eviction, 0) ||
           ranking_compressible_fill(engine) > 1;
}

/* I2. A load waits for a training, because its values would otherwise take more memory than they did before. */
static void compress_for_load(struct compressor *c) {
    struct engine *engine = choose_loading_engine(c);
    struct evict_pool pool = {0};
    if (engine == NULL || training_is_running(c->shard->server->training))
        return;
    for (int64_t work = 0; work < LOAD_WORK && load_needs_room(c, engine);) {
        struct evict_victim victim = ranking_pop_compressible(c->shard, engine, &pool);
        if (victim.entry == NULL)
            break;
        work += compressor_compress(c, engine, &victim);
    }
    evict_pool_deinit(&pool);
}

/* I1 */
static void limit_growth(struct compressor *c) {
    struct shard *shard = c->shard;
    struct evict_pool pool = {0};
    while (compressible_bytes(&shard->engine) > c->seen_bytes && eviction_is_behind(shard->eviction)) {
        struct evict_victim victim = ranking_pop_compressible(shard, &shard->engine, &pool);
        if (victim.entry == NULL)
            break;
        (void)compressor_compress(c, &shard->engine, &victim);
    }
    evict_pool_deinit(&pool);
}

void compression__run(struct shard *shard) {
    struct compressor *c = shard->compressor;
    if (shard->run->request != NULL || busy_interrupts_command(shard))
        return;
    c->cold.largest_bytes =
        atomic_load_explicit(&shard->server->dictionaries->largest_bytes, memory_order_relaxed);
    c->cold.uncharged_bytes = cold_budget_small_bytes_max(shard);
    compression_copies_settle(c);
    if (c->noted.count != 0)
        compressor_report_noted(c);
    if (!c->is_configured)
        set_enabled(c, compressor_value_count(c) != 0 && has_overrun(shard)); /* I3 */
    if (!c->cold.keyspace.is_enabled)
        return;
    if (c->loading.count != 0) {
        compress_for_load(c);
    } else if (eviction_fits(shard->eviction, 0)) {
        ranking_forgive(shard->eviction);
    } else if (compressible_bytes(&shard->engine) != 0 && eviction_is_allowed(shard->eviction)) {
        limit_growth(c);
        (void)memory_reclaim_start(shard->eviction); /* a replica's stream and a promotion start none */
    }
    if (compression_sweep_is_urgent(c)) {
        ranking_owe(shard->eviction, SIZE_MAX); /* the values with the mark are not yet the hot ones */
        compression_sweep_tick(c);
    }
    c->seen_bytes = compressible_bytes(&shard->engine);
}

/* ---- loading ---- */

void compression_attach_engine(struct shard *shard, struct engine *engine) {
    struct compressor *c = shard->compressor;
    must(engine->compressor == &c->cold);
    DYNARRAY_PUSH(&c->loading, engine);
    if (c->cold.keyspace.is_enabled)
        watch_engine(engine);
}

void compression_detach_engines(struct shard *shard) {
    MEMORY_LIMITS_FOR_EACH (limit, shard)
        if (shard->compressor->loading.count != 0)
            ranking_owe(limit, SIZE_MAX); /* I2 */
    shard->compressor->loading.count = 0;
}

bool compression_is_training(struct shard *shard) {
    struct compressor *c = shard->compressor;
    bool is_running = training_is_running(shard->server->training);
    if (is_running && !link_is_linked(&c->poll.link))
        task_add_delayed(shard, &c->poll, io_now_ns(shard->io) + TRAINING_POLL_MS * NS_PER_MS);
    return is_running;
}

bool compression_is_behind_load(struct shard *shard) {
    struct compressor *c = shard->compressor;
    uint64_t limit = shard->eviction->limit_bytes;
    const struct engine *engine = choose_loading_engine(c);
    if (engine == NULL)
        return false;
    double fill = limit != 0 ? (double)eviction_total_bytes(shard->eviction) / (double)limit : 0;
    if (MAX_OF(fill, ranking_compressible_fill(engine)) <= 1 + 1.0 / MEMORY_MARGIN_DIVISOR)
        return false;
    if (!compression_is_training(shard))
        atomic_store_explicit(&shard->wants_owner, true, memory_order_relaxed);
    return true;
}

int compression_find_overfull_db(struct shard *shard, int first_db) {
    const struct server *server = shard->server;
    for (int db = first_db; db < shard->engine.db_count && shard->compressor->cold.keyspace.is_enabled; db++)
        for (unsigned i = 0; i < server->shard_count && !eviction_fits(memory_limits_of(shard, db), 0); i++)
            if (engine_find_db(&server->shards[i]->engine, db) != NULL)
                return db;
    return -1;
}

struct offer {
    struct compressor *c;
    const struct keyspace *ks;
    int db;
    struct DYNARRAY(struct evict_victim) stubs; /* to renew after the scan */
};

static void offer_visit(void *ctx, struct entry *e, uint64_t hash) {
    struct offer *offer = ctx;
    if (entry_is_compressible(e))
        (void)compressor_offer_if_untrained(offer->c, offer->ks, offer->db, e);
    else if (compressor_lacks_dictionary(offer->c, e) && !ranking_is_in_use(offer->c->shard, hash))
        DYNARRAY_PUSH(&offer->stubs, (struct evict_victim){.entry = e, .hash = hash, .db = offer->db});
}

uint64_t compression_offer_values(struct shard *shard, int db, uint64_t position) {
    struct offer offer = {.c = shard->compressor, .ks = engine_find_db(&shard->engine, db), .db = db};
    if (offer.ks == NULL)
        return KEYSPACE_POSITION_END;
    position = keyspace_scan(offer.ks, position, OFFER_KEYS, (struct keyspace_visitor){offer_visit, &offer});
    for (size_t i = 0; i < offer.stubs.count; i++)
        (void)compressor_renew(offer.c, &shard->engine, &offer.stubs.items[i]);
    DYNARRAY_DEINIT(&offer.stubs);
    compressor_report_noted(offer.c);
    return position;
}

void compression_note_warm_start(struct shard *shard) {
    const struct server *server = shard->server;
    bool has_stubs = atomic_load(&server->dictionaries->count) != 0;
    for (unsigned i = 0; i < server->shard_count; i++) /* a shard also runs commands on the keys of others */
        has_stubs |= compressor_value_count(server->shards[i]->compressor) != 0;
    if (!has_stubs)
        return;
    shard->engine.may_have_stubs = shard->compressor->has_been_used = true;
    output_limit_configure(shard);
}
