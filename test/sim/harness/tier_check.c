/* tier_check.c: recomputes the use count of each region. The invariants are those of tier_file.h. */
#include "test/sim/harness/tier_check.h"

#include "core/base/mem.h"
#include "core/exec/databases.h"
#include "shards/request/waiting/cold_budget.h"
#include "shards/runtime/server.h"
#include "shards/storage/flash/tier_promoted.h"
#include "shards/storage/flash/tier_read.h"

struct check_sums {
    const struct tier *tier;
    uint64_t *uses;       /* by region, over all shards so far */
    uint64_t *piece_pins; /* by region; `uses` lacks them */
    size_t split_count;
    int64_t live_bytes;            /* over all shards so far */
    struct keyspace_totals totals; /* of this shard */
};

static bool check_is_shard_idle(const struct tier *tier) {
    for (unsigned id = 0; id < TIER_STREAM_COUNT; id++)
        if (tier->write.streams[id].unwritten_bytes != 0)
            return false;
    /* A snapshot of the engine may own a flushed database, whose stubs still count. */
    return tier->snapshot == NULL && tier->shard->engine.snapshot == NULL && tier->engines.count == 1 &&
           tier->shard->engine.dropped.count == 0 && link_is_empty(&tier->fetch.decoded) &&
           link_is_empty(&tier->read.in_flight) && !tier_read__has_work(tier) &&
           tier->health.unreadable.count == 0 && tier->large.move == NULL && tier->decode.count == 0 &&
           tier->ahead.records.count == 0 && link_is_empty(&tier->passes) && tier->spill.promoted.bytes == 0;
}

bool tier_check_is_idle(const struct server *server) {
    for (unsigned i = 0; i < server->shard_count; i++)
        if (!check_is_shard_idle(server->shards[i]->tier))
            return false;
    return atomic_load(&server->shards[0]->tier->file->collections) == 0 && cold_budget_is_idle(server);
}

static void check_add_record(struct check_sums *sums, uint64_t location, uint64_t pins) {
    const struct tier *tier = sums->tier;
    const struct tier_region *region = tier__region(tier, location);
    struct shard_set holders = tier_file_holders(region);
    must(shard_set_has(&holders, tier->shard->index)); /* I3 */
    sums->uses[region - tier->file->regions] += tier_location_bytes(location);
    sums->piece_pins[region - tier->file->regions] += pins;
}

static void check_add_entry(void *ctx, struct entry *e, [[maybe_unused]] uint64_t hash) {
    struct check_sums *sums = ctx;
    const struct tier *tier = sums->tier;
    if (keyspace_tier_class(&tier->cold.keyspace, e) == KEYSPACE_MOVABLE)
        sums->totals.classes[KEYSPACE_MOVABLE].bytes += entry_bytes(e);
    if (!entry_is_on_flash(e))
        return;
    if (tier_location_is_split(entry_location(e))) {
        const struct tier_split *split = tier_split_find(tier->file, entry_location(e));
        must(atomic_load(&split->use) == 1);
        for (uint32_t i = 0; i < split->head.piece_count; i++)
            check_add_record(sums, split->pieces[i].location, 1);
        sums->split_count++;
    } else {
        check_add_record(sums, entry_location(e), 0);
    }
    sums->live_bytes += (int64_t)tier_location_bytes(entry_location(e));
    sums->totals.stubs++;
}

static void check_add_shard(struct check_sums *sums, const struct tier *tier) {
    const struct engine *engine = &tier->shard->engine;
    sums->tier = tier;
    sums->totals = (struct keyspace_totals){0};
    for (int db = 0; db < engine->db_end; db++)
        if (engine->dbs[db] != NULL)
            keyspace_scan(engine->dbs[db], 0, SIZE_MAX, (struct keyspace_visitor){check_add_entry, sums});
    must(sums->totals.stubs == DATABASES_TOTAL(engine, stubs));
    must(sums->totals.classes[KEYSPACE_MOVABLE].bytes ==
         DATABASES_TOTAL(engine, classes[KEYSPACE_MOVABLE].bytes));
    must(tier->fetch.values.count == 0);
    must(tier->fetch.decoded_bytes == 0);
    must(tier->read.in_flight_bytes == 0);
    must(tier->write.fault == ERR_OK);
    sums->live_bytes -= atomic_load(&tier->unpublished_bytes);
    for (unsigned id = 0; id < TIER_STREAM_COUNT; id++) {
        const struct tier_stream *stream = &tier->write.streams[id];
        if (stream->region != NULL)
            sums->uses[stream->region - tier->file->regions] +=
                stream->open != NULL ? 2 * TIER_PIN : TIER_PIN;
    }
}

void tier_check(const struct server *server) {
    const struct tier_file *file = server->shards[0]->tier->file;
    struct check_sums sums = {.uses = mem_zalloc(file->region_count * sizeof *sums.uses),
                              .piece_pins = mem_zalloc(file->region_count * sizeof *sums.piece_pins)};
    unsigned free_count = 0;
    for (unsigned i = 0; i < server->shard_count; i++) {
        tier_promoted__clear(server->shards[i]->tier); /* for its pins */
        check_add_shard(&sums, server->shards[i]->tier);
        const struct tier_region *spare = atomic_load(&file->spares[i]);
        if (spare != NULL)
            sums.uses[spare - file->regions] += TIER_PIN;
    }
    for (uint32_t i = 0; i < file->region_count; i++) {
        uint64_t use = atomic_load(&file->regions[i].use) - sums.piece_pins[i] * TIER_PIN;
        must(use % TIER_PIN == sums.uses[i] % TIER_PIN); /* live bytes */
        must(use / TIER_PIN == sums.uses[i] / TIER_PIN); /* pins */
        must(use / TIER_PIN == atomic_load(&file->regions[i].workers));
        free_count += use == 0;
    }
    must(free_count == atomic_load(&file->free_count)); /* I2 */
    must(sums.live_bytes == atomic_load(&file->live_bytes));
    must(sums.split_count == file->splits.values.count); /* I1 of tier_split.h */
    mem_free(sums.piece_pins);
    mem_free(sums.uses);
}
