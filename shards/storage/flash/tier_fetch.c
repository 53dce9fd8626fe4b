/* tier_fetch.c: a table of the values that are being fetched or used, by location.
 *
 * A fetch puts records into the table, and the engine takes values out. A record is decoded only when a command needs
 * it. If the table lacks it, the thread reads it at once.
 *
 *   I1  The location of a value in the table is pinned, so it cannot come to mean another record.
 *   I2  A fetch has records only while its charge is granted (cold_budget.h). So one that waits pins no region.
 *   I3  A decoded value is exempt from maxmemory. One that a write promotes stays so until its request has ended and
 *       others have made room (spill_admit_promoted). So no transaction or script fails for it.
 *   I4  In a transaction or script, a promoted value is exempt twice, because a small write can double its allocation.
 *       That takes the part of the charge that its record had.
 *
 * A busy global transaction lets the shards run in the middle of a command. The copies that it may have read are
 * neither freed nor promoted meanwhile. Where the fetch of a lent key stops at its limit, the owner lends the stub, and
 * the coordinator reads it.
 *
 * A write that waits for the disk keeps its place in the logs. With an AOF or a replica, it therefore delays the
 * replies to its shard's later writes. */
#include "shards/storage/flash/tier_fetch.h"

#include "core/base/mem.h"
#include "core/exec/databases.h"
#include "shards/request/inflight/fanout.h"
#include "shards/request/inflight/key_claim.h"
#include "shards/request/inflight/request_keys.h"
#include "shards/request/waiting/cold_budget.h"
#include "shards/storage/flash/tier_ahead.h"
#include "shards/storage/flash/tier_counters.h"
#include "shards/storage/flash/tier_health.h"
#include "shards/storage/flash/tier_promoted.h"
#include "shards/storage/flash/tier_read.h"
#include "shards/storage/flash/tier_spill.h"
#include "shards/storage/flash/tier_split.h"
#include "shards/storage/flash/tier_write.h"

enum {
    FETCH_KEPT_BYTES = 1 << 20,      /* of decoded values, between two commands */
    FETCH_OVERHEAD_BYTES = 1024,     /* of a record in memory: its structs, and the rest of its sectors */
    FETCH_COLLECTION_FACTOR = 3,     /* a decoded collection takes about this many times its plain record */
    FETCH_SURPRISE_BYTES = 16 << 10, /* see fetch_on_read */
    FETCH_SMALL_COUNT = 16,          /* a fetch with more reads uses a queue for large requests */
};

struct fetched_value {
    struct hashtable_node node;
    uint64_t location;        /* that of the stub, which a collection may change */
    struct tier_read *read;   /* NULL: the thread has read the record itself, and has freed it */
    struct entry *copy;       /* may be NULL */
    struct tier_fetch *fetch; /* set with `read` */
    struct link in_fetch;     /* linked with `read` */
    struct link in_decoded;
    size_t decoded_bytes;           /* the size of the copy */
    struct mem_exemption exemption; /* of the copy (I3) */
    int db;                         /* with a copy: that of the record */
    bool is_collection;
    bool has_hit;         /* see COLD_OPEN */
    bool may_be_borrowed; /* it was read while no command was interrupted, so possibly by one */
};

struct tier_fetch {
    struct link values;
    struct link in_postponed;
    struct tier *tier;
    struct key_claim *claim;
    size_t expanded_bytes; /* of the claim's compressed values, which the charge includes */
    struct cold_charge charge;
    struct mem_exemption exemption; /* of the values that have been taken (I3) */
    bool is_partial;                /* the budget has left out some values; counted in fetch.partial_count */
    bool has_promoted;              /* for a write */
    unsigned pending;               /* reads that have not ended */
    size_t bytes, bytes_max;        /* of the search that is running, as guessed before the reads */
    size_t group_bytes;             /* see fetch_tell_group */
    double expansion;               /* the true size of the values divided by the guess; 0: not known */
    void (*on_done)(struct shard *shard, struct key_claim *claim);
};

void tier_fetch__init(struct tier *tier) {
    hashtable_init(&tier->fetch.values);
    link_init_head(&tier->fetch.decoded);
    link_init_head(&tier->fetch.postponed);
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

static void value_drop_copy(struct tier *tier, struct fetched_value *value) {
    if (!link_is_linked(&value->in_decoded))
        return;
    link_remove(&value->in_decoded);
    tier->fetch.decoded_bytes -= value->decoded_bytes;
    entry_free(value->copy);
    mem_exemption_end(&value->exemption);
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

/* Frees the record of a value that a fetch has. */
static void value_drop_record(struct fetched_value *value) {
    link_remove(&value->in_fetch);
    tier_read__free(value->read);
    value->read = NULL;
    value->fetch = NULL;
}

/* True if an interrupted command may point into the copy. */
static bool value_is_in_use(const struct tier *tier, const struct fetched_value *value) {
    return value->may_be_borrowed && busy_interrupts_command(tier->shard);
}

void tier_fetch__drop_copies(struct tier *tier) {
    LINK_FOR_EACH_SAFE (struct fetched_value, value, &tier->fetch.decoded, in_decoded)
        if (!value_is_in_use(tier, value))
            value_release(tier, value);
    tier->fetch.command_bytes = 0;
}

void tier_fetch__note_move(struct tier *tier, uint64_t from, uint64_t to) {
    struct fetched_value *value = value_find(tier, from);
    if (value == NULL)
        return;
    value_remove(tier, value);
    value_insert(tier, value, to);
}

/* ---- the cold keys of a request ---- */

static bool fetch_stop_at_first(const struct entry *e, [[maybe_unused]] void *ctx) {
    return entry_is_on_flash(e);
}

ATTR_LINK_INLINE bool tier_fetch_is_needed(struct shard *shard, const struct request *r) {
    if (UNLIKELY(shard->tier->spill.changed.count != 0))
        tier_spill__changed(shard->tier);
    if (command_has(r->command, TRAIT_IGNORES_VALUES)
            ? !cold_needs_values(r->command, r->argc, r->argv)
            : LIKELY(cold_is_in_ram(&shard->engine, r->command, r->argv, r->db, r->hash)))
        return false;
    return DATABASES_TOTAL(&shard->engine, stubs) != 0 &&
           key_claim_search_request(shard, r, fetch_stop_at_first, NULL);
}

bool tier_fetch_refuses_writes(struct shard *shard, const struct request *r) {
    return tier_spill__is_overrun(shard->tier) &&
           ((shard_stops_all(shard) && request_has_undeclared_keys(shard_runner(shard), r)) ||
            key_claim_search_request(shard, r, fetch_stop_at_first, NULL));
}

static bool fetch_has_value(const struct tier *tier, const struct entry *stub) {
    const struct fetched_value *value = value_find(tier, entry_location(stub));
    return value != NULL && (value->copy != NULL || (value->read != NULL && value->read->is_done));
}

bool tier_fetch_would_block(const struct shard *shard, const struct request *r, int db, struct bytes name) {
    const struct entry *stub =
        DATABASES_TOTAL(&shard->engine, stubs) != 0 ? key_claim_find_entry(shard, r, db, name) : NULL;
    return stub != NULL && entry_is_on_flash(stub) && !fetch_has_value(shard->tier, stub);
}

static bool fetch_is_on_device(const struct tier *tier, uint64_t location) {
    if (!tier_location_is_split(location))
        return tier_write__find(tier, location) == NULL;
    const struct tier_split *split = tier_split_find(tier->file, location);
    for (uint32_t i = 0; i < split->head.piece_count; i++)
        if (tier_write__find(tier, split->pieces[i].location) != NULL)
            return false;
    return true;
}

bool tier_fetch_is_left_out(const struct shard *shard, const struct entry *stub) {
    const struct fetched_value *value = value_find(shard->tier, entry_location(stub));
    return (value == NULL || value->read == NULL) && fetch_is_on_device(shard->tier, entry_location(stub));
}

/* ---- fetching ---- */

/* The memory of a read and its decoded value. `record` is NULL before the read, which hides whether it is
 * compressed. */
static size_t fetch_value_bytes(const struct tier *tier, uint64_t location, const struct tier_record *record,
                                bool is_collection) {
    bool is_split = tier_location_is_split(location);
    size_t read_bytes =
        is_split ? tier_split_find(tier->file, location)->head.plain_bytes : tier_location_bytes(location);
    size_t plain_bytes = record != NULL ? MAX_OF(record->plain_bytes, read_bytes) : read_bytes;
    return FETCH_OVERHEAD_BYTES + read_bytes + plain_bytes * (is_collection ? FETCH_COLLECTION_FACTOR : 1);
}

size_t tier_fetch__read_bytes(const struct tier *tier, const struct entry *stub) {
    uint64_t location = entry_location(stub);
    return tier_location_is_split(location)
               ? fetch_value_bytes(tier, location, NULL, entry_type(stub) != VALUE_STRING)
               : FETCH_OVERHEAD_BYTES + tier_location_bytes(location);
}

static bool fetch_count(const struct entry *stub, void *ctx) {
    struct tier_fetch *fetch = ctx;
    if (!entry_is_on_flash(stub))
        return false;
    fetch->bytes +=
        fetch_value_bytes(fetch->tier, entry_location(stub), NULL, entry_type(stub) != VALUE_STRING);
    return fetch->bytes >= fetch->bytes_max;
}

static bool fetch_add(const struct entry *stub, void *ctx) {
    struct tier_fetch *fetch = ctx;
    struct tier *tier = fetch->tier;
    if (!entry_is_on_flash(stub))
        return false;
    struct fetched_value *value = value_get(tier, entry_location(stub));
    if (value->read == NULL) { /* otherwise the request names the key twice, or has asked a second time */
        link_push_back(&fetch->values, &value->in_fetch);
        value->read = tier_read__new(tier, value->location);
        value->fetch = fetch;
        value->is_collection = entry_type(stub) != VALUE_STRING;
        fetch->pending++;
    }
    return fetch_count(stub, fetch);
}

/* Visits the cold values of a claim, until they take `bytes_max`. Returns what they take. */
static size_t fetch_visit(struct shard *shard, struct tier_fetch *fetch, key_claim_visitor *visit,
                          size_t bytes_max) {
    fetch->bytes = 0;
    fetch->bytes_max = bytes_max;
    if (fetch->claim->lent == NULL || bytes_max != 0)
        key_claim_search(shard, fetch->claim, visit, fetch);
    return fetch->bytes;
}

static bool fetch_has_commands(const struct request *r) {
    return r->multi != NULL || r->command->group == GROUP_SCRIPTING;
}

/* How much of its values a fetch reads, in bytes as guessed before the reads. A single command on the shard's own keys
 * needs them all at once. Values that are lent or may be promoted count by their decoded size, because they stay in
 * RAM until the request ends. The claims of a group share the amount. */
static size_t fetch_bytes_max(const struct shard *shard, const struct tier_fetch *fetch) {
    const struct key_claim *claim = fetch->claim;
    if (claim->lent == NULL && !fetch_has_commands(claim->request))
        return 2 * cold_budget_command_bytes_max(shard);
    size_t bytes = cold_budget_ahead_bytes(shard, &fetch->charge);
    if (claim->group != NULL)
        bytes -= MIN_OF(atomic_load(&claim->group->fetched_bytes) - fetch->group_bytes, bytes);
    return fetch->charge.keeps_values ? (size_t)((double)bytes / MAX_OF(fetch->expansion, 1)) : bytes;
}

/* Sets the fetch's part of claim_group.fetched_bytes. */
static void fetch_tell_group(struct tier_fetch *fetch, size_t bytes) {
    if (fetch->claim->group != NULL && bytes != fetch->group_bytes)
        atomic_fetch_add(&fetch->claim->group->fetched_bytes, bytes - fetch->group_bytes);
    fetch->group_bytes = bytes;
}

static void fetch_on_read(struct tier *tier, void *ctx);

/* cold_charge.on_granted. The values are looked up again, because a collection may have moved them. */
static void fetch_on_granted(struct shard *shard, struct cold_charge *charge) {
    struct tier_fetch *fetch = CONTAINER_OF(charge, struct tier_fetch, charge);
    size_t bytes_max = fetch_bytes_max(shard, fetch);
    fetch->is_partial = fetch_visit(shard, fetch, fetch_add, bytes_max) >= bytes_max;
    fetch_tell_group(fetch, (size_t)((double)fetch->bytes * MAX_OF(fetch->expansion, 1)));
    enum tier_queue queue = fetch->pending > FETCH_SMALL_COUNT ? TIER_QUEUE_LARGE : TIER_QUEUE_SMALL;
    LINK_FOR_EACH (struct fetched_value, value, &fetch->values, in_fetch)
        if (!value->read->is_done)
            tier_read__start(value->read, queue, fetch_on_read, fetch);
    if (fetch->pending == 0)
        link_push_back(&shard->tier->fetch.postponed, &fetch->in_postponed);
}

static void fetch_drop_records(struct tier *tier, struct tier_fetch *fetch) {
    LINK_FOR_EACH_SAFE (struct fetched_value, value, &fetch->values, in_fetch) {
        value_drop_record(value);
        value_release(tier, value);
    }
}

static void fetch_ask(struct tier *tier, struct tier_fetch *fetch, size_t bytes) {
    fetch->charge.bytes = bytes + fetch->expanded_bytes;
    enum cold_answer answer = cold_budget_ask(tier->shard, &fetch->charge);
    if (answer == COLD_GRANTED)
        return;
    tier->shard->engine.counters[COUNTER_flash_budget_waits]++;
    fetch_drop_records(tier, fetch); /* I2 */
    if (answer == COLD_WAITING)
        return;
    atomic_store(&fetch->claim->group->is_refused, true);
    fetch->charge.bytes = 0;
    fetch->is_partial = true;
    link_push_back(&tier->fetch.postponed, &fetch->in_postponed);
}

/* The memory of the records that have been read, and of their values. */
static size_t fetch_measure(const struct tier *tier, const struct tier_fetch *fetch) {
    size_t bytes = 0;
    LINK_FOR_EACH (const struct fetched_value, value, &fetch->values, in_fetch)
        bytes += fetch_value_bytes(tier, value->location,
                                   value->read->result == ERR_OK ? &value->read->record : NULL,
                                   value->is_collection);
    return bytes;
}

static void fetch_complete(struct tier *tier, struct tier_fetch *fetch) {
    if (fetch->charge.bytes != 0)
        cold_budget_note_ready(tier->shard, &fetch->charge,
                               MAX_OF(fetch_measure(tier, fetch) + fetch->expanded_bytes, 1));
    tier->fetch.partial_count += fetch->is_partial;
    fetch->on_done(tier->shard, fetch->claim);
    key_locks_run_ready(tier->shard, &tier->shard->locks);
}

/* If compression has hidden most of the size of the values, the fetch asks again for all of it. */
static void fetch_on_read(struct tier *tier, void *ctx) {
    struct tier_fetch *fetch = ctx;
    if (--fetch->pending != 0)
        return;
    size_t bytes = fetch_measure(tier, fetch);
    if (fetch->expansion != 0 || bytes < 2 * fetch->charge.bytes + FETCH_SURPRISE_BYTES) {
        fetch_complete(tier, fetch);
        return;
    }
    fetch->expansion = (double)bytes / (double)fetch->bytes;
    cold_budget_release(tier->shard, &fetch->charge, false);
    if (fetch->bytes > fetch_bytes_max(tier->shard, fetch))
        fetch_drop_records(tier, fetch);
    fetch_ask(tier, fetch, bytes);
}

struct tier_fetch *tier_fetch_begin(struct shard *shard, struct key_claim *claim, size_t expanded_bytes,
                                    void (*on_done)(struct shard *shard, struct key_claim *claim)) {
    struct tier_fetch probe = {
        .tier = shard->tier, .claim = claim, .expanded_bytes = expanded_bytes, .on_done = on_done};
    size_t bytes = fetch_visit(shard, &probe, fetch_count, 2 * cold_budget_command_bytes_max(shard));
    uint64_t begun = shard->tier->fetch.slice_ticks;
    if (bytes + expanded_bytes == 0 && (begun == 0 || !turn_is_slice_over(shard, begun, shard->ticks)))
        return NULL;
    struct tier_fetch *fetch = mem_alloc_uncounted(sizeof *fetch);
    *fetch = probe;
    link_init_head(&fetch->values);
    if (bytes + expanded_bytes == 0) {
        link_push_back(&shard->tier->fetch.postponed, &fetch->in_postponed);
        return fetch;
    }
    fetch->charge = key_claim_charge(claim);
    fetch->charge.on_granted = fetch_on_granted;
    fetch_ask(shard->tier, fetch, bytes);
    return fetch;
}

void tier_fetch_forget_client(struct tier_fetch *fetch) {
    cold_budget_forget_reader(&fetch->charge);
}

bool tier_fetch__resume(struct tier *tier) {
    struct tier_fetch *fetch = LINK_POP(struct tier_fetch, &tier->fetch.postponed, in_postponed);
    if (fetch == NULL)
        return false;
    fetch_complete(tier, fetch);
    return true;
}

void tier_fetch_end(struct shard *shard, struct tier_fetch *fetch) {
    must(fetch->pending == 0);
    shard->tier->fetch.partial_count -= fetch->is_partial;
    fetch_drop_records(shard->tier, fetch);
    fetch_tell_group(fetch, 0);
    if (fetch->has_promoted) /* I3 */
        shard->tier->spill.promoted.bytes += fetch->exemption.bytes;
    else
        mem_exemption_end(&fetch->exemption);
    if (fetch->charge.bytes != 0)
        cold_budget_release(shard, &fetch->charge, fetch->has_promoted);
    mem_free(fetch);
}

/* ---- cold_tier_ops ---- */

static struct tier *tier_of(struct cold_tier *cold) {
    return CONTAINER_OF(cold, struct tier, cold);
}

/* The command that is running on the shard's keys, or NULL. */
static const struct request *fetch_running(const struct tier *tier) {
    return shard_runner(tier->shard)->run->request;
}

/* Adds to what the running command has decoded, on all its shards. Returns the sum before that. */
static size_t fetch_add_to_command(struct tier *tier, size_t bytes) {
    const struct request *r = fetch_running(tier);
    if (r == NULL)
        return 0;
    struct claim_group *parts = fanout_split_claims(r);
    if (parts != NULL)
        return atomic_fetch_add_explicit(&parts->fetched_bytes, bytes, memory_order_relaxed);
    return (shard_runner(tier->shard)->tier->fetch.command_bytes += bytes) - bytes;
}

/* A read of the value that is done, by its fetch or by a task; else NULL. */
static const struct tier_read *value_find_read(const struct tier *tier, const struct fetched_value *value) {
    return value->read != NULL && value->read->is_done ? value->read
                                                       : tier_ahead__find(tier, value->location);
}

/* Sets value->copy, or returns the error. */
static const struct reply_err *value_decode(struct tier *tier, struct fetched_value *value,
                                            const struct entry *stub, unsigned options) {
    const struct tier_read *read = value_find_read(tier, value);
    struct tier_read *own = NULL;
    if (read == NULL) {
        own = tier_read__new(tier, value->location);
        own->is_expected = tier->fetch.partial_count != 0 || (options & COLD_IS_LENT);
        tier_read__now(&own, 1);
        read = own;
    }
    int64_t counted = mem_counted_bytes();
    enum err result = tier_read__decode(read, stub, &value->copy);
    if (result == ERR_OK)
        mem_exemption_add(&value->exemption, counted); /* I3 */
    if (result == ERR_IO && !(options & COLD_IS_LENT))
        tier_health__note_unreadable(tier, stub, read->result);
    value->db = read->record.db;
    tier_read__free(own);
    if (result != ERR_OK)
        return result == ERR_STALLED ? REPLY_ERR_FLASH_STALLED
               : result == ERR_NOMEM ? REPLY_ERR_OOM
                                     : REPLY_ERR_FLASH_UNREADABLE;
    value->decoded_bytes = entry_bytes(value->copy) + sizeof *value;
    tier->fetch.decoded_bytes += value->decoded_bytes;
    (void)fetch_add_to_command(tier, value->decoded_bytes);
    link_push_back(&tier->fetch.decoded, &value->in_decoded);
    return NULL;
}

static const struct reply_err *ops_read(struct cold_tier *cold, const struct entry *stub, unsigned options,
                                        struct entry **copy_out) {
    struct tier *tier = tier_of(cold);
    *copy_out = NULL;
    /* A transaction or script has been judged as a whole (tier_fetch_refuses_writes). */
    if ((options & COLD_IS_FOR_WRITE) && tier_spill__is_overrun(tier) &&
        shard_runner(tier->shard)->run->nested_memory == NULL)
        return REPLY_ERR_OOM;
    struct fetched_value *value = value_get(tier, entry_location(stub));
    if (value->copy == NULL) {
        value_drop_copy(tier, value);
        bool is_refused = (options & COLD_IS_LIMITED) &&
                          fetch_add_to_command(tier, 0) >= cold_budget_command_bytes_max(tier->shard);
        const struct reply_err *error =
            is_refused ? REPLY_ERR_FLASH_TOO_MUCH : value_decode(tier, value, stub, options);
        if (error != NULL) {
            value_release(tier, value);
            return error;
        }
    }
    value->may_be_borrowed |= !busy_interrupts_command(tier->shard);
    *copy_out = value->copy = entry_set_expire(value->copy, entry_expire_ms(stub));
    entry_copy_eviction_state(value->copy, stub);
    return NULL;
}

/* Passes the exemption of a copy that is being taken to `heir` (I3). */
static void value_pass_exemption(struct fetched_value *value, struct mem_exemption *heir, bool may_double) {
    int64_t spare = may_double ? (int64_t)entry_bytes(value->copy) : 0; /* I4 */
    heir->bytes += value->exemption.bytes + (spare != 0 && mem_adjust_count(-spare) ? spare : 0);
    value->exemption.bytes = 0;
}

static struct entry *ops_take(struct cold_tier *cold, const struct entry *stub, bool is_promotion,
                              const struct keyspace *ks) {
    struct tier *tier = tier_of(cold);
    struct fetched_value *value = value_find(tier, entry_location(stub));
    must(value != NULL && value->copy != NULL);
    struct entry *copy = value->copy;
    const struct request *r = value->fetch != NULL ? value->fetch->claim->request : fetch_running(tier);
    bool is_write = is_promotion && r != NULL && request_may_write(r);
    if (value->fetch != NULL) {
        value_pass_exemption(value, &value->fetch->exemption, is_write && fetch_has_commands(r));
    } else if (is_write) {
        bool is_nested = shard_runner(tier->shard)->run->nested_memory != NULL;
        value_pass_exemption(value, &tier->spill.promoted, is_nested);
        if (is_nested && ks != NULL)
            tier_spill__note_unplanned(tier, ks, copy);
    }
    value->copy = NULL;
    if (value->fetch != NULL) {
        value->fetch->has_promoted |= is_write;
        if (value->read->is_done && (is_promotion || value->fetch->claim->lent != NULL))
            value_drop_record(value);
    }
    value_release(tier, value);
    return copy;
}

/* A few copies stay, because the next command of a script may well use the same key. */
static void ops_trim(struct cold_tier *cold) {
    shard_runner(tier_of(cold)->shard)->tier->fetch.command_bytes = 0;
    if (tier_of(cold)->fetch.decoded_bytes > FETCH_KEPT_BYTES)
        tier_fetch__drop_copies(tier_of(cold));
}

static void ops_make_room(struct cold_tier *cold) {
    ops_trim(cold);
    if (UNLIKELY(tier_of(cold)->spill.unplanned.count != 0))
        tier_spill__within_request(tier_of(cold));
}

static bool ops_note_hit(struct cold_tier *cold, const struct entry *stub, enum cold_use use) {
    struct fetched_value *value = value_find(tier_of(cold), entry_location(stub));
    if (value_is_in_use(tier_of(cold), value) || (use == COLD_OPEN && value->has_hit))
        return false;
    value->has_hit = true;
    const struct tier_read *read = value_find_read(tier_of(cold), value);
    const struct tier_record joined = {.db = value->db}; /* a split value has the digests of its pieces */
    const struct tier_record *record = tier_location_is_split(value->location)  ? &joined
                                       : read != NULL && read->result == ERR_OK ? &read->record
                                                                                : NULL;
    bool is_promoted = tier_promoted__note_hit(tier_of(cold), stub, record, use, entry_bytes(value->copy));
    if (is_promoted && use != COLD_WRITE && use != COLD_REPLAY)
        mem_exemption_end(&value->exemption);
    return is_promoted;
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

static bool ops_has_value(struct cold_tier *cold, const struct entry *stub) {
    return fetch_has_value(tier_of(cold), stub);
}

const struct cold_tier_ops tier_fetch__ops = {ops_read,      ops_take,       ops_trim,
                                              ops_make_room, ops_note_hit,   ops_pin,
                                              ops_on_swap,   ops_admit_loss, ops_has_value};
