/* databases.c: a table by database number.
 *
 *   I1  A keyspace counts in the totals that databases_group returns for its number.
 *   I2  entered.rules is databases_rules of entered.db. */
#include "core/exec/databases.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/config/sections/memory.h"
#include "core/exec/command_counters.h"
#include "core/exec/engine_counters.h"
#include "core/value/hash_names.h"

void databases_init(struct engine *e) {
    int count = MIN_OF(e->db_count, CONFIG_DB_LIMIT_END);
    e->databases = mem_zalloc(sizeof *e->databases + (size_t)count * sizeof(struct database));
    e->databases->count = count;
    link_init_head(&e->databases->unlimited.emptied);
    link_init_head(&e->databases->limited.emptied);
    e->evict.model = mem_zalloc(sizeof *e->evict.model);
    hit_model_open(e->evict.model); /* as part of the empty shard, it takes no room from the keys */
    databases_configure(e);
}

void databases_deinit(struct engine *e) {
    for (int db = 0; e->databases != NULL && db < e->databases->count; db++) {
        struct evict_rules *rules = e->databases->of[db].rules;
        hit_model_free(rules != NULL ? rules->model : NULL);
        mem_free(rules);
    }
    hit_model_free(e->evict.model);
    mem_free(e->databases);
}

/* ---- limits and policies ---- */

/* Maps the core/config enum to the core/keyspace one; the two layers do not depend on each other. */
static enum evict_policy policy_of(int policy) {
    static const enum evict_policy map[] = {
        [MAXMEMORY_NOEVICTION] = EVICT_NOEVICTION,           [MAXMEMORY_ALLKEYS_LRU] = EVICT_ALLKEYS_LRU,
        [MAXMEMORY_ALLKEYS_LFU] = EVICT_ALLKEYS_LFU,         [MAXMEMORY_ALLKEYS_LRM] = EVICT_ALLKEYS_LRM,
        [MAXMEMORY_ALLKEYS_RANDOM] = EVICT_ALLKEYS_RANDOM,   [MAXMEMORY_VOLATILE_LRU] = EVICT_VOLATILE_LRU,
        [MAXMEMORY_VOLATILE_LFU] = EVICT_VOLATILE_LFU,       [MAXMEMORY_VOLATILE_LRM] = EVICT_VOLATILE_LRM,
        [MAXMEMORY_VOLATILE_RANDOM] = EVICT_VOLATILE_RANDOM, [MAXMEMORY_VOLATILE_TTL] = EVICT_VOLATILE_TTL,
        [MAXMEMORY_ALLKEYS_AUTO] = EVICT_ALLKEYS_AUTO,
    };
    return map[policy];
}

static void rules_configure(struct evict_rules *rules, const struct config *config, int policy) {
    rules->policy = policy_of(policy);
    rules->samples = (uint32_t)config_memory(config)->maxmemory_samples;
    rules->lfu_log_factor = (uint32_t)config_memory(config)->lfu_log_factor;
    rules->lfu_decay_min = (uint32_t)config_memory(config)->lfu_decay_time;
    if (rules->policy == EVICT_ALLKEYS_AUTO && rules->model == NULL)
        rules->model = mem_zalloc(sizeof *rules->model);
}

/* `limit` may be NULL. */
static void database_configure(struct engine *e, int db, const struct config_db_limit *limit) {
    struct database *database = &e->databases->of[db];
    bool changes_group = (database->limit_bytes != 0) != (limit != NULL);
    database->limit_bytes = limit != NULL ? limit->bytes : 0;
    if (limit != NULL && database->rules == NULL)
        database->rules = mem_zalloc(sizeof *database->rules);
    if (database->rules != NULL)
        rules_configure(database->rules, e->config, limit != NULL ? limit->policy : MAXMEMORY_NOEVICTION);
    if (changes_group && e->dbs[db] != NULL)
        keyspace_set_totals(e->dbs[db], databases_group(e, db)); /* I1 */
}

static void set_limited_clocks(struct engine *e) {
    const struct config_db_limits *limits = &config_memory(e->config)->db_maxmemory;
    e->databases->rules_ms = e->now_ms;
    for (size_t i = 0; i < limits->count && limits->items[i].db < e->databases->count; i++) {
        struct evict_rules *rules = e->databases->of[limits->items[i].db].rules;
        rules->now_ms = e->evict.now_ms;
        rules->now_lru = e->evict.now_lru;
    }
}

void databases_configure(struct engine *e) {
    const struct config_db_limits *limits = &config_memory(e->config)->db_maxmemory;
    rules_configure(&e->evict, e->config, (int)config_memory(e->config)->maxmemory_policy);
    size_t next = 0;
    for (int db = 0; db < e->databases->count; db++)
        database_configure(
            e, db, next < limits->count && limits->items[next].db == db ? &limits->items[next++] : NULL);
    set_limited_clocks(e);
    e->entered.rules = databases_rules(e, e->entered.db); /* I2 */
}

void databases_set_clock(struct engine *e) {
    e->evict.now_ms = e->now_ms;
    e->evict.now_lru = evict_from_idle(0, e->now_ms);
    if (e->databases->rules_ms != e->now_ms)
        set_limited_clocks(e);
}

void databases_copy_model_clocks(struct engine *e, const struct engine *from) {
    e->evict.model_clock = from->evict.model_clock;
    for (int db = 0; db < MIN_OF(e->databases->count, from->databases->count); db++)
        if (e->databases->of[db].rules != NULL && from->databases->of[db].rules != NULL)
            e->databases->of[db].rules->model_clock = from->databases->of[db].rules->model_clock;
}

uint64_t databases_limit_bytes(const struct engine *e, int db) {
    uint64_t own = databases_own_limit(e, db);
    return own != 0 ? own : config_memory(e->config)->maxmemory;
}

size_t databases_used_bytes(const struct engine *e, int db) {
    const struct keyspace *ks = engine_find_db(e, db);
    return (db == 0 ? e->indexes.bytes : 0) + hash_names_store_db_bytes(e->hash_names, db) +
           (ks != NULL ? keyspace_bytes(ks) + keyspace_table_bytes(ks) + keyspace_count_lent(ks).bytes : 0);
}

struct hash_names_pool *databases_hash_names(const struct engine *e, int db) {
    return hash_names_store_pool(e->hash_names, db);
}

void databases_review_hash_names(struct engine *e) {
    static_assert(KEYSPACE_DB_BITS == 64, "the store's bits are those of keyspace_db_bit");
    hash_names_store_review(e->hash_names);
    for (uint64_t bits = hash_names_store_take_changed_dbs(e->hash_names); bits != 0; bits &= bits - 1)
        for (int db = __builtin_ctzll(bits); db < e->databases->count; db += KEYSPACE_DB_BITS)
            databases_group(e, db)->changed_dbs |= keyspace_db_bit(db);
}

/* ---- counters ---- */

/* The engine's counters fall when a script is rolled back. If that script has used two databases, the first has its
 * part already, and later hits make up for it. */
void databases_flush_counters(struct engine *e) {
    struct databases *all = e->databases;
    const uint64_t now[] = {[DATABASE_HITS] = e->counters[COUNTER_keyspace_hits],
                            [DATABASE_MISSES] = e->counters[COUNTER_keyspace_misses]};
    for (size_t i = 0; i < COUNT_OF(now) && !e->is_replaying; i++) {
        if (now[i] <= all->flushed[i])
            continue;
        if (e->entered.db < all->count)
            all->of[e->entered.db].counters[i] += now[i] - all->flushed[i];
        all->flushed[i] = now[i];
        all->counted_dbs |= keyspace_db_bit(e->entered.db);
    }
}

ATTR_NOINLINE void databases__enter(struct engine *e, int db) {
    databases_flush_counters(e);
    e->entered = (struct engine_entered){db, databases_rules(e, db)}; /* I2 */
}

void databases_count_eviction(struct engine *e, int db) {
    e->counters[COUNTER_evicted_keys]++;
    if (db < e->databases->count)
        e->databases->of[db].counters[DATABASE_EVICTIONS]++;
    e->databases->counted_dbs |= keyspace_db_bit(db);
}

void databases_reset_counters(struct engine *e) {
    memset(e->databases->flushed, 0, sizeof e->databases->flushed);
    e->databases->counted_dbs = UINT64_MAX;
    for (int db = 0; db < e->databases->count; db++)
        memset(e->databases->of[db].counters, 0, sizeof e->databases->of[db].counters);
}
