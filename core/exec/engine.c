/* engine.c: the databases and clock of one shard.
 *
 * A keyspace is allocated on its first write and freed soon after its last key, so unused databases cost only a
 * pointer of 8 bytes on each shard. FLUSHDB only detaches the keyspace; its entries are freed incrementally by the
 * event loop. */
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/basalt.h"
#include "core/config/sections/cluster.h"
#include "core/config/sections/process.h"
#include "core/exec/cold.h"
#include "core/exec/databases.h"
#include "core/exec/engine_counters.h"
#include "core/exec/engine_snapshot.h"
#include "core/exec/part_clock.h"
#include "core/keyspace/expire_schedule.h"
#include "core/value/hash_names.h"

struct placement engine_placement(const struct config *config, unsigned shard_count) {
    struct placement placement = placement_of(
        config_cluster(config)->cluster_enabled ? PLACEMENT_STRIPED : PLACEMENT_RANGES, shard_count);
    if (config_basalt(config)->key_placement_prefixes != NULL)
        placement_set_prefixes(&placement, config_basalt(config)->key_placement_prefixes);
    return placement;
}

void engine_init(struct engine *e, const struct config *config, uint64_t hash_seed, unsigned shard_index,
                 unsigned shard_count, exec_handler *const *handlers) {
    *e = (struct engine){0};
    e->db_count = config_process(config)->databases;
    e->dbs = mem_zalloc((size_t)e->db_count * sizeof(struct keyspace *));
    e->expire_schedule = expire_schedule_new();
    e->seen_expiries = mem_zalloc(sizeof *e->seen_expiries);
    e->hash_seed = hash_seed;
    e->config = config;
    e->shard_index = shard_index;
    e->shard_count = shard_count;
    e->placement = engine_placement(config, shard_count);
    e->handlers = handlers;
    buf_init(&e->effects);
    e->effects_db = -1;
    databases_init(e);
    e->hash_names = hash_names_store_new(hash_seed, e->databases->count);
    rng_init(&e->rng, hash_seed ^ (0x9e3779b97f4a7c15u * (shard_index + 1)));
    e->allowance = BUDGET_ALLOWANCE;
    exec_init_work(&e->work);
}

void engine_init_beside(struct engine *e, const struct engine *own, const struct config *config,
                        unsigned shard_index, unsigned shard_count) {
    engine_init(e, config, own->hash_seed, shard_index, shard_count, own->handlers);
    e->tier = own->tier;
    e->compressor = own->compressor;
    e->may_have_stubs = own->may_have_stubs;
    databases_copy_model_clocks(e, own);
}

struct engine_overflow engine_overflow(const struct engine *e) {
    if (e->tier == NULL)
        return (struct engine_overflow){0};
    return (struct engine_overflow){e->tier->size_bytes, e->tier->keyspace.entry_bytes_max};
}

void engine_deinit(struct engine *e) {
    if (e->indexes.catalog != NULL)
        e->indexes.ops->free(e->indexes.catalog);
    mem_free(e->hidden_slots);
    mem_free(e->seen_expiries);
    if (e->snapshot != NULL)
        engine_snapshot_abort(e->snapshot);
    for (int db = 0; db < e->db_count; db++)
        keyspace_free(e->dbs[db]);
    mem_free(e->dbs);
    expire_schedule_free(e->expire_schedule);
    for (size_t i = 0; i < e->dropped.count; i++)
        keyspace_free(e->dropped.items[i]);
    DYNARRAY_DEINIT(&e->dropped);
    lazyfree_deinit(&e->lazyfree);
    hash_names_store_free(e->hash_names);
    buf_deinit(&e->effects);
    buf_deinit(&e->skip_marks);
    databases_deinit(e);
    *e = (struct engine){0};
}

static void engine_set_db(struct engine *e, int db, struct keyspace *ks) {
    e->dbs[db] = ks;
    databases_group(e, db)->changed_dbs |= keyspace_db_bit(db);
    expire_schedule_attach(e->expire_schedule, db, ks);
    if (ks != NULL)
        keyspace_set_totals(ks, databases_group(e, db));
    e->db_end = MAX_OF(e->db_end, db + 1);
}

struct keyspace *engine_get_db(struct engine *e, int db) {
    must(db >= 0 && db < e->db_count);
    if (UNLIKELY(!e->dbs[db]))
        engine_set_db(e, db,
                      keyspace_new(&(struct keyspace_options){
                          .hash_seed = e->hash_seed,
                          .lazyfree = &e->lazyfree,
                          .links = {e->ops.on_link, e->ops.ctx},
                          .tier = e->tier != NULL ? &e->tier->keyspace : NULL,
                          .compressor = e->compressor != NULL ? &e->compressor->keyspace : NULL,
                          .has_slot_index = config_cluster(e->config)->cluster_enabled,
                          .has_slot_bytes = config_cluster(e->config)->cluster_enabled &&
                                            (config_cluster(e->config)->cluster_slot_stats_enabled &
                                             CONFIG_SLOT_STATS_MEM)}));
    return e->dbs[db];
}

static void reset_indexes(struct engine *e, int db) {
    if (db == 0 && e->indexes.count != 0)
        e->indexes.ops->on_db_replaced(e->indexes.catalog);
}

static void notify_db_replaced(struct engine *e, int db) {
    if (e->ops.on_db_replaced != NULL)
        e->ops.on_db_replaced(e->ops.ctx, db);
}

static size_t db_bytes(const struct keyspace *ks) {
    return keyspace_bytes(ks) + keyspace_table_bytes(ks);
}

void engine_discard(struct engine *e, struct keyspace *ks) {
    DYNARRAY_PUSH(&e->dropped, ks);
    e->dropped_bytes += db_bytes(ks);
}

/* Removes a database's keyspace and gives it. Returns NULL if there is none, or if a snapshot takes it. */
static struct keyspace *take_db(struct engine *e, int db) {
    struct keyspace *ks = engine_find_db(e, db);
    if (ks == NULL)
        return NULL;
    keyspace_set_totals(ks, NULL);
    expire_schedule_detach(ks);
    engine_set_db(e, db, NULL);
    return e->snapshot != NULL && engine_snapshot_retain(e->snapshot, ks) ? NULL : ks;
}

struct keyspace *engine_exchange_db(struct engine *e, int db, struct keyspace *ks) {
    dcheck(!e->may_have_stubs && e->indexes.count == 0 && e->snapshot == NULL);
    struct keyspace *old = take_db(e, db);
    if (ks != NULL)
        engine_set_db(e, db, ks);
    notify_db_replaced(e, db);
    return old;
}

void engine_free_empty_dbs(struct engine *e) {
    for (int db; (db = keyspace_pop_emptied(&e->databases->unlimited)) >= 0 ||
                 (db = keyspace_pop_emptied(&e->databases->limited)) >= 0;) {
        must(keyspace_count(engine_find_db(e, db)) == 0);
        if (db != 0)
            keyspace_free(take_db(e, db));
    }
}

void engine_drop_db(struct engine *e, int db) {
    struct keyspace *ks = take_db(e, db);
    if (ks != NULL)
        engine_discard(e, ks);
    hash_names_store_drop(e->hash_names, db);
    reset_indexes(e, db);
    notify_db_replaced(e, db);
}

enum {
    SLOW_VALUE_BYTES = 16 << 10
}; /* a window of GETs that expand such values takes more than a time slice */

bool engine__reads_may_be_slow(const struct engine *e) {
    return e->compressor != NULL && e->compressor->largest_bytes > SLOW_VALUE_BYTES;
}

bool engine_call_may_be_slow(const struct engine *e, const struct command *command, int argc,
                             const struct bytes *argv) {
    return engine_reads_may_be_slow(e) && cold_needs_values(command, argc, argv);
}

/* Each shard replays a flush at its own time, when other shards may already have compressed later values. */
void engine_flush_dbs(struct engine *e, int first, int last) {
    if (e->compressor != NULL && !e->is_replaying)
        e->compressor->ops->on_flush(e->compressor, first, last);
    for (int db = first; db <= last; db++)
        engine_drop_db(e, db);
}

void engine_replace_dbs(struct engine *e, struct engine *from) {
    for (int db = 0; db < e->db_count; db++) {
        engine_drop_db(e, db);
        if (from->dbs[db] == NULL)
            continue;
        keyspace_set_lazyfree(from->dbs[db], &e->lazyfree);
        engine_set_db(e, db, from->dbs[db]);
        engine_set_db(from, db, NULL);
        notify_db_replaced(e, db);
    }
    struct hash_names_store *old_names = e->hash_names;
    e->hash_names = from->hash_names;
    from->hash_names = old_names;
}

void engine_swap_dbs(struct engine *e, int a, int b) {
    if (a == b)
        return;
    if (e->tier != NULL)
        e->tier->ops->on_swap(e->tier, a, b);
    if (e->compressor != NULL && e->shard_index == 0)
        e->compressor->ops->on_swap(e->compressor, a, b);
    reset_indexes(e, a);
    reset_indexes(e, b);
    hash_names_store_swap(e->hash_names, a, b);
    struct keyspace *ks = e->dbs[a];
    engine_set_db(e, a, e->dbs[b]);
    engine_set_db(e, b, ks);
    notify_db_replaced(e, a);
    notify_db_replaced(e, b);
}

static void free_dropped_step(struct engine *e, struct budget *budget) {
    struct keyspace *last = DYNARRAY_LAST(&e->dropped);
    size_t keys = keyspace_unfreed_count(last);
    e->dropped_bytes -= db_bytes(last);
    bool is_clear = keyspace_clear_step(last, budget);
    e->dropped_bytes += is_clear ? 0 : db_bytes(last);
    e->counters[COUNTER_lazyfreed_objects] += keys - keyspace_unfreed_count(last);
    if (is_clear) {
        budget_charge(budget, 4 * BUDGET_BLOCK_WORK);
        keyspace_free(last);
        e->dropped.count--;
    }
}

bool engine_free_step(struct engine *e, struct budget *budget) {
    size_t waiting = e->lazyfree.queued.count;
    (void)lazyfree_step(&e->lazyfree, budget);
    e->counters[COUNTER_lazyfreed_objects] += waiting - e->lazyfree.queued.count;
    while (e->indexes.has_garbage && budget_has_left(budget))
        e->indexes.ops->free_step(e->indexes.catalog, budget);
    while (e->dropped.count != 0 && budget_has_left(budget))
        free_dropped_step(e, budget);
    hash_names_store_free_step(e->hash_names, budget); /* last, because the values above use the names */
    return !engine_has_garbage(e);
}

size_t engine_dataset_bytes(const struct engine *e) {
    size_t sum = e->indexes.bytes;
    for (int db = 0; db < e->db_end; db++)
        if (e->dbs[db])
            sum += db_bytes(e->dbs[db]);
    return sum;
}

void engine_save_stats(const struct engine *e, struct engine_saved_stats *saved_out) {
    saved_out->stats = e->stats;
    memcpy(saved_out->counters, e->counters, sizeof saved_out->counters);
}

void engine_restore_stats(struct engine *e, const struct engine_saved_stats *saved) {
    e->stats = saved->stats;
    memcpy(e->counters, saved->counters, sizeof saved->counters);
}

void engine_set_config(struct engine *e, const struct config *config) {
    e->config = config;
    databases_configure(e);
}

void engine_set_clock(struct engine *e, int64_t wall_us) {
    e->now_us = wall_us;
    e->now_ms = wall_us / US_PER_MS;
    databases_set_clock(e);
}
