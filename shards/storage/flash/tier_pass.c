/* tier_pass.c: the walk over a shard's regions, and what a value_pass remembers of it.
 *
 * A snapshot marks each entry that it has saved. There is only one such mark, so a value_pass instead lists the ranges
 * of the file whose records it has seen. A range ends with its block at the latest, and takes 16 bytes.
 *
 *   I1  If a stub points into a range, and the region is not newer than the pass, the pass has output that stub.
 *       A promoted value may return to its record later, so such a record is left out of the ranges.
 *
 * A pass skips the pieces of split values, which are read afterwards. After a start with another shard count, several
 * shards have records in one region, and each reads all of it until it has been collected. */
#include "shards/storage/flash/tier_pass.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/exec/value_pass.h"
#include "shards/request/waiting/cold_budget.h"
#include "shards/storage/flash/tier_promoted.h"

enum {
    PASS_LOOKUP_WORK = 200,
    PASS_BYTES_PER_WORK = 4,
    PASS_CHUNK_BYTES_MIN = 128 << 10,
    PASS_SINGLE_READ_BYTES = 32 << 10, /* a pass reads this much in the time of one small read */
};

/* ---- the records ---- */

void tier_pass__begin(struct tier_pass *pass, struct tier *tier) {
    *pass = (struct tier_pass){.tier = tier, .generation = atomic_load(&tier->file->generation)};
}

static void pass_leave_region(struct tier_pass *pass) {
    tier_walk__end(&pass->walk);
    cold_budget_park(pass->tier->shard, -(int64_t)pass->parked_bytes);
    tier_file_release(pass->tier->file, pass->region, TIER_PIN);
    pass->region = NULL;
}

void tier_pass__end(struct tier_pass *pass) {
    if (pass->region != NULL)
        pass_leave_region(pass);
    pass->next_region = pass->tier->file->region_count;
}

static bool pass_is_older(const struct tier_pass *pass, const struct tier_region *region) {
    return (int32_t)(atomic_load(&region->generation) - pass->generation) > 0;
}

/* Begins to walk the next region, if that may hold records of the pass. */
static void pass_try_next_region(struct tier_pass *pass) {
    struct tier_region *region = &pass->tier->file->regions[pass->next_region++];
    struct shard_set holders = tier_file_holders(region);
    if (!shard_set_has(&holders, pass->tier->shard->index) || pass_is_older(pass, region) ||
        !tier_file_try_pin(region))
        return;
    pass->region = region;
    uint64_t spare_bytes = tier_round_up(cold_budget_spare_bytes(pass->tier->shard) / 2, TIER_PAGE_BYTES);
    pass->parked_bytes = CLAMP(spare_bytes, PASS_CHUNK_BYTES_MIN, TIER_WALK_CHUNK_BYTES);
    cold_budget_park(pass->tier->shard, (int64_t)pass->parked_bytes);
    tier_walk__begin(&pass->walk, pass->tier, region, pass->parked_bytes);
}

enum tier_pass_result tier_pass__peek(struct tier_pass *pass, struct budget *budget) {
    budget_charge(budget, PASS_LOOKUP_WORK);
    if (pass->region == NULL && pass->next_region == pass->tier->file->region_count)
        return TIER_PASS_END;
    if (pass->region == NULL) {
        pass_try_next_region(pass);
        return TIER_PASS_AGAIN;
    }
    switch (tier_walk__peek(&pass->walk)) {
    case TIER_WALK_WAIT: return TIER_PASS_WAIT;
    case TIER_WALK_END: pass_leave_region(pass); return TIER_PASS_AGAIN;
    case TIER_WALK_RECORD: break;
    }
    budget_charge(budget, (int64_t)pass->walk.record.whole.len / PASS_BYTES_PER_WORK);
    return TIER_PASS_RECORD;
}

/* ---- cold_pass_ops ---- */

struct pass_range {
    uint64_t begin, end; /* offsets */
};

struct key_pass {
    struct value_pass public;
    struct link link; /* in tier->passes */
    struct tier_pass records;
    const struct engine *engine;
    struct tier_read output; /* the record of the last step; its location is 0 if it had none */
    struct DYNARRAY(struct pass_range) seen; /* ascending */
};

static const struct key_pass *key_pass_of(const struct value_pass *pass) {
    return CONTAINER_OF(pass, struct key_pass, public);
}

static bool passes_is_cheaper(struct cold_tier *cold, uint64_t count) {
    const struct tier *tier = CONTAINER_OF(cold, struct tier, cold);
    return (int64_t)count > atomic_load(&tier->published_bytes) / PASS_SINGLE_READ_BYTES;
}

static struct value_pass *passes_begin(struct engine *engine, bool is_blocking) {
    struct tier *tier = CONTAINER_OF(engine->tier, struct tier, cold);
    struct key_pass *pass = mem_alloc(sizeof *pass);
    *pass = (struct key_pass){.public.ops = &tier_pass__ops, .engine = engine};
    tier_pass__begin(&pass->records, tier);
    tier->is_in_blocking_pass = is_blocking;
    link_push_back(&tier->passes, &pass->link);
    return &pass->public;
}

static void passes_end(struct value_pass *public) {
    struct key_pass *pass = CONTAINER_OF(public, struct key_pass, public);
    pass->records.tier->has_progress = true; /* a task may be waiting for its read */
    pass->records.tier->is_in_blocking_pass = false;
    tier_pass__end(&pass->records);
    link_remove(&pass->link);
    DYNARRAY_DEINIT(&pass->seen);
    mem_free(pass);
}

/* Finds the stub that points to the walk's record, in any database in which it can be. */
static struct value_pass_key pass_find_stub(const struct key_pass *pass, struct budget *budget) {
    const struct tier_walk *walk = &pass->records.walk;
    struct value_pass_key key = {NULL, keyhash_hash(walk->record.key, pass->engine->hash_seed),
                                 walk->record.db};
    do {
        budget_charge(budget, PASS_LOOKUP_WORK);
        key.entry =
            tier__find_stub(engine_find_db(pass->engine, key.db), walk->record.key, key.hash, walk->location);
    } while (key.entry == NULL &&
             (key.db = tier_file_next_db(pass->records.tier->file, key.db)) != walk->record.db);
    return key;
}

static bool pass_may_be_reused(const struct key_pass *pass, uint64_t hash) {
    const struct tier_record *record = &pass->records.walk.record;
    const struct keyspace *ks = engine_find_db(pass->engine, record->db);
    const struct entry *e = ks != NULL ? keyspace_find(ks, record->key, hash) : NULL;
    return e != NULL && !entry_is_on_flash(e) &&
           tier_promoted__past(pass->records.tier, record->db, e) != TIER_PAST_NONE;
}

static void pass_note_seen(struct key_pass *pass, uint64_t location) {
    uint64_t begin = tier_location_offset(location), end = begin + tier_location_bytes(location);
    if (pass->seen.count != 0 && DYNARRAY_LAST(&pass->seen).end == begin)
        DYNARRAY_LAST(&pass->seen).end = end;
    else
        DYNARRAY_PUSH(&pass->seen, (struct pass_range){begin, end});
}

static bool passes_step(struct value_pass *public, struct budget *budget, struct value_pass_key *key_out) {
    struct key_pass *pass = CONTAINER_OF(public, struct key_pass, public);
    struct tier_walk *walk = &pass->records.walk;
    pass->output.location = 0;
    enum tier_pass_result result = tier_pass__peek(&pass->records, budget);
    if (result == TIER_PASS_WAIT && pass->records.tier->is_in_blocking_pass)
        tier_read__hurry(walk->chunk);
    if (result != TIER_PASS_RECORD)
        return result != TIER_PASS_END;
    *key_out = pass_find_stub(pass, budget);
    if (key_out->entry != NULL || !pass_may_be_reused(pass, key_out->hash)) /* I1 */
        pass_note_seen(pass, walk->location);
    pass->output = (struct tier_read){.location = walk->location,
                                      .is_done = true,
                                      .data = walk->record.whole.ptr,
                                      .record = walk->record,
                                      .tier = pass->records.tier};
    tier_walk__advance(walk); /* the record's bytes stay until the next peek */
    return true;
}

static void passes_pause(struct value_pass *public) {
    struct key_pass *pass = CONTAINER_OF(public, struct key_pass, public);
    pass->output.location = 0;
    tier_walk__end(&pass->records.walk); /* the next peek reads its chunk again */
}

static bool passes_is_waiting(const struct value_pass *public) {
    const struct tier_read *chunk = key_pass_of(public)->records.walk.chunk;
    return chunk != NULL && !chunk->is_done;
}

static bool passes_has_covered(const struct value_pass *public, const struct entry *stub) {
    const struct key_pass *pass = key_pass_of(public);
    uint64_t location = entry_location(stub);
    if (tier_location_is_split(location))
        return false;
    uint64_t offset = tier_location_offset(location);
    size_t low = 0;
    for (size_t high = pass->seen.count; low < high;) {
        size_t middle = low + (high - low) / 2;
        if (pass->seen.items[middle].end <= offset)
            low = middle + 1;
        else
            high = middle;
    }
    return low < pass->seen.count && pass->seen.items[low].begin <= offset &&
           !pass_is_older(&pass->records, tier__region(pass->records.tier, location)); /* I1 */
}

const struct cold_pass_ops tier_pass__ops = {passes_is_cheaper, passes_begin, passes_end,
                                             passes_step,       passes_pause, passes_is_waiting,
                                             passes_has_covered};

const struct tier_read *tier_pass__find(const struct tier *tier, uint64_t location) {
    LINK_FOR_EACH (const struct key_pass, pass, &tier->passes, link)
        if (pass->output.location == location)
            return &pass->output;
    return NULL;
}
