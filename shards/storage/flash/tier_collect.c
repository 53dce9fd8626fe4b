/* tier_collect.c: garbage collection.
 *
 * Any shard that sees free regions running out chooses the region with the fewest live bytes, whoever has written it.
 * So a busy shard gets the space that an idle one has wasted. The *collection* is a message that visits each holder of
 * the region. There it runs as a task, which walks the region and copies the records to which its stubs point.
 *
 * If even that region is mostly live, a cache evicts rather than copies. It then takes the regions in the order in
 * which they were written, and copies only the records that rank among the best COLLECT_KEPT_PERCENT of the file. A
 * round through the file thus frees more than it copies, which keeps the write amplification under 2.
 *
 *   I1  A collection is the only worker of its region, and holds a pin.
 *   I2  A region is chosen only if it has garbage or keys to evict, so collections come to an end once the writes do.
 *   I3  A region may stay in use after a collection, because a key was lent or a record is damaged. The time until it
 *       is chosen again doubles with each collection.
 *   I4  One free region is enough for a collection, however many holders it has. After a warm start with more shards,
 *       there may be fewer free regions than holders. Each holder then leaves its region of survivors to the next.
 *
 * A cache evicts in this way only while the file is over two thirds full, it has two thirds of its own share, and
 * its RAM is full. The records of other keys are always copied, so a fuller file then means more copying. */
#include "shards/storage/flash/tier_collect.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "shards/runtime/yield.h"
#include "shards/storage/flash/tier_counters.h"
#include "shards/storage/flash/tier_fetch.h"
#include "shards/storage/flash/tier_promoted.h"
#include "shards/storage/flash/tier_snapshot.h"
#include "shards/storage/flash/tier_walk.h"
#include "shards/storage/flash/tier_write.h"
#include "shards/storage/memory/eviction_victim.h"
#include "shards/storage/memory/memory_limits.h"
#include "shards/storage/memory/ranking.h"

enum {
    COLLECT_CANDIDATES = 512,     /* regions that are compared */
    COLLECT_GARBAGE_DIVISOR = 32, /* I2: the least garbage, as a fraction of a region */
    COLLECT_DELAY_MS = 4,         /* I3 */
    COLLECT_DOUBLINGS_MAX = 16,
    COLLECT_HOPEFUL_TRIES = 6,     /* writers wait for a region until it has had this many collections */
    COLLECT_SEARCH_PAUSE_NS = 200, /* for each region of the file, after a search without result */
    COLLECT_KEPT_PERCENT = 45,
    COLLECT_FULL_PERCENT = 67, /* of the capacity; below this, no collection evicts */
    COLLECT_GREEDY_TURNS = 16, /* see tier_file.greedy_turns */
    COLLECT_RECORD_WORK = 300,
    COLLECT_LOOKUP_WORK = 100,
    COLLECT_BYTES_PER_WORK = 4,
};

struct collection {
    struct message message;
    struct tier_region *region;
    struct shard_set unvisited;
    struct link link; /* in tier.collections */
    struct task task;
    struct tier_walk walk;
    bool may_evict;
    size_t protected_bytes; /* of the copied records whose keys could not be evicted */
    bool has_several_holders;
    bool is_waiting; /* the task is not queued */
};

static uint32_t collect_now_ms(const struct tier *tier) {
    return (uint32_t)(io_fresh_ns(tier->shard->io) / NS_PER_MS);
}

/* ---- on a holder ---- */

/* Finds the stub that points to the walk's record, or to the value of which that is a piece. Returns its engine, or
 * NULL if the record is garbage here. */
static struct engine *collect_find(const struct tier *tier, const struct tier_walk *walk,
                                   struct budget *budget, struct evict_victim *key_out) {
    *key_out = (struct evict_victim){.hash = keyhash_hash(walk->record.key, tier->shard->engine.hash_seed),
                                     .db = walk->record.db};
    do {
        for (size_t i = 0; i < tier->engines.count; i++) {
            struct engine *engine = tier->engines.items[i];
            const struct keyspace *ks = engine_find_db(engine, key_out->db);
            struct entry *e = key_out->entry =
                ks != NULL ? keyspace_find(ks, walk->record.key, key_out->hash) : NULL;
            budget_charge(budget, COLLECT_LOOKUP_WORK);
            if (e != NULL && entry_is_on_flash(e) &&
                (entry_location(e) == walk->location ||
                 tier_split_find_piece(tier->file, entry_location(e), walk->location) != NULL))
                return engine;
        }
    } while ((key_out->db = tier_file_next_db(tier->file, key_out->db)) != walk->record.db);
    return NULL;
}

static bool collect_may_evict_from(struct eviction *limit) {
    return eviction_victim_may_evict(limit) && !eviction_has_spare_ram(limit) &&
           ranking_stored_bytes(limit) > ranking_store_share(limit) / 100 * COLLECT_FULL_PERCENT;
}

static bool collect_try_evict(struct shard *shard, struct collection *c, const struct evict_victim *key) {
    struct eviction *limit = memory_limits_of(shard, key->db);
    if (c->may_evict && collect_may_evict_from(limit) && evict_is_eligible(key->entry, limit->rules)) {
        if (limit->store.rank_max == 0)
            limit->store.rank_max = ranking_stub_quantile(limit, COLLECT_KEPT_PERCENT / 100.0);
        if (ranking_of_stub(limit, key->entry, key->hash) <= limit->store.rank_max)
            return false;
        if (eviction_victim_try_evict(shard, key))
            return true;
    }
    c->protected_bytes += c->walk.record.whole.len;
    return false;
}

/* Moves or evicts the walk's record if it is live. Returns false if there is no room for it yet. */
static bool collect_record(struct tier *tier, struct collection *c, struct budget *budget) {
    const struct tier_walk *walk = &c->walk;
    struct evict_victim key;
    if (tier->snapshot != NULL)
        tier_snapshot__offer(tier->snapshot, walk, budget);
    const struct engine *engine = collect_find(tier, walk, budget, &key);
    tier_promoted__release(tier, walk->record.db, key.hash, walk->location);
    if (engine == NULL || (engine == &tier->shard->engine && collect_try_evict(tier->shard, c, &key)))
        return true;
    uint64_t location = tier_write__append(tier, TIER_STREAM_SURVIVORS, walk->record.whole);
    if (location == 0)
        return false;
    struct tier_piece *piece = tier_split_find_piece(tier->file, entry_location(key.entry), walk->location);
    tier__set_live(tier, location, true);
    if (piece != NULL) { /* I1 and I3 of tier_split.h */
        tier__pin(tier, piece->location = location);
        tier__unpin(tier, walk->location);
    } else {
        entry_set_location(key.entry, location);
        tier_fetch__note_move(tier, walk->location, location);
    }
    tier__set_live(tier, walk->location, false);
    return true;
}

/* Sends the collection to its next holder, or ends it. */
static void collect_pass_on(struct tier *tier, struct collection *c) {
    unsigned next = shard_set_next(&c->unvisited, 0);
    if (next < SHARDS_MAX) {
        shard_set_remove(&c->unvisited, next);
        shard_send(tier->shard, next, &c->message);
        return;
    }
    tier->shard->engine.counters[COUNTER_flash_collections]++;
    if (c->may_evict && c->protected_bytes > tier->file->region_bytes / 2) /* I2 */
        atomic_store(&tier->file->greedy_turns, COLLECT_GREEDY_TURNS);
    atomic_store(&c->region->collected_ms, collect_now_ms(tier)); /* I3 */
    if (atomic_load(&c->region->collections) < COLLECT_DOUBLINGS_MAX)
        atomic_fetch_add(&c->region->collections, 1);
    atomic_store(&c->region->workers, 0); /* I1 */
    tier_file_release(tier->file, c->region, TIER_PIN);
    atomic_fetch_sub(&tier->file->collections, 1);
    mem_free(c);
}

static bool collect_may_work(const struct tier *tier) {
    return !tier->is_paused && !tier->is_stalled && tier->write.fault == ERR_OK;
}

static bool collect_step(struct shard *shard, struct task *task, struct budget *budget) {
    struct collection *c = CONTAINER_OF(task, struct collection, task);
    struct tier *tier = shard->tier;
    while (collect_may_work(tier)) {
        enum tier_walk_result result = tier_walk__peek(&c->walk);
        if (result != TIER_WALK_RECORD || !collect_record(tier, c, budget)) {
            /* Without writes to wait for, what is lacking is a region, and this collection gives up. */
            c->is_waiting =
                result == TIER_WALK_WAIT || (result == TIER_WALK_RECORD &&
                                             tier->write.streams[TIER_STREAM_SURVIVORS].unwritten_bytes != 0);
            break;
        }
        tier_walk__advance(&c->walk);
        if (!budget_spend(budget,
                          COLLECT_RECORD_WORK + (int64_t)c->walk.record.whole.len / COLLECT_BYTES_PER_WORK))
            return true;
    }
    if (!c->is_waiting) {
        tier_walk__end(&c->walk);
        link_remove(&c->link);
        if (c->has_several_holders &&
            atomic_load(&tier->file->free_count) <= atomic_load(&tier->file->collections))
            tier_write__share_region(tier); /* I4 */
        collect_pass_on(tier, c);
    }
    return false;
}

static void collect_on_arrival(struct shard *shard, struct message *message) {
    struct collection *c = CONTAINER_OF(message, struct collection, message);
    MEMORY_LIMITS_FOR_EACH (limit, shard)
        limit->store.rank_max = 0;
    link_push_back(&shard->tier->collections, &c->link);
    tier_walk__begin(&c->walk, shard->tier, c->region, TIER_WALK_CHUNK_BYTES);
    task_add(shard, &c->task);
}

void tier_collect__wake(struct tier *tier) {
    LINK_FOR_EACH (struct collection, c, &tier->collections, link) {
        if (c->is_waiting)
            task_add(tier->shard, &c->task);
        c->is_waiting = false;
    }
}

/* ---- choosing a region ---- */

/* Returns the best of COLLECT_CANDIDATES regions from a random one on, or NULL. *is_hopeful_out says that a region will
 * soon be worth collecting. The fields may change meanwhile, which only makes the choice worse. */
static struct tier_region *collect_choose(const struct tier *tier, bool *is_hopeful_out) {
    const struct tier_file *file = tier->file;
    struct tier_region *best = NULL;
    uint32_t now_ms = collect_now_ms(tier), best_bytes = UINT32_MAX, candidates = 0;
    uint64_t first = tier_location_hash(atomic_load(&file->generation)) % file->region_count;
    *is_hopeful_out = false;
    for (uint32_t i = 0; i < file->region_count && candidates < COLLECT_CANDIDATES; i++) {
        struct tier_region *region = &file->regions[(first + i) % file->region_count];
        uint64_t use = atomic_load(&region->use), live_bytes = (uint32_t)use;
        bool has_garbage =
            live_bytes + file->region_bytes / COLLECT_GARBAGE_DIVISOR <= atomic_load(&region->record_bytes) ||
            live_bytes < file->region_bytes / 2; /* I2; the rest may be padding */
        if (use == 0 || !has_garbage || atomic_load(&region->workers) != 0)
            continue;
        unsigned tries = atomic_load(&region->collections);
        if (tries != 0 && now_ms - atomic_load(&region->collected_ms) < (uint32_t)COLLECT_DELAY_MS
                                                                            << tries) { /* I3 */
            *is_hopeful_out |= tries < COLLECT_HOPEFUL_TRIES;
            continue;
        }
        candidates++;
        if (live_bytes < best_bytes) {
            best = region;
            best_bytes = (uint32_t)live_bytes;
        }
    }
    return best;
}

/* Returns the oldest of COLLECT_CANDIDATES regions that have had no collection, or NULL. */
static struct tier_region *collect_choose_oldest(const struct tier_file *file) {
    struct tier_region *oldest = NULL;
    uint32_t now = atomic_load(&file->generation), oldest_age = 0;
    uint64_t first = tier_location_hash(now) % file->region_count;
    for (uint32_t i = 0; i < MIN_OF(file->region_count, COLLECT_CANDIDATES); i++) {
        struct tier_region *region = &file->regions[(first + i) % file->region_count];
        uint32_t age = now - atomic_load(&region->generation);
        if (age > oldest_age && atomic_load(&region->use) != 0 && atomic_load(&region->workers) == 0 &&
            atomic_load(&region->collections) == 0) {
            oldest = region;
            oldest_age = age;
        }
    }
    return oldest;
}

/* True if a cache is full, and the region with the fewest live bytes would take too much copying. */
static bool collect_must_evict(const struct tier *tier, const struct tier_region *emptiest) {
    const struct tier_file *file = tier->file;
    if ((uint32_t)atomic_load(&emptiest->use) <= file->region_bytes / 100 * COLLECT_KEPT_PERCENT ||
        tier__live_bytes(tier) <= file->capacity_bytes / 100 * COLLECT_FULL_PERCENT || tier__is_loading(tier))
        return false;
    MEMORY_LIMITS_FOR_EACH (limit, tier->shard)
        if (collect_may_evict_from(limit))
            return true;
    return false;
}

/* `region` has the fewest live bytes. */
static bool collect_try_start(struct tier *tier, struct tier_region *region) {
    bool may_evict = collect_must_evict(tier, region);
    unsigned greedy_turns = atomic_load(&tier->file->greedy_turns);
    struct tier_region *oldest = may_evict && greedy_turns == 0 ? collect_choose_oldest(tier->file) : NULL;
    if (greedy_turns != 0)
        atomic_store(&tier->file->greedy_turns, greedy_turns - 1);
    region = oldest != NULL ? oldest : region;
    uint16_t none = 0;
    YIELD_POINT();
    if (!tier_file_try_pin(region))
        return false;
    if (!atomic_compare_exchange_strong(&region->workers, &none, 1)) { /* I1 */
        tier_file_release(tier->file, region, TIER_PIN);
        return false;
    }
    struct collection *c = mem_alloc(sizeof *c);
    *c = (struct collection){.message.run = collect_on_arrival,
                             .region = region,
                             .may_evict = may_evict,
                             .unvisited = tier_file_holders(region),
                             .task.step = collect_step};
    c->has_several_holders = shard_set_count(&c->unvisited) > 1;
    collect_pass_on(tier, c);
    return true;
}

void tier_collect__plan(struct tier *tier) {
    struct tier_file *file = tier->file;
    unsigned running = atomic_load(&file->collections);
    if (LIKELY(atomic_load(&file->free_count) + running > file->reserve_count + file->collections_max) ||
        running >= file->collections_max ||
        (running != 0 && atomic_load(&file->free_count) <= running) /* I4 */ || !collect_may_work(tier) ||
        io_now_ns(tier->shard->io) < atomic_load(&file->next_collection_ns) ||
        !atomic_compare_exchange_strong(&file->collections, &running, running + 1))
        return;
    bool is_hopeful;
    struct tier_region *region = collect_choose(tier, &is_hopeful);
    if (region != NULL && collect_try_start(tier, region))
        return;
    bool is_alone = atomic_fetch_sub(&file->collections, 1) == 1;
    if (region != NULL)
        return;
    atomic_store(&file->next_collection_ns, io_now_ns(tier->shard->io) + NS_PER_MS +
                                                (int64_t)file->region_count * COLLECT_SEARCH_PAUSE_NS);
    if (!is_alone || is_hopeful || tier_file_has_free(file, false))
        return;
    /* Only deletions can make room now, so the file counts as full until there have been some. */
    int64_t ceiling = tier__live_bytes(tier) - file->record_bytes_max;
    atomic_store(&file->ceiling_bytes, MIN_OF(ceiling, file->capacity_bytes));
    YIELD_POINT();
    if (tier_file_has_free(file, false))
        atomic_store(&file->ceiling_bytes, file->capacity_bytes);
}
