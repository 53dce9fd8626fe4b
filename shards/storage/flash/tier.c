/* tier.c: sets up each shard's part of the tier, and gives its modules their turns.
 *
 * The path of a value:
 *
 *              spill                      write                    collect
 *    value  ---------->  block in RAM  ---------->  region  ----------------------> region of survivors
 *      ^                      |                       |
 *      +-- promote -- copy <--+-------- fetch --------+---- walk ----> pass
 *
 * An LSM tree, with the keys on flash too, would multiply the writes by compaction.
 *
 * Other code meets the tier only through key_view.h, read_ahead.h and value_pass.h, through keys.h and lend_key.h, and
 * through its rows in features.def and tier_counters.def. A visitor cannot use the owner's I/O ring, so a cold read
 * wakes a sleeping owner. While the device cannot be written, promotions could pull the whole file into RAM, so they
 * are refused above 1.25 times maxmemory. A transaction or script is judged once, when it begins.
 *
 * All its writes then get OOM if it needs a cold value, or if it stops all shards and has undeclared keys. The tier
 * works best with values of a few kilobytes. */
#include "shards/storage/flash/tier.h"

#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "core/config/sections/basalt.h"
#include "core/config/sections/flash.h"
#include "shards/request/waiting/cold_budget.h"
#include "shards/runtime/cycles.h"
#include "shards/runtime/server.h"
#include "shards/storage/flash/tier_ahead.h"
#include "shards/storage/flash/tier_collect.h"
#include "shards/storage/flash/tier_decode.h"
#include "shards/storage/flash/tier_fetch.h"
#include "shards/storage/flash/tier_health.h"
#include "shards/storage/flash/tier_large.h"
#include "shards/storage/flash/tier_pass.h"
#include "shards/storage/flash/tier_promoted.h"
#include "shards/storage/flash/tier_read.h"
#include "shards/storage/flash/tier_restart.h"
#include "shards/storage/flash/tier_snapshot.h"
#include "shards/storage/flash/tier_spill.h"
#include "shards/storage/flash/tier_write.h"
#include "shards/storage/memory/eviction.h"

enum {
    TIER_SLACK_DIVISOR =
        32, /* a shard publishes its live bytes when they change by this fraction of a region */
    TIER_VALUE_DIVISOR = 2, /* a value that would take more than this fraction of the file stays in RAM */
};

/* ---- live bytes ---- */

static void tier_publish_live_bytes(struct tier *tier) {
    int64_t change = atomic_exchange_explicit(&tier->unpublished_bytes, 0, memory_order_relaxed);
    atomic_fetch_add_explicit(&tier->published_bytes, change, memory_order_relaxed);
    if (change != 0)
        atomic_fetch_add_explicit(&tier->file->live_bytes, change, memory_order_relaxed);
}

static void tier_use_record(const struct tier *tier, uint64_t location, bool is_live) {
    struct tier_region *region = tier__region(tier, location);
    if (is_live) {
        tier_file_retain(region, tier_location_bytes(location));
        tier_file_add_holder(region, tier->shard->index);
    } else {
        tier_file_release(tier->file, region, tier_location_bytes(location));
    }
}

ATTR_NOINLINE static void tier_use_pieces(const struct tier *tier, uint64_t location, bool is_live) {
    struct tier_split *split = tier_split_find(tier->file, location);
    for (uint32_t i = 0; i < split->head.piece_count; i++)
        tier_use_record(tier, split->pieces[i].location, is_live); /* I2 of tier_split.h */
    if (is_live)
        tier_split_retain(split, 1);
    else
        tier_split_release(tier->file, split, 1);
}

static void tier_on_stub(struct keyspace_tier *observer, uint64_t location, bool has_entered) {
    struct tier *tier = CONTAINER_OF(observer, struct tier, cold.keyspace);
    size_t bytes = tier_location_bytes(location);
    if (UNLIKELY(tier->health.unreadable.count != 0))
        tier_health__note_stub(tier, location, has_entered);
    if (tier_location_is_split(location))
        tier_use_pieces(tier, location, has_entered);
    else
        tier_use_record(tier, location, has_entered);
    int64_t change = has_entered ? (int64_t)bytes : -(int64_t)bytes,
            slack = tier->file->region_bytes / TIER_SLACK_DIVISOR;
    change += atomic_fetch_add_explicit(&tier->unpublished_bytes, change, memory_order_relaxed);
    if (change > slack || change < -slack)
        tier_publish_live_bytes(tier);
}

/* ---- opening and closing ---- */

static bool tier_poll_step([[maybe_unused]] struct shard *shard, [[maybe_unused]] struct task *task,
                           [[maybe_unused]] struct budget *budget) {
    return false;
}

static void tier_init(struct shard *shard, struct tier_file *file) {
    const struct config *config = shard->engine.config;
    bool spills_all = config_flash(config)->flash_spill_all;
    must(shard->engine.db_end == 0);
    struct tier *tier = shard->tier = mem_zalloc_aligned(sizeof *tier, CACHE_LINE_BYTES);
    tier->cold.size_bytes = config_flash(config)->flash_size;
    tier->cold.ops = &tier_fetch__ops;
    tier->cold.batches = &tier_ahead__ops;
    tier->cold.passes = &tier_pass__ops;
    tier->cold.keyspace = (struct keyspace_tier){
        .value_bytes_min = spills_all ? 0 : config_flash(config)->flash_min_value_size,
        .entry_bytes_max =
            MIN_OF(config_flash(config)->flash_size, TIER_SPLIT_BYTES_MAX) / TIER_VALUE_DIVISOR,
        .cold_bytes = tier_location_bytes,
        .on_stub = tier_on_stub,
        .on_movable = spills_all ? tier_spill__note_change : NULL,
    };
    tier->shard = shard;
    tier->file = file;
    tier->poll.step = tier_poll_step;
    link_init_head(&tier->collections);
    link_init_head(&tier->promoted.held);
    link_init_head(&tier->passes);
    DYNARRAY_PUSH(&tier->engines, &shard->engine);
    tier_write__init(tier);
    tier_read__init(tier);
    tier_fetch__init(tier);
    tier_ahead__init(tier);
    tier_health__init(tier);
    shard->engine.tier = &tier->cold;
    shard->engine.may_have_stubs = true;
    ranking_set_store(shard, &tier_spill__store);
}

bool tier_open(struct server *server, const struct tier_restart_context *context) {
    const struct config *config = server->config;
    struct tier_file_options options = {
        .fs = server->fs,
        .logger = &server->logger,
        .dir = config_flash(config)->flash_dir,
        .bytes = config_flash(config)->flash_size,
        .shard_count = server->shard_count,
        .db_count = server->shards[0]->engine.db_count,
    };
    char why[512];
    if (config->is_sentinel || (options.dir == NULL && options.bytes == 0))
        return true;
    options.identity = server_random();
    struct tier_file *file = tier_restart__open(server, context, options, why, sizeof why);
    if (file == NULL) {
        logger_log(&server->logger, LOGLEVEL_WARNING, "%s", why);
        return false;
    }
    for (unsigned i = 0; i < server->shard_count; i++)
        tier_init(server->shards[i], file);
    logger_log(&server->logger, LOGLEVEL_NOTICE,
               "Cold values move to %s/" TIER_FILE_NAME ", which holds %lld MiB of them", options.dir,
               (long long)file->capacity_bytes >> 20);
    return true;
}

void tier_deinit(struct shard *shard) {
    struct tier *tier = shard->tier;
    if (tier == NULL)
        return;
    mem_exemption_end(&tier->spill.promoted);
    tier_spill__drop_recall(tier);
    tier_promoted__clear(tier);
    tier_health__deinit(tier);
    tier_fetch__deinit(tier);
    tier_ahead__deinit(tier);
    tier_read__deinit(tier);
    tier_decode__trim(tier);
    tier_write__deinit(tier);
    tier_encoder_deinit(&tier->spill.encoder);
    DYNARRAY_DEINIT(&tier->spill.changed);
    DYNARRAY_DEINIT(&tier->spill.unplanned);
    DYNARRAY_DEINIT(&tier->engines);
    if (shard->index + 1 == shard->server->shard_count) {
        tier_restart__free(tier->file->restart);
        tier_file_close(tier->file);
    }
    mem_free(tier);
}

/* ---- the event loop ---- */

/* The requests share one slice, as the turns of connections do (turn.h). */
void tier__run_completions(struct tier *tier) {
    struct shard *shard = tier->shard;
    if (link_is_empty(&tier->read.done) && link_is_empty(&tier->fetch.postponed))
        return;
    uint64_t begun = tier->fetch.slice_ticks = shard->ticks = cycles_now();
    while (tier_read__complete(tier) && !turn_is_slice_over(shard, begun, shard->ticks)) {
    }
    while (tier_fetch__resume(tier) && !turn_is_slice_over(shard, begun, shard->ticks)) {
    }
    tier->fetch.slice_ticks = 0;
}

void tier__run_background(struct tier *tier) {
    shard_assert_own_thread(tier->shard);
    tier_fetch__drop_copies(tier);
    tier_spill__run(tier);
    tier_collect__plan(tier);
    if (tier->has_progress) {
        tier->has_progress = false;
        tier_collect__wake(tier);
        tier_large__wake(tier);
        tier_ahead__wake(tier);
        if (tier->snapshot != NULL)
            tier_snapshot__wake(tier->snapshot);
    }
    tier_write__submit(tier);
    if (link_is_empty(&tier->read.done)) /* or finished reads could pile up */
        tier_read__submit(tier);
}

ATTR_LINK_INLINE bool tier_has_work(const struct shard *shard) {
    const struct tier *tier = shard->tier;
    return UNLIKELY(tier != NULL) && (tier_read__has_work(tier) || !link_is_empty(&tier->write.queue) ||
                                      tier->has_progress || !link_is_empty(&tier->fetch.postponed));
}

bool tier_end_visit(struct shard *shard) {
    if (LIKELY(shard->tier == NULL))
        return false;
    tier_fetch__drop_copies(shard->tier);
    return tier_has_work(shard) || tier_spill__needs_owner(shard->tier);
}

void tier_tick(struct shard *shard) {
    struct tier *tier = shard->tier;
    if (tier == NULL)
        return;
    tier_publish_live_bytes(tier);
    if (tier->reset_ms == 0)
        tier->reset_ms = shard->host.now_ms;
    tier_health__tick(tier);
    tier_write__tick(tier);
    tier_spill__tick(tier);
    tier_promoted__tick(tier);
    tier_decode__trim(tier);
    tier->has_progress = true;
}

/* Spills and collections depend on the file, which all shards share, so a shard with a tier never rests for long. */
int64_t tier_due_ms(const struct shard *shard) {
    const struct tier *tier = shard->tier;
    if (LIKELY(tier == NULL))
        return DUE_NEVER;
    bool has_io = tier->write.in_flight != 0 || !link_is_empty(&tier->write.queue) ||
                  !link_is_empty(&tier->write.failed) || !link_is_empty(&tier->read.in_flight) ||
                  !link_is_empty(&tier->collections) || tier->snapshot != NULL || tier->large.move != NULL;
    bool is_waiting = tier->spill.holds_gate || tier->spill.has_given_up || tier->spill.changed.count != 0 ||
                      !link_is_empty(&tier->promoted.held);
    bool has_fault = tier->is_stalled || tier->health.unreadable.count != 0 ||
                     tier->health.published[TIER_FAULT_WRITE] != 0;
    return has_io || is_waiting || has_fault || atomic_load(&tier->unpublished_bytes) != 0 ? DUE_NOW
                                                                                           : DUE_SOON;
}

/* ---- loading ---- */

void tier_attach_engine(struct shard *shard, struct engine *engine) {
    must(engine->tier == shard->engine.tier);
    if (shard->tier != NULL && engine != &shard->engine)
        DYNARRAY_PUSH(&shard->tier->engines, engine);
}

void tier_detach_engines(struct shard *shard) {
    if (shard->tier == NULL)
        return;
    tier_large__cancel(shard->tier);
    tier_fetch__drop_copies(shard->tier);
    shard->tier->engines.count = 1;
}

bool tier_is_behind_load(struct shard *shard) {
    return shard->tier != NULL && tier_spill__is_behind_load(shard->tier);
}

bool tier_load_needs_turn(struct shard *shard) {
    return shard->tier != NULL && tier_spill__load_needs_turn(shard->tier);
}

static enum err tier_write_error(const struct tier *tier) {
    return tier->is_stalled ? ERR_STALLED : tier->write.fault;
}

enum err tier_pause(struct shard *shard) {
    struct tier *tier = shard->tier;
    if (tier == NULL)
        return ERR_OK;
    tier->is_paused = tier->has_progress = true;
    tier_large__cancel(tier);
    tier_promoted__clear(tier);
    tier_write__flush(tier);
    SHARD_WAIT_UNTIL(shard, link_is_empty(&tier->write.blocks) || tier_write_error(tier) != ERR_OK);
    return link_is_empty(&tier->write.blocks) ? ERR_OK : tier_write_error(tier);
}

void tier_resume(struct shard *shard) {
    if (shard->tier != NULL)
        shard->tier->is_paused = false;
}

/* ---- shutdown ---- */

void tier_stop(struct shard *shard) {
    (void)tier_pause(shard);
    if (shard->tier != NULL) /* the next tick ends a sleep */
        SHARD_WAIT_UNTIL(shard, atomic_load(&shard->tier->file->collections) == 0);
}

bool tier_is_drained(const struct shard *shard) {
    const struct tier *tier = shard->tier;
    return tier == NULL || (tier->write.in_flight == 0 && link_is_empty(&tier->read.in_flight) &&
                            !tier_read__has_work(tier) && tier->decode.count == 0 &&
                            !cold_budget_has_work(shard) && link_is_empty(&tier->fetch.postponed));
}

void tier_drain(struct shard *shard) {
    struct tier *tier = shard->tier;
    if (tier == NULL)
        return;
    tier->write.is_closed = true;
    SHARD_WAIT_UNTIL(shard, tier_is_drained(shard) || tier->is_stalled);
}
