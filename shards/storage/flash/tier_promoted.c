/* tier_promoted.c: a table of the promoted values.
 *
 * A value returns only if RAM has room, or if it is read twice within a short time (recent_uses.h).
 *
 * No write has to report that it has changed a promoted value. A spill encodes the value anyway, and compares the
 * digest of the result with that of the old record. So EXPIRE, GETEX or a SET of the same value cause no write either.
 *
 * The first hold lasts a second for each 4 MiB of the value, and later ones up to 16 times as long. Under
 * noeviction, pushes to a held queue get OOM while pops go on.
 *
 *   I1  A remembered record is pinned but not live. It counts as garbage, and a collection releases it.
 *   I2  A key has at most one stub to a record. The digest covers the key, its database and the number of swaps.
 *   I3  Each promotion sweeps a few buckets, so the table stays proportional to the values in RAM.
 *   I4  A cache evicts keys to keep promoted.staying_bytes in RAM. So a value counts there only if it is split, and has
 *       come *straight back*: few other split values have been read since it left, or since its last use. Passes over
 *       more collections than fit into RAM then cost no keys, however quick they are.
 *   I5  A large value that a write has brought straight back, HOLD_RETURNS times in a row, is *held*. It counts as
 *       unable to move, so the policy applies if RAM is full. Otherwise a queue that outgrows the RAM would cross the
 *       device twice for each push. The hold ends after a time that doubles with each further return. */
#include "shards/storage/flash/tier_promoted.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "core/config/memory_policy.h"
#include "core/config/sections/memory.h"
#include "core/exec/databases.h"
#include "shards/storage/flash/tier_counters.h"
#include "shards/storage/flash/tier_spill.h"
#include "shards/storage/memory/memory_limits.h"

enum {
    RECENT_MAXMEMORY_BYTES = 8 << 10, /* for each fingerprint */
    RECENT_COUNT_MIN = 256,
    RECENT_COUNT_MAX = 1 << 20,
    HOLD_RETURNS = 3,            /* I5 */
    HOLD_RETURN_MS = 1000,       /* "at once", besides the time that the value takes to return */
    HOLD_BYTES_PER_MS = 4 << 10, /* the first hold; a value moves about 25 times as fast */
    HOLD_DOUBLINGS_MAX = 4,
    SWEEP_BUCKETS = 2, /* I3 */
    SWEEP_BUCKETS_PER_TICK = 2048,
    SWEEP_BUCKETS_FOR_STAYING = 64, /* per tick, so that a deleted value soon leaves promoted.staying_bytes */
};

struct promoted_value {
    struct hashtable_node node; /* with the hash of the key */
    uint64_t location;          /* I1; 0: released */
    uint64_t digest;            /* 0 for a split value, whose pieces have their own */
    int db;
    unsigned returns;       /* as in struct tier_split */
    struct link in_held;    /* I5 */
    int64_t held_until_ms;  /* monotonic */
    bool is_staying;        /* TIER_PAST_STAYING */
    size_t staying_bytes;   /* counted in promoted.staying_bytes (I4); else 0 */
    struct eviction *limit; /* of `db` at the promotion; counts staying_bytes too */
};

static bool recent_note(struct tier *tier, uint64_t hash) {
    const struct engine *engine = &tier->shard->engine;
    uint64_t count = config_memory(engine->config)->maxmemory / RECENT_MAXMEMORY_BYTES / engine->shard_count;
    return recent_uses_note(&tier->promoted.recent, hash, CLAMP(count, RECENT_COUNT_MIN, RECENT_COUNT_MAX));
}

/* ---- the promoted values ---- */

static struct promoted_value *promoted_of(struct hashtable_node *node) {
    return CONTAINER_OF(node, struct promoted_value, node);
}

static struct promoted_value *promoted_find(const struct tier *tier, int db, uint64_t hash) {
    for (struct hashtable_node *n = hashtable_find(&tier->promoted.values, hash); n;
         n = hashtable_find_next(n))
        if (promoted_of(n)->db == db)
            return promoted_of(n);
    return NULL;
}

static void promoted_release(const struct tier *tier, struct promoted_value *value) {
    if (value->location != 0)
        tier__unpin(tier, value->location);
    value->location = 0;
}

static void promoted_set_staying(struct tier *tier, struct promoted_value *value, size_t bytes) {
    tier->promoted.staying_bytes += bytes - value->staying_bytes;
    value->limit->store.staying_bytes += bytes - value->staying_bytes;
    value->staying_bytes = bytes;
}

static bool promoted_free(void *ctx, struct hashtable_node *node) {
    struct tier *tier = ctx;
    promoted_release(tier, promoted_of(node));
    promoted_set_staying(tier, promoted_of(node), 0);
    link_remove(&promoted_of(node)->in_held);
    mem_free(promoted_of(node));
    return true;
}

/* NULL is allowed. */
static void promoted_forget(struct tier *tier, struct promoted_value *value) {
    if (value == NULL)
        return;
    hashtable_remove(&tier->promoted.values, &value->node);
    promoted_free(tier, &value->node);
}

static bool promoted_is_needless(const struct tier *tier, const struct promoted_value *value) {
    const struct shard *shard = tier->shard;
    if (link_is_linked(&value->in_held)) /* it may be in an engine that is being loaded */
        return false;
    return (value->location == 0 && !value->is_staying) ||
           (!key_locks_has_queue(&shard->locks, value->node.hash) && /* it may be lent */
            keyspace_tier_find_movable(engine_find_db(&shard->engine, value->db), value->node.hash) == NULL);
}

/* Forgets the needless values of the next buckets, or all their values. */
static void promoted_sweep(struct tier *tier, unsigned buckets, bool takes_all) {
    const struct hashtable *table = &tier->promoted.values;
    while (buckets != 0 && table->count != 0) {
        struct hashtable_node *node =
            hashtable_bucket(table, tier->promoted.sweep_bucket %= table->bucket_count);
        while (node != NULL && !takes_all && !promoted_is_needless(tier, promoted_of(node)))
            node = node->next;
        if (node != NULL) {
            promoted_forget(tier, promoted_of(node));
            continue;
        }
        tier->promoted.sweep_bucket++;
        buckets--;
    }
}

static uint64_t promoted_digest(const struct tier *tier, struct bytes record) {
    return tier_record_digest(record, tier->file->identity + tier->promoted.swaps); /* I2 */
}

/* Records a use of a split value. Returns true if it has come straight back (I4). */
static bool promoted_note_split_use(const struct tier *tier, uint64_t location, size_t value_bytes) {
    struct tier_split *split = tier_split_find(tier->file, location);
    uint64_t now =
        atomic_fetch_add_explicit(&tier->file->split_used_bytes, value_bytes, memory_order_relaxed);
    uint64_t others_bytes = now - split->seen_used_bytes;
    split->seen_used_bytes = now + value_bytes;
    return others_bytes <=
           value_bytes + config_memory(tier->shard->engine.config)->maxmemory / MEMORY_STRAIGHT_BACK_DIVISOR;
}

/* Counts the return of a split value for a write (I5). */
static void promoted_note_return(struct tier *tier, struct promoted_value *value, size_t value_bytes) {
    const struct tier_split *split = tier_split_find(tier->file, value->location);
    int64_t now_ms = io_fresh_ns(tier->shard->io) / NS_PER_MS,
            hold_ms = (int64_t)(value_bytes / HOLD_BYTES_PER_MS);
    if (split->left_ms == 0 || now_ms - split->left_ms > HOLD_RETURN_MS + hold_ms ||
        value_bytes < config_memory(tier->shard->engine.config)->maxmemory / MEMORY_HOLD_DIVISOR)
        return;
    value->returns = split->returns + 1;
    if (value->returns < HOLD_RETURNS || tier->cold.keyspace.on_movable != NULL)
        return;
    value->held_until_ms = now_ms + (hold_ms << MIN_OF(value->returns - HOLD_RETURNS, HOLD_DOUBLINGS_MAX));
    link_push_back(&tier->promoted.held, &value->in_held);
}

bool tier_promoted__is_held(const struct tier *tier, uint64_t hash) {
    LINK_FOR_EACH (const struct promoted_value, value, &tier->promoted.held, in_held)
        if (value->node.hash == hash)
            return true;
    return false;
}

size_t tier_promoted__held_bytes(const struct tier *tier, const struct engine *engine,
                                 const struct eviction *limit) {
    size_t bytes = 0;
    LINK_FOR_EACH (const struct promoted_value, value, &tier->promoted.held, in_held) {
        const struct entry *e =
            keyspace_tier_find_movable(engine_find_db(engine, value->db), value->node.hash);
        bytes += e != NULL && limit == value->limit ? entry_bytes(e) : 0;
    }
    return bytes;
}

bool tier_promoted__note_hit(struct tier *tier, const struct entry *stub, const struct tier_record *record,
                             enum cold_use use, size_t value_bytes) {
    struct engine *engine = &tier->shard->engine;
    bool is_write = use == COLD_WRITE || use == COLD_REPLAY;
    uint64_t location = entry_location(stub), hash = keyhash_hash(entry_key(stub), engine->hash_seed);
    bool is_recent = recent_note(tier, is_write ? ~hash : hash);
    bool is_straight_back =
        tier_location_is_split(location) && promoted_note_split_use(tier, location, value_bytes);
    bool is_promoted = tier_spill__may_promote(tier, is_recent);
    engine->counters[COUNTER_flash_hits]++;
    engine->counters[COUNTER_flash_read_hits] += use == COLD_READ || use == COLD_OPEN;
    engine->counters[COUNTER_flash_promotions] += is_promoted;
    if (record == NULL || !(is_promoted || is_write))
        return is_promoted;
    promoted_sweep(tier, SWEEP_BUCKETS, false); /* I3 */
    promoted_forget(tier, promoted_find(tier, record->db, hash));
    struct promoted_value *value = mem_alloc(sizeof *value);
    *value = (struct promoted_value){.node.hash = hash,
                                     .location = location,
                                     .db = record->db,
                                     .limit = memory_limits_of(tier->shard, record->db)};
    if (!tier_location_is_split(location))
        value->digest = promoted_digest(tier, record->whole);
    else if (is_write && is_straight_back)
        promoted_note_return(tier, value, value_bytes);
    value->is_staying =
        (is_write && is_recent) || (entry_type(stub) != VALUE_STRING && value_bytes > TIER_STEP_BYTES);
    if (value->is_staying && is_recent && is_straight_back) /* I4 */
        promoted_set_staying(tier, value, value_bytes);
    tier__pin(tier, location); /* I1 */
    hashtable_add(&tier->promoted.values, &value->node);
    return is_promoted;
}

uint64_t tier_promoted__take_record(struct tier *tier, const struct evict_victim *victim,
                                    struct bytes record) {
    struct promoted_value *value = promoted_find(tier, victim->db, victim->hash);
    uint64_t location = 0;
    if (value != NULL && value->location != 0 && tier->engines.count == 1 &&
        value->digest == promoted_digest(tier, record)) {
        location = value->location;
        value->location = 0;
    }
    promoted_forget(tier, value);
    return location;
}

uint64_t tier_promoted__take_split(struct tier *tier, const struct evict_victim *victim) {
    struct promoted_value *value = promoted_find(tier, victim->db, victim->hash);
    uint64_t location = 0;
    if (value != NULL && tier_location_is_split(value->location)) {
        location = value->location;
        value->location = 0;
    }
    return location;
}

unsigned tier_promoted__forget(struct tier *tier, const struct evict_victim *victim) {
    struct promoted_value *value = promoted_find(tier, victim->db, victim->hash);
    unsigned returns = value != NULL ? value->returns : 0;
    promoted_forget(tier, value);
    return returns;
}

enum tier_past tier_promoted__past(struct tier *tier, int db, const struct entry *e) {
    if (tier->promoted.values.count == 0)
        return TIER_PAST_NONE;
    struct promoted_value *value =
        promoted_find(tier, db, keyhash_hash(entry_key(e), tier->shard->engine.hash_seed));
    if (value == NULL || !value->is_staying)
        return value == NULL ? TIER_PAST_NONE : TIER_PAST_PROMOTED;
    if (value->staying_bytes != 0)
        promoted_set_staying(tier, value, entry_bytes(e));
    return TIER_PAST_STAYING;
}

void tier_promoted__release(struct tier *tier, int db, uint64_t hash, uint64_t location) {
    struct promoted_value *value = promoted_find(tier, db, hash);
    if (value != NULL &&
        (value->location == location || tier_split_find_piece(tier->file, value->location, location) != NULL))
        promoted_release(tier, value);
}

/* A collection may have missed a record. So all are given up while collections cannot free a region. */
void tier_promoted__tick(struct tier *tier) {
    LINK_FOR_EACH_SAFE (struct promoted_value, value, &tier->promoted.held, in_held)
        if (tier->shard->host.now_ms >= value->held_until_ms)
            link_remove(&value->in_held); /* I5 */
    const struct engine *engine = &tier->shard->engine;
    bool lacks_regions = atomic_load(&tier->file->ceiling_bytes) < tier->file->capacity_bytes;
    if (lacks_regions ||
        tier->promoted.values.count > DATABASES_TOTAL(engine, classes[KEYSPACE_MOVABLE].count) +
                                          DATABASES_TOTAL(engine, classes[KEYSPACE_COMPRESSIBLE].count))
        promoted_sweep(tier, SWEEP_BUCKETS_PER_TICK, lacks_regions);
    else if (tier->promoted.staying_bytes != 0)
        promoted_sweep(tier, SWEEP_BUCKETS_FOR_STAYING, false);
}

void tier_promoted__clear(struct tier *tier) {
    hashtable_remove_if(&tier->promoted.values, promoted_free, tier);
    hashtable_deinit(&tier->promoted.values);
    recent_uses_deinit(&tier->promoted.recent);
}

size_t tier_promoted__bytes(const struct tier *tier) {
    return recent_uses_bytes(&tier->promoted.recent) + hashtable_bytes(&tier->promoted.values) +
           tier->promoted.values.count * sizeof(struct promoted_value);
}
