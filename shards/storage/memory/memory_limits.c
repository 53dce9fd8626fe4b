/* memory_limits.c: creates the state of the databases' limits, and visits only those that need it.
 *
 * A server may have hundreds of limits. A command touches one, and an iteration those whose keyspaces have changed.
 * Only a tick visits all.
 *
 * maxmemory counts the data, dictionaries, connections, the replication backlog, scripts, users, logs, and deleted
 * values that are not yet freed; those are freed before a key is evicted or a write refused. It leaves out the fixed
 * memory of each shard but the first, requests that wait for another shard, partial results, what the AOF and
 * lagging replicas have yet to get, the Lua interpreters, the working memory of compression, what a snapshot holds,
 * and the connections of the cluster bus, which anyone who reaches that port can fill.
 *
 * A database's limit counts its keys, values, table and shared field names, and in database 0 the search indexes.
 *
 *   - Deleted data stops counting at once, even if it is freed later. A single request above the limit is refused.
 *   - A full database can move keys out with MOVE, but refuses COPY like any write.
 *   - After SWAPDB or a load, a database that is too large is treated as if its limit had been lowered. Counters and
 *     policies stay with the numbers. A full sync cannot use reserved memory.
 *   - In a script or transaction, each write is checked against the database that it goes to, and a script with a
 *     shebang also against the one in which it begins. These writes do not wait for that database to evict.
 *
 * A limit needs maxmemory only for flash. Dictionaries, the definitions of indexes and the limit's own state count
 * only towards maxmemory. Writes from another database get OOM once they have taken this one to its
 * ceiling. An overrun (memory_limits.h) takes large buffers of clients, many blessed keys, or data that was there
 * before a limit was set or lowered.
 *
 *   I1  The first shard that learns of a database's limit allocates its state for all shards. Each shard sets up its
 *       own part before it makes an offer, and no other reads more than that offer.
 *   I2  That state is never freed while the shards run, because a reclaim run may outlast its limit. A limit that has
 *       been removed counts no bytes and offers nothing.
 *   I3  The shards get a new configuration one after another. Meanwhile a database's total is incomplete, and some
 *       shards have the old maxmemory. So a reservation falls with the first shard, but rises only after the last.
 *
 * A database's bytes are its keyspace's own sum, so an error there could break its limit, but not maxmemory. A lent key
 * counts with the size at which it left. Defragmentation aims at the sum of the limits plus what
 * the rest of the server uses, unless that rest is the larger part: one small limit must not start urgent passes over a
 * large database that has none.
 *
 * After SWAPDB between databases whose policies differ in kind, the keys are ranked arbitrarily until they are used
 * again. A limit takes a few KB on each shard, and more under allkeys-auto.
 *
 * A write to a limited database does not wait for maxmemory. If the limits add up to all of it, the server thus exceeds
 * it by its overhead, instead of refusing work that fits its limit.
 *
 * A limited database borrows no memory from another. Leaving the limit off one cache has most of the gain of such
 * borrowing.
 *
 * A replica counts towards a database's limit, but enforces it only once it is promoted, or under
 * `replica-ignore-maxmemory no`. As a full sync cannot use reserved memory, a replica may compress values or move them
 * to flash although they would fit into RAM. */
#include "shards/storage/memory/memory_limits.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/config/config_db_limits.h"
#include "core/config/memory_policy.h"
#include "core/config/sections/testing.h"
#include "core/exec/databases.h"
#include "core/os/cgroup.h"
#include "core/os/shard_sizing.h"
#include "shards/request/gate/gate.h"
#include "shards/runtime/server.h"
#include "shards/storage/memory/ranking.h"

static bool limits_is_reserving(const struct shard *shard) {
    return config_memory(shard->engine.config)->maxmemory != 0 &&
           !evict_policy_is_allkeys(shard->engine.evict.policy);
}

static _Atomic uint64_t *limits_lowest_bytes(const struct eviction *eviction) {
    return &eviction->shard->server->limits->lowest_bytes[eviction->db - EVICTION_SERVER];
}

void memory_limits_note_fullness(struct eviction *eviction) {
    bool is_full = eviction_is_full(eviction) && !gate_is_loading(eviction->shard->server);
    uint64_t total = is_full ? eviction_peek_total_bytes(eviction) : 0;
    uint64_t lowest = atomic_load_explicit(limits_lowest_bytes(eviction), memory_order_relaxed);
    if (total < lowest || (lowest == 0 && is_full))
        atomic_store_explicit(limits_lowest_bytes(eviction), total, memory_order_relaxed);
}

/* ---- the life of the limits ---- */

static void limits_set(struct eviction *eviction, uint64_t bytes) {
    if (bytes != eviction->limit_bytes)
        atomic_store_explicit(limits_lowest_bytes(eviction), 0, memory_order_relaxed);
    eviction_configure(eviction, bytes);
}

void memory_limits_init(struct shard *shard) {
    struct eviction *eviction = shard->eviction;
    eviction->shard = shard;
    eviction->shared = shard->server->eviction;
    eviction->rules = &shard->engine.evict;
    eviction->db = EVICTION_SERVER;
    DYNARRAY_PUSH(&shard->limits->all, eviction);
    shard->limits->due_ms = DUE_NEVER;
}

void memory_limits_deinit(struct shard *shard) {
    struct memory_limits *limits = shard->limits;
    for (int db = 0; db < limits->db_end; db++) {
        struct eviction_shared *shared = atomic_load(&shard->server->limits->by_db[db]);
        if (shared != NULL && shared->shards[shard->index].shard != NULL)
            eviction_deinit(&shared->shards[shard->index]);
    }
    eviction_deinit(shard->eviction);
    mem_free(limits->by_db);
    DYNARRAY_DEINIT(&limits->all);
}

static void limits_free_shared(struct eviction_shared *shared) {
    mem_free(shared != NULL ? shared->shards : NULL);
    mem_free(shared);
}

void memory_limits_deinit_server(struct server *server) {
    for (int db = 0; db < CONFIG_DB_LIMIT_END; db++)
        limits_free_shared(atomic_load(&server->limits->by_db[db]));
}

/* I1. The state outlives the shards' heaps, so it is allocated without one, and added to the count by hand. */
static struct eviction_shared *limits_get_shared(struct server *server, int db) {
    struct eviction_shared *shared = atomic_load(&server->limits->by_db[db]);
    if (shared != NULL)
        return shared;
    struct heap *outer = mem_use_heap(NULL);
    struct eviction_shared *fresh = mem_zalloc_aligned(sizeof *fresh, CACHE_LINE_BYTES);
    fresh->shards = mem_zalloc_aligned(server->shard_count * sizeof *fresh->shards, CACHE_LINE_BYTES);
    YIELD_POINT();
    bool is_first = atomic_compare_exchange_strong(&server->limits->by_db[db], &shared, fresh);
    if (!is_first)
        limits_free_shared(fresh);
    mem_use_heap(outer);
    if (is_first)
        (void)mem_adjust_count((int64_t)(mem_usable(fresh) + mem_usable(fresh->shards)));
    return is_first ? fresh : shared;
}

static struct eviction *limits_open(struct shard *shard, int db) {
    struct eviction_shared *shared = limits_get_shared(shard->server, db);
    struct eviction *eviction = &shared->shards[shard->index];
    if (eviction->shard == NULL) { /* I1 */
        eviction->shard = shard;
        eviction->shared = shared;
        eviction->rules = shard->engine.databases->of[db].rules;
        eviction->db = db;
    }
    eviction->is_new = true;
    ranking_copy_steps(eviction, shard->eviction);
    return eviction;
}

/* I2 */
static void limits_close(struct eviction *eviction) {
    eviction_reserve(eviction, 0);
    ranking_close(eviction);
    eviction_configure(eviction, 0);
    eviction_model_size_ghosts(eviction, false);
    memory_reclaim_continue(eviction); /* clients may be waiting for its next run */
}

/* Learns what the limited databases take from maxmemory, and how far they let the server grow. */
static void limits_add_up(struct shard *shard) {
    uint64_t used = 0, allowed = 0;
    MEMORY_LIMITS_FOR_EACH (eviction, shard) {
        if (eviction_is_of_server(eviction))
            continue;
        uint64_t bytes = eviction_peek_total_bytes(eviction);
        used += bytes;
        allowed += MAX_OF(bytes, eviction->limit_bytes);
    }
    shard->eviction->limited_bytes = limits_is_reserving(shard) ? allowed : used;
    uint64_t all = eviction_published_bytes(shard->server), rest = all - MIN_OF(used, all);
    atomic_store_explicit(&shard->server->limits->ceiling_bytes, rest <= allowed ? allowed + rest : 0,
                          memory_order_relaxed);
}

uint64_t memory_limits_resident_bytes(const struct shard *shard) {
    uint64_t maxmemory = config_memory(shard->engine.config)->maxmemory;
    uint64_t ceiling = atomic_load_explicit(&shard->server->limits->ceiling_bytes, memory_order_relaxed);
    return ceiling != 0 && (maxmemory == 0 || ceiling < maxmemory) ? ceiling : maxmemory;
}

double memory_limits_fraction(const struct eviction *eviction) {
    uint64_t all = eviction->shard->eviction->limit_bytes, dbs = eviction->shard->limits->sum_bytes;
    uint64_t bytes = eviction_is_of_server(eviction) ? all - MIN_OF(dbs, all) : eviction->limit_bytes;
    return all != 0 ? (double)bytes / (double)MAX_OF(all, dbs) : 0;
}

void memory_limits_reserve(struct shard *shard) {
    MEMORY_LIMITS_FOR_EACH (eviction, shard)
        if (!eviction_is_of_server(eviction))
            eviction_reserve(eviction, limits_is_reserving(shard) ? eviction->limit_bytes : 0);
}

static void limits_configure_dbs(struct shard *shard) {
    struct memory_limits *limits = shard->limits;
    const struct engine *engine = &shard->engine;
    if (limits->by_db == NULL) {
        limits->by_db = mem_alloc((size_t)engine->databases->count * sizeof(struct eviction *));
        for (int db = 0; db < engine->databases->count; db++)
            limits->by_db[db] = shard->eviction;
        limits->db_end = engine->databases->count;
    }
    limits->all.count = 1;
    limits->sum_bytes = 0;
    for (int db = 0; db < limits->db_end; db++) {
        struct eviction *eviction = limits->by_db[db];
        uint64_t bytes = databases_own_limit(engine, db);
        if (bytes == 0) {
            limits->by_db[db] = shard->eviction;
            if (eviction != shard->eviction)
                limits_close(eviction);
            continue;
        }
        if (eviction == shard->eviction)
            eviction = limits->by_db[db] = limits_open(shard, db);
        if (!limits_is_reserving(shard) ||
            atomic_load(&eviction->shared->reserved_limit) > (int64_t)bytes) /* I3 */
            eviction_reserve(eviction, limits_is_reserving(shard) ? bytes : 0);
        DYNARRAY_PUSH(&limits->all, eviction);
        limits->sum_bytes += bytes;
        limits_set(eviction, bytes);
        limits->pending_dbs |= keyspace_db_bit(db);
    }
    uint64_t before = shard->eviction->limited_bytes;
    limits_add_up(shard);
    shard->eviction->is_new |= shard->eviction->limited_bytes > before; /* as if maxmemory had been lowered */
    limits->due_ms = DUE_NOW;
}

/* The most that a ceiling can be in this container. That matters only in one that is smaller than recommended. */
static uint64_t limits_find_spare_bytes(const struct shard *shard, uint64_t maxmemory) {
    struct cgroup_mounts mounts;
    cgroup_find_memory(&mounts, "");
    uint64_t container = cgroup_limit_bytes(&mounts);
    uint64_t spare = container - MIN_OF(maxmemory, container);
    uint64_t taken = maxmemory / MEMORY_OVERHEAD_DIVISOR + maxmemory / MEMORY_COLD_DIVISOR +
                     shard_sizing_overhead_bytes(shard->server->shard_count);
    return MAX_OF(spare - MIN_OF(taken, spare),
                  memory_policy_overrun_bytes(maxmemory) / MEMORY_OVERRUN_PARTS);
}

void memory_limits_configure(struct shard *shard) {
    const struct config *config = shard->engine.config;
    uint64_t maxmemory = config_memory(config)->maxmemory;
    if (maxmemory == 0)
        shard->limits->spare_bytes = UINT64_MAX;
    else if (maxmemory != shard->eviction->limit_bytes) /* this reads files */
        shard->limits->spare_bytes = limits_find_spare_bytes(shard, maxmemory);
    shard->limits->is_any_set = config_has_memory_limit(config);
    if (shard->limits->db_end != 0 || config_memory(config)->db_maxmemory.count != 0)
        limits_configure_dbs(shard);
    limits_set(shard->eviction, maxmemory);
    uint64_t bytes_max = MIN_OF(shard->limits->spare_bytes, config_testing(config)->memory_ceiling_max);
    MEMORY_LIMITS_FOR_EACH (eviction, shard)
        eviction->ceiling_bytes = MIN_OF(memory_policy_ceiling_bytes(eviction->limit_bytes), bytes_max);
    if (!shard->limits->is_configured) /* at the start, all shards have the same configuration and no data */
        memory_limits_reserve(shard);
    shard->limits->is_configured = true;
}

/* ---- publishing and enforcing ---- */

/* Takes the changes of all databases, and keeps them for INFO. Returns the limited ones that need attention. */
static inline uint64_t limits_take_changes(struct shard *shard) {
    struct databases *databases = shard->engine.databases;
    uint64_t changed = databases->limited.changed_dbs;
    shard->eviction->is_unchanged &= databases->unlimited.changed_dbs == 0;
    databases->taken_dbs |= changed | databases->unlimited.changed_dbs;
    databases->limited.changed_dbs = databases->unlimited.changed_dbs = 0;
    return shard->limits->pending_dbs |= changed;
}

/* Calls `visit` for each limited database that has its bit in `dbs`. Returns the bits of those for which it is true. */
static inline uint64_t limits_visit(struct shard *shard, uint64_t dbs,
                                    bool (*visit)(struct eviction *eviction)) {
    const struct memory_limits *limits = shard->limits;
    uint64_t result = 0;
    for (; dbs != 0; dbs &= dbs - 1)
        for (int db = __builtin_ctzll(dbs); db < limits->db_end; db += KEYSPACE_DB_BITS)
            if (limits->by_db[db] != shard->eviction && visit(limits->by_db[db]))
                result |= keyspace_db_bit(db);
    return result;
}

bool memory_limits_ask_pending(struct shard *shard, bool (*ask)(struct eviction *eviction)) {
    uint64_t dbs = shard->limits->pending_dbs | shard->engine.databases->limited.changed_dbs;
    bool is_any = ask(shard->eviction);
    return limits_visit(shard, dbs, ask) != 0 || is_any;
}

static bool limits_publish_db(struct eviction *eviction) {
    eviction_publish_change(eviction);
    return false;
}

ATTR_NOINLINE static void limits_publish_changed_dbs(struct shard *shard) {
    uint64_t dbs = limits_take_changes(shard);
    (void)limits_visit(shard, dbs, limits_publish_db);
    if (dbs != 0)
        shard->limits->due_ms = DUE_NOW;
    eviction_publish_change(shard->eviction);
    shard->eviction->is_unchanged = memory_limits_has_dbs(shard);
}

ATTR_LINK_INLINE void memory_limits_publish_change(struct shard *shard) {
    if (UNLIKELY(shard->limits->db_end != 0))
        limits_publish_changed_dbs(shard);
    else
        eviction_publish_change(shard->eviction);
}

void memory_limits_count_backlog(struct shard *shard, uint64_t bytes) {
    dcheck(shard->index == 0);
    shard->eviction->extra_bytes = (int64_t)bytes;
    atomic_store_explicit(&shard->server->limits->backlog_bytes, bytes, memory_order_relaxed);
}

void memory_limits_publish(struct shard *shard) {
    (void)limits_take_changes(shard);
    MEMORY_LIMITS_FOR_EACH (eviction, shard)
        eviction_publish(eviction);
}

/* Returns true if the database stays pending: while its run is under way, while locks hide all of its victims, and
 * while it must move values. */
static bool limits_review(struct eviction *eviction) {
    eviction_publish_change(eviction);
    memory_reclaim_continue(eviction);
    if (!eviction->shard->is_cron_paused)
        eviction_enforce(eviction);
    bool is_hidden =
        eviction->is_evictable && atomic_load_explicit(&eviction->offer.score, memory_order_relaxed) == 0;
    return (is_hidden && eviction_is_allowed(eviction) && !eviction_is_ignored(eviction->shard)) ||
           (eviction->reclaim.state != RECLAIM_IDLE && eviction->reclaim.state != RECLAIM_STUCK) ||
           (ranking_store(eviction) != NULL && !eviction_fits(eviction, 0) && ranking_can_move(eviction));
}

ATTR_NOINLINE static void limits_run_dbs(struct shard *shard) {
    uint64_t dbs = limits_take_changes(shard);
    shard->limits->pending_dbs = 0;
    uint64_t staying = limits_visit(shard, dbs, limits_review);
    shard->limits->pending_dbs |= staying;
    if (dbs != 0)
        shard->limits->due_ms = DUE_NOW;
}

ATTR_LINK_INLINE void memory_limits_run(struct shard *shard) {
    memory_reclaim_continue(shard->eviction);
    if (UNLIKELY(shard->limits->db_end != 0))
        limits_run_dbs(shard);
}

static bool limits_catch_up(struct eviction *eviction) {
    eviction_publish_change(eviction);
    eviction_catch_up(eviction);
    return false;
}

void memory_limits_catch_up(struct shard *shard) {
    (void)memory_limits_ask_pending(shard, limits_catch_up);
}

void memory_limits_tick(struct shard *shard) {
    struct memory_limits *limits = shard->limits;
    if (limits->db_end != 0)
        limits_add_up(shard);
    limits->due_ms = DUE_NEVER;
    MEMORY_LIMITS_FOR_EACH (eviction, shard) {
        eviction_tick(eviction);
        memory_limits_note_fullness(eviction);
        if (eviction_is_of_server(eviction))
            continue;
        if (eviction_fits(eviction, 0) && !gate_is_loading(shard->server))
            ranking_forgive(eviction);
        limits->due_ms = MIN_OF(limits->due_ms, eviction_due_ms(eviction));
    }
}

int64_t memory_limits_due_ms(struct shard *shard) {
    return MIN_OF(shard->limits->due_ms, eviction_due_ms(shard->eviction));
}

/* ---- commands ---- */

bool memory_limits_apply(const struct shard *shard) {
    return shard->limits->is_any_set && !eviction_is_ignored(shard);
}

bool memory_limits_has_full_db(struct shard *shard) {
    MEMORY_LIMITS_FOR_EACH (eviction, shard)
        if (!eviction_is_of_server(eviction) && eviction_is_full(eviction))
            return true;
    return false;
}

/* Returns by how much a database exceeds its limit. */
static uint64_t limits_excess_bytes(const struct eviction *eviction) {
    uint64_t total = eviction_peek_total_bytes(eviction);
    return eviction_is_of_server(eviction) ? 0 : total - MIN_OF(total, eviction->limit_bytes);
}

/* The backlog does not count, because it has a bound of its own, and refusing writes would never shrink it. Nor must
 * what one database takes up to its ceiling cause an overrun for all. */
static bool limits_is_far_over(const struct shard *shard, uint64_t used_bytes) {
    uint64_t limit = shard->eviction->limit_bytes, allowed = memory_policy_overrun_bytes(limit);
    used_bytes -=
        MIN_OF(used_bytes, atomic_load_explicit(&shard->server->limits->backlog_bytes, memory_order_relaxed));
    uint64_t over = used_bytes - MIN_OF(used_bytes, limit);
    if (over <= allowed)
        return false;
    MEMORY_LIMITS_FOR_EACH (eviction, shard)
        allowed += limits_excess_bytes(eviction);
    return over > MIN_OF(allowed, shard->eviction->ceiling_bytes + memory_policy_drain_bytes(limit));
}

static bool limits_is_overrun(const struct shard *shard) {
    return eviction_has_limit(shard->eviction) && !eviction_is_possible(shard->eviction) &&
           limits_is_far_over(shard, eviction_published_bytes(shard->server)) &&
           limits_is_far_over(shard, eviction_lasting_bytes(shard));
}

/* For a write to a limited database: makes the other databases give back what it needs. Returns false in an overrun. */
static bool limits_make_room(struct shard *shard) {
    if (LIKELY(eviction_fits(shard->eviction, 0)))
        return true;
    eviction_enforce(shard->eviction);
    eviction_publish_change(shard->eviction);
    return !limits_is_overrun(shard);
}

bool memory_limits_may_add(struct shard *shard, int db) {
    struct eviction *eviction = memory_limits_of(shard, db);
    return (eviction_is_of_server(eviction) || limits_make_room(shard)) && eviction_free_memory(eviction);
}

bool memory_limits_may_grow(struct eviction *eviction) {
    uint64_t overrun =
        MIN_OF(memory_policy_overrun_bytes(eviction->limit_bytes), eviction->ceiling_bytes / 2);
    uint64_t total = eviction_peek_total_bytes(eviction);
    return total <= overrun || total - overrun <= eviction->limit_bytes || !eviction_is_full(eviction) ||
           eviction_is_ignored(eviction->shard);
}

const struct reply_err *memory_limits_refusal(struct shard *shard, int db, uint32_t flags) {
    if (!(flags & (CMD_DENYOOM | CMD_GROWS)) || memory_limits_may_add(shard, db))
        return NULL;
    struct eviction *eviction = memory_limits_of(shard, db);
    if (!(flags & CMD_DENYOOM) && memory_limits_may_grow(eviction))
        return NULL;
    return eviction_is_full(eviction) ? databases_oom_error(&shard->engine, db) : REPLY_ERR_OOM;
}

bool memory_limits_admit(struct shard *shard, int db, uint32_t flags, struct buf *error) {
    const struct reply_err *refusal =
        UNLIKELY(shard->limits->is_any_set) ? memory_limits_refusal(shard, db, flags) : NULL;
    if (refusal != NULL)
        buf_put_bytes(error, reply_err_text(refusal));
    return refusal == NULL;
}

/* Returns how far the ceiling of a full limit is above it. Scripts must be able to drain a server whose limit has been
 * lowered, so the ceiling is always somewhat above the lowest total since the limit has been full. */
static uint64_t limits_full_ceiling_bytes(const struct eviction *eviction) {
    uint64_t lowest = atomic_load_explicit(limits_lowest_bytes(eviction), memory_order_relaxed);
    if (LIKELY(lowest <= eviction->limit_bytes))
        return eviction->ceiling_bytes;
    uint64_t room = memory_policy_drain_bytes(eviction->limit_bytes);
    return MAX_OF(eviction->ceiling_bytes,
                  lowest - eviction->limit_bytes + MIN_OF(room, eviction->ceiling_bytes / 2));
}

static uint64_t limits_own_raise_bytes(const struct eviction *eviction) {
    if (!eviction_is_possible(eviction))
        return limits_full_ceiling_bytes(eviction);
    return eviction->ceiling_bytes -
           MIN_OF(eviction->limit_bytes / MEMORY_CEILING_DIVISOR, eviction->ceiling_bytes);
}

/* The ceilings of databases do not add up, because together they stay below that of the server. */
uint64_t memory_limits_raise_to_ceiling(const struct eviction *eviction) {
    struct eviction *server = eviction->shard->eviction;
    uint64_t bytes = limits_own_raise_bytes(eviction);
    if (eviction == server)
        return bytes;
    uint64_t room = eviction_room_bytes(server, limits_own_raise_bytes(server));
    return MIN_OF(bytes, MIN_OF(bytes, room) + limits_excess_bytes(eviction));
}

/* A database counts a value only once it is stored, so its total has no `allocated_bytes` to excuse. */
uint64_t memory_limits_room_bytes(struct shard *shard, int db, uint64_t raise_bytes,
                                  uint64_t allocated_bytes) {
    struct eviction *eviction = memory_limits_of(shard, db);
    if (eviction_is_of_server(eviction))
        return eviction_room_bytes(eviction, raise_bytes + allocated_bytes);
    uint64_t bytes = eviction_room_bytes(eviction, raise_bytes);
    return limits_is_overrun(shard) ? MIN_OF(bytes, raise_bytes) : bytes;
}

bool memory_limits_claim(struct shard *shard, int db, uint64_t bytes, uint64_t allocated_bytes,
                         uint64_t raise_bytes) {
    struct eviction *eviction = memory_limits_of(shard, db);
    if (eviction_is_of_server(eviction))
        return eviction_claim(eviction, bytes, allocated_bytes, raise_bytes);
    shard->limits->pending_dbs |=
        keyspace_db_bit(db); /* the claim must be corrected even if nothing is stored here */
    return !limits_is_overrun(shard) && eviction_claim(eviction, bytes, 0, raise_bytes);
}

bool memory_limits_must_wait(struct shard *shard, int db, struct conn *conn, const struct command *command,
                             bool may_grow) {
    struct eviction *eviction = memory_limits_of(shard, db);
    return (!eviction_is_of_server(eviction) &&
            memory_reclaim_must_wait(eviction, conn, command, may_grow)) ||
           memory_reclaim_must_wait(shard->eviction, conn, command, may_grow);
}

bool memory_limits_allows_fast_path(const struct eviction *eviction) {
    const struct shard *shard = eviction->shard;
    struct eviction *server = shard->eviction;
    const struct conn_window *window = &shard->host.window;
    dcheck(window->count != 0);
    if (UNLIKELY(shard->run->arg_blobs != NULL ||
                 window->requests[window->count - 1].end > eviction->limit_bytes))
        return false; /* admission refuses a write that is larger than the limit */
    return memory_reclaim_allows_fast_path(server) ||
           (!eviction_is_possible(server) && !limits_is_overrun(shard));
}
