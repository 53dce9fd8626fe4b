/* tier_fetch.c: a table of the values that are being fetched or used, by location.
 *
 * A fetch puts records into the table, and the engine takes values out. A record is decoded only when a command needs
 * it. If the table lacks it, the thread reads it at once.
 *
 *   I1  The location of a value in the table is pinned, so it cannot come to mean another record.
 *   I2  Beyond FETCH_FREE_BYTES, the records of a fetch and the decoded values of a shard count in large_read_bytes.
 *       Fetching stops at half the limit of that sum. Commands fail at the limit, or at half of it if they would have
 *       to block for the rest.
 *   I3  Such *oversized* fetches of a shard read one after the other, so a pipeline of them needs the memory of one.
 *       The first waits only for the device and for spills, and never for a lock, so this cannot deadlock. */
#include "shards/storage/flash/tier_fetch.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/config/sections/memory.h"
#include "core/exec/lent.h"
#include "shards/request/inflight/key_claim.h"
#include "shards/request/inflight/multi_batch.h"
#include "shards/storage/flash/tier_ahead.h"
#include "shards/storage/flash/tier_counters.h"
#include "shards/storage/flash/tier_health.h"
#include "shards/storage/flash/tier_promoted.h"
#include "shards/storage/flash/tier_read.h"
#include "shards/storage/flash/tier_spill.h"

enum {
    FETCH_FREE_BYTES = 1 << 20,
    FETCH_OVERHEAD_BYTES = 1024, /* of a record in memory: its structs, and the rest of its sectors */
    FETCH_LIMIT_DIVISOR = 4,     /* the limit of I2 is this fraction of maxmemory */
    FETCH_LIMIT_BYTES_MIN = 16 << 20,
    FETCH_SMALL_COUNT = 16, /* a fetch with more reads uses a queue for large requests */
};

struct fetched_value {
    struct hashtable_node node;
    uint64_t location;      /* that of the stub, which a collection may change */
    struct tier_read *read; /* NULL: the thread has read the record itself, and has freed it */
    struct entry *copy;     /* may be NULL */
    struct link in_fetch;   /* linked if `read` is set */
    struct link in_decoded;
    size_t decoded_bytes; /* the size of the copy, even if it has been taken */
    bool is_large;        /* decoded_bytes count in large_read_bytes (I2) */
};

struct tier_fetch {
    struct link values;
    struct link in_queue; /* in fetch.postponed or fetch.held */
    struct link in_oversized;
    struct key_claim *claim;
    bool is_partial;     /* a limit has ended the search for its cold values */
    unsigned pending;    /* reads that have not ended */
    unsigned admissions; /* by tier_spill__admit_write, still needed: one per value, up to a limit */
    size_t bytes, large_bytes;
    void (*on_done)(struct shard *shard, struct key_claim *claim);
};

void tier_fetch__init(struct tier *tier) {
    hashtable_init(&tier->fetch.values);
    link_init_head(&tier->fetch.decoded);
    link_init_head(&tier->fetch.postponed);
    link_init_head(&tier->fetch.held);
    link_init_head(&tier->fetch.oversized);
}

void tier_fetch__deinit(struct tier *tier) {
    tier_fetch__drop_copies(tier);
    hashtable_deinit(&tier->fetch.values);
}

/* ---- the table ---- */

static struct fetched_value *value_find(const struct tier *tier, uint64_t location) {
    struct hashtable_node *node = hashtable_find(&tier->fetch.values, tier_location_hash(location));
    return node != NULL ? CONTAINER_OF(node, struct fetched_value, node) : NULL;
}

static void value_insert(struct tier *tier, struct fetched_value *value, uint64_t location) {
    value->location = location;
    value->node.hash = tier_location_hash(location);
    hashtable_add(&tier->fetch.values, &value->node);
    tier__pin(tier, location); /* I1 */
}

static void value_remove(struct tier *tier, struct fetched_value *value) {
    hashtable_remove(&tier->fetch.values, &value->node);
    tier__unpin(tier, value->location);
}

static struct fetched_value *value_get(struct tier *tier, uint64_t location) {
    struct fetched_value *value = value_find(tier, location);
    if (value == NULL)
        value_insert(tier, value = mem_zalloc_uncounted(sizeof *value), location);
    return value;
}

static void fetch_add_large(const struct tier *tier, int64_t bytes) {
    atomic_fetch_add_explicit(&tier->file->large_read_bytes, bytes, memory_order_relaxed);
}

static void value_drop_copy(struct tier *tier, struct fetched_value *value) {
    if (!link_is_linked(&value->in_decoded))
        return;
    link_remove(&value->in_decoded);
    tier->fetch.decoded_bytes -= value->decoded_bytes;
    if (value->is_large)
        fetch_add_large(tier, -(int64_t)value->decoded_bytes);
    entry_free(value->copy);
    value->copy = NULL;
}

/* Frees the copy, and also the value unless a fetch has it. */
static void value_release(struct tier *tier, struct fetched_value *value) {
    value_drop_copy(tier, value);
    if (value->read != NULL)
        return;
    value_remove(tier, value);
    mem_free(value);
}

void tier_fetch__drop_copies(struct tier *tier) {
    LINK_FOR_EACH_SAFE (struct fetched_value, value, &tier->fetch.decoded, in_decoded)
        value_release(tier, value);
}

void tier_fetch__note_move(struct tier *tier, uint64_t from, uint64_t to) {
    struct fetched_value *value = value_find(tier, from);
    if (value == NULL)
        return;
    value_remove(tier, value);
    value_insert(tier, value, to);
}

/* True if large_read_bytes has reached this fraction of its limit (I2). */
static bool fetch_is_at_limit(const struct tier *tier, unsigned divisor) {
    uint64_t maxmemory = config_memory(tier->shard->engine.config)->maxmemory;
    return maxmemory != 0 &&
           (uint64_t)atomic_load_explicit(&tier->file->large_read_bytes, memory_order_relaxed) >=
               MAX_OF(maxmemory / FETCH_LIMIT_DIVISOR, FETCH_LIMIT_BYTES_MIN) / divisor;
}

/* ---- the cold keys of a request ---- */

/* Returns true to end the search. */
typedef bool fetch_visitor(struct tier *tier, uint64_t location, void *ctx);

static bool fetch_wants(const struct engine *engine, const struct request *r, const struct entry *e) {
    return e != NULL && entry_is_stub(e) &&
           (!entry_is_expired(e, engine->now_ms) || (r->flags & REQUEST_FROM_PRIMARY));
}

/* The location of a key's value if that is cold and on this shard; else 0. */
static uint64_t fetch_locate(const struct engine *engine, const struct request *r, int db,
                             struct bytes name) {
    const struct keyspace *ks = engine_find_db(engine, db);
    const struct entry *e =
        ks != NULL ? keyspace_find(ks, name, keyhash_hash(name, engine->hash_seed)) : NULL;
    return fetch_wants(engine, r, e) ? entry_location(e) : 0;
}

/* Visits the cold values that the request needs. Returns true if the visitor has ended the search. */
ATTR_NOINLINE static bool fetch_search(struct shard *shard, const struct request *r, fetch_visitor *visit,
                                       void *ctx) {
    bool is_ended = false;
    uint64_t location;
    for (unsigned i = 0; r->multi != NULL && i < r->multi->keys.count && !is_ended; i++) {
        const struct key_ref *key = &r->multi->keys.items[i];
        if (key->needs_value && key->owner == shard->index &&
            (location = fetch_locate(&shard->engine, r, key->db, key->name)) != 0)
            is_ended = visit(shard->tier, location, ctx);
    }
    if (r->multi != NULL || r->command->keyspec_count == 0 ||
        !cold_needs_values(r->command, r->argc, r->argv))
        return is_ended;
    struct command_keys keys;
    command_keys_init(&keys);
    if (command_keys_find(r->command, r->argc, r->argv, &keys))
        for (int i = 0; i < keys.count && !is_ended; i++)
            if ((location = fetch_locate(&shard->engine, r, r->db, r->argv[keys.index[i]])) != 0)
                is_ended = visit(shard->tier, location, ctx);
    command_keys_deinit(&keys);
    return is_ended;
}

static bool fetch_stop_at_first(ATTR_UNUSED struct tier *tier, ATTR_UNUSED uint64_t location,
                                ATTR_UNUSED void *ctx) {
    return true;
}

ATTR_LINK_INLINE bool tier_fetch_is_needed(struct shard *shard, const struct request *r) {
    if (UNLIKELY(shard->tier->spill.changed.count != 0))
        tier_spill__changed(shard->tier);
    if (command_has(r->command, TRAIT_IGNORES_VALUES)
            ? !cold_needs_values(r->command, r->argc, r->argv)
            : LIKELY(cold_is_in_ram(&shard->engine, r->command, r->argv, r->db, r->hash)))
        return false;
    return shard->engine.totals.stubs != 0 && fetch_search(shard, r, fetch_stop_at_first, NULL);
}

bool tier_fetch_would_block(const struct shard *shard, const struct request *r, int db, struct bytes name) {
    uint64_t location = shard->engine.totals.stubs != 0 ? fetch_locate(&shard->engine, r, db, name) : 0;
    const struct fetched_value *value = location != 0 ? value_find(shard->tier, location) : NULL;
    return location != 0 &&
           (value == NULL || (value->copy == NULL && (value->read == NULL || !value->read->is_done)));
}

/* ---- fetching ---- */

/* True if an older oversized fetch must end first (I3). */
static bool fetch_is_behind(const struct tier *tier, const struct tier_fetch *fetch) {
    return link_is_linked(&fetch->in_oversized) && tier->fetch.oversized.next != &fetch->in_oversized;
}

static bool fetch_add(struct tier *tier, uint64_t location, void *ctx) {
    struct tier_fetch *fetch = ctx;
    bool is_large = fetch->bytes > FETCH_FREE_BYTES;
    if (is_large && !link_is_linked(&fetch->in_oversized))
        link_push_back(&tier->fetch.oversized, &fetch->in_oversized);
    if (is_large && (fetch_is_behind(tier, fetch) || fetch_is_at_limit(tier, 2))) /* I2 */
        return true;
    struct fetched_value *value = value_get(tier, location);
    if (value->read != NULL)
        return false; /* the request names the key twice, or an earlier search has found it */
    size_t bytes = tier_location_bytes(location) + FETCH_OVERHEAD_BYTES;
    fetch->bytes += bytes;
    if (is_large) {
        fetch->large_bytes += bytes;
        fetch_add_large(tier, (int64_t)bytes);
    }
    link_push_back(&fetch->values, &value->in_fetch);
    value->read = tier_read__new(tier, location);
    fetch->pending++;
    fetch->admissions += fetch->admissions < FETCH_SMALL_COUNT;
    return false;
}

/* Like fetch_search with fetch_add, for keys that are about to be lent. */
static bool fetch_add_lent(struct tier *tier, struct tier_fetch *fetch) {
    const struct key_claim *claim = fetch->claim;
    for (const struct lent_key *key = claim->lent; key < claim->lent + claim->lent_count; key++) {
        uint64_t location =
            key->needs_value ? fetch_locate(&tier->shard->engine, claim->request, key->db, key->key) : 0;
        if (location != 0 && fetch_add(tier, location, fetch))
            return true;
    }
    return false;
}

/* True if the request may promote its values or lend copies of them. */
static bool fetch_keeps_values(const struct request *r) {
    return request_may_write(r) || r->command->scope == SCOPE_LEND || r->multi != NULL;
}

static void fetch_on_read(struct tier *tier, void *ctx);

/* Starts to read the values that the fetch lacks, as far as the limits allow. None of its reads may be running. */
static void fetch_advance(struct tier *tier, struct tier_fetch *fetch) {
    static const enum tier_queue queues[2][2] = {{TIER_QUEUE_SMALL, TIER_QUEUE_LARGE},
                                                 {TIER_QUEUE_SMALL_WRITES, TIER_QUEUE_LARGE_WRITES}};
    fetch->is_partial = fetch->claim->lent != NULL
                            ? fetch_add_lent(tier, fetch)
                            : fetch_search(tier->shard, fetch->claim->request, fetch_add, fetch);
    if (fetch_is_behind(tier, fetch))
        return;
    enum tier_queue queue =
        queues[fetch_keeps_values(fetch->claim->request)][fetch->pending > FETCH_SMALL_COUNT];
    LINK_FOR_EACH (struct fetched_value, value, &fetch->values, in_fetch)
        if (!value->read->is_done)
            tier_read__start(value->read, queue, fetch_on_read, fetch);
}

/* The next oversized fetch begins afterwards, when this one has usually freed its memory (I3). */
static void fetch_complete(struct tier *tier, struct tier_fetch *fetch) {
    struct tier_fetch *next = NULL;
    if (link_is_linked(&fetch->in_oversized)) {
        next = LINK_NEXT(struct tier_fetch, fetch, &tier->fetch.oversized, in_oversized);
        link_remove(&fetch->in_oversized);
    }
    fetch->on_done(tier->shard, fetch->claim);
    key_locks_run_ready(tier->shard, &tier->shard->locks);
    if (next != NULL)
        fetch_advance(tier, next);
}

static void fetch_on_read(struct tier *tier, void *ctx) {
    struct tier_fetch *fetch = ctx;
    if (--fetch->pending == 0 && fetch->is_partial)
        fetch_advance(tier, fetch); /* another shard may have freed memory */
    if (fetch->pending != 0)
        return;
    if (fetch_keeps_values(fetch->claim->request))
        link_push_back(&tier->fetch.held, &fetch->in_queue);
    else
        fetch_complete(tier, fetch);
}

struct tier_fetch *tier_fetch_begin(struct shard *shard, struct key_claim *claim,
                                    void (*on_done)(struct shard *shard, struct key_claim *claim)) {
    struct tier_fetch *fetch = mem_alloc_uncounted(sizeof *fetch);
    *fetch = (struct tier_fetch){.claim = claim, .on_done = on_done};
    link_init_head(&fetch->values);
    fetch_advance(shard->tier, fetch);
    if (fetch->pending != 0)
        return fetch;
    uint64_t begun = shard->tier->fetch.slice_ticks;
    if (begun != 0 && turn_is_slice_over(shard, begun, shard->ticks)) {
        link_push_back(&shard->tier->fetch.postponed, &fetch->in_queue);
        return fetch;
    }
    mem_free(fetch);
    return NULL;
}

bool tier_fetch__release(struct tier *tier) {
    if (link_is_empty(&tier->fetch.held) || !tier_spill__admit_write(tier))
        return false;
    struct tier_fetch *fetch = LINK_FIRST(struct tier_fetch, &tier->fetch.held, in_queue);
    if (--fetch->admissions == 0) {
        link_remove(&fetch->in_queue);
        fetch_complete(tier, fetch);
    }
    return true;
}

bool tier_fetch__resume(struct tier *tier) {
    struct tier_fetch *fetch = LINK_POP(struct tier_fetch, &tier->fetch.postponed, in_queue);
    if (fetch == NULL)
        return false;
    fetch_complete(tier, fetch);
    return true;
}

void tier_fetch_end(struct shard *shard, struct tier_fetch *fetch) {
    must(fetch->pending == 0);
    LINK_POP_EACH (struct fetched_value, value, &fetch->values, in_fetch) {
        tier_read__free(value->read);
        value->read = NULL;
        value_release(shard->tier, value);
    }
    if (fetch->large_bytes != 0)
        fetch_add_large(shard->tier, -(int64_t)fetch->large_bytes);
    mem_free(fetch);
}

/* ---- cold_tier_ops ---- */

static struct tier *tier_of(struct cold_tier *cold) {
    return CONTAINER_OF(cold, struct tier, cold);
}

/* A read of the value that is done, by its fetch or by a task; else NULL. */
static const struct tier_read *value_find_read(const struct tier *tier, const struct fetched_value *value) {
    return value->read != NULL && value->read->is_done ? value->read
                                                       : tier_ahead__find(tier, value->location);
}

/* Sets value->copy, or returns the error. */
static const struct reply_err *value_decode(struct tier *tier, struct fetched_value *value,
                                            const struct entry *stub) {
    const struct tier_read *read = value_find_read(tier, value);
    struct tier_read *own = NULL;
    if (read == NULL) {
        tier_read__now(own = tier_read__new(tier, value->location));
        read = own;
    }
    enum err result = tier_read__decode(read, stub, &value->copy);
    if (result == ERR_IO)
        tier_health__note_unreadable(tier, stub, read->result);
    tier_read__free(own);
    if (result != ERR_OK)
        return result == ERR_STALLED ? REPLY_ERR_FLASH_STALLED
               : result == ERR_NOMEM ? REPLY_ERR_OOM
                                     : REPLY_ERR_FLASH_UNREADABLE;
    value->is_large = tier->fetch.decoded_bytes > FETCH_FREE_BYTES;
    value->decoded_bytes = entry_bytes(value->copy) + sizeof *value;
    tier->fetch.decoded_bytes += value->decoded_bytes;
    if (value->is_large)
        fetch_add_large(tier, (int64_t)value->decoded_bytes);
    link_push_back(&tier->fetch.decoded, &value->in_decoded);
    return NULL;
}

static const struct reply_err *ops_read(struct cold_tier *cold, const struct entry *stub, bool is_limited,
                                        struct entry **copy_out) {
    struct tier *tier = tier_of(cold);
    struct fetched_value *value = value_get(tier, entry_location(stub));
    *copy_out = NULL;
    if (value->copy == NULL) {
        value_drop_copy(tier, value);
        bool is_refused = is_limited && tier->fetch.decoded_bytes > FETCH_FREE_BYTES &&
                          fetch_is_at_limit(tier, value->read != NULL ? 1 : 2);
        const struct reply_err *error =
            is_refused ? REPLY_ERR_FLASH_TOO_MUCH : value_decode(tier, value, stub);
        if (error != NULL) {
            value_release(tier, value);
            return error;
        }
    }
    *copy_out = value->copy = entry_set_expire(value->copy, entry_expire_ms(stub));
    entry_copy_eviction_state(value->copy, stub);
    return NULL;
}

static struct entry *ops_take(struct cold_tier *cold, const struct entry *stub) {
    struct fetched_value *value = value_find(tier_of(cold), entry_location(stub));
    must(value != NULL && value->copy != NULL);
    struct entry *copy = value->copy;
    value->copy = NULL;
    return copy;
}

/* A few copies stay, because the next command of a script may well use the same key. */
static void ops_trim(struct cold_tier *cold) {
    if (tier_of(cold)->fetch.decoded_bytes > FETCH_FREE_BYTES)
        tier_fetch__drop_copies(tier_of(cold));
}

static bool ops_note_hit(struct cold_tier *cold, const struct entry *stub, enum cold_use use) {
    const struct fetched_value *value = value_find(tier_of(cold), entry_location(stub));
    const struct tier_read *read = value_find_read(tier_of(cold), value);
    bool has_record = read != NULL && read->result == ERR_OK;
    return tier_promoted__note_hit(tier_of(cold), stub, has_record ? &read->record : NULL, use,
                                   entry_bytes(value->copy));
}

static void ops_pin(struct cold_tier *cold, uint64_t location, bool is_pinned) {
    (is_pinned ? tier__pin : tier__unpin)(tier_of(cold), location);
}

static void ops_on_swap(struct cold_tier *cold, int a, int b) {
    tier_of(cold)->promoted.swaps++;
    tier_file_note_swap(tier_of(cold)->file, a, b);
}

static bool ops_admit_loss(struct cold_tier *cold) {
    return tier_health__admit_loss(tier_of(cold));
}

const struct cold_tier_ops tier_fetch__ops = {ops_read, ops_take,    ops_trim,      ops_note_hit,
                                              ops_pin,  ops_on_swap, ops_admit_loss};
