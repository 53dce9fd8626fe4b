/* tier_health.c: finds stalls, and remembers the unreadable values.
 *
 * A count of errors cannot tell a dead device from one bad record that a client keeps asking for, and never says that
 * the damage is over. So each shard keeps a set of locations. One leaves the set when its key is deleted, overwritten
 * or evicted, or when a *probe* can read it again. Probes exist because an unhealthy server may get no requests.
 *
 * A value is *unreadable* if three reads fail or have a wrong checksum. Its key is evicted if the policy allows that
 * and it is not blessed. Otherwise a command gets IOERR, while the rest of its transaction runs. A search query gets
 * IOERR in either case, and an index leaves the document out until it is written again. Whatever
 * propagation-error-behavior and load-error-behavior say, a replica gets a full sync, and a replay of the AOF ends
 * the start.
 *
 * While an operation has taken disk-stall-timeout, reads of cold values get IOERR and no value moves.
 * UNREADABLE_MANY unreadable keys make the server unhealthy too, until fewer remain. A single new one only fails
 * /readyz, for 10 seconds or until the key is repaired.
 *
 *   I1  A location in the set is pinned. The set has at most UNREADABLE_MAX members; further values are only logged.
 *   I2  Nothing is added during a load, because another thread frees the engines of a failed one.
 *   I3  Each of file->faults is the sum of the shards' health.published.
 *   I4  At most UNREADABLE_MANY keys are evicted between two successful reads, because replicas would delete their
 *       intact copies. Further ones stay in the set, where even one then means a failed device.
 *
 * FT.INFO counts an unreadable document as an indexing failure. While a blocking read hangs, PING waits, and the state
 * is disk-stuck until disk-stall-timeout. SHUTDOWN NOSAVE then works as for any stuck shard (watchdog.h). */
#include "shards/storage/flash/tier_health.h"

#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "core/config/sections/basalt.h"
#include "core/config/sections/process.h"
#include "core/rdb/rdb_file_reader.h"
#include "shards/request/gate/gate.h"
#include "shards/runtime/server.h"
#include "shards/storage/flash/tier_read.h"

enum {
    UNREADABLE_MAX = 1000,
    UNREADABLE_MANY = 100, /* one page holds at most 40 records */
    UNREADABLE_NEW_MS = 10000,
    UNREADABLE_LOGGED_MAX = 100, /* by each shard in one period */
    UNREADABLE_LOG_PERIOD_MS = 60000,
    UNREADABLE_PROBE_PAUSE_MS = 500, /* after a probe that has failed */
};

struct unreadable {
    struct hashtable_node node;
    struct link link; /* in health.probe_order */
    uint64_t location;
    int64_t found_ms;
    bool is_gone; /* the stub has left its table; a lent one returns */
};

static int64_t unreadable_now_ms(const struct tier *tier) {
    return io_fresh_ns(tier->shard->io) / NS_PER_MS;
}

static struct unreadable *unreadable_find(const struct tier *tier, uint64_t location) {
    struct hashtable_node *node = hashtable_find(&tier->health.unreadable, tier_location_hash(location));
    return node != NULL ? CONTAINER_OF(node, struct unreadable, node) : NULL;
}

static void unreadable_free(struct tier *tier, struct unreadable *value) {
    hashtable_remove(&tier->health.unreadable, &value->node);
    link_remove(&value->link);
    tier__unpin(tier, value->location);
    mem_free(value);
}

void tier_health__init(struct tier *tier) {
    hashtable_init(&tier->health.unreadable);
    link_init_head(&tier->health.probe_order);
}

void tier_health__deinit(struct tier *tier) {
    tier_read__free(tier->health.probe);
    LINK_FOR_EACH_SAFE (struct unreadable, value, &tier->health.probe_order, link)
        unreadable_free(tier, value);
    hashtable_deinit(&tier->health.unreadable);
}

/* ---- unreadable values ---- */

static void unreadable_log(struct tier *tier, const struct entry *stub, enum err why) {
    struct shard *shard = tier->shard;
    struct buf name = {0};
    if (unreadable_now_ms(tier) >= tier->health.log_period_end_ms) {
        tier->health.log_period_end_ms = unreadable_now_ms(tier) + UNREADABLE_LOG_PERIOD_MS;
        tier->health.logged_count = 0;
    }
    if (tier->health.logged_count++ >= UNREADABLE_LOGGED_MAX)
        return;
    rdb_file_put_name(&name, config_process(shard->engine.config)->hide_user_data_from_log
                                 ? BYTES_LIT("[hidden]")
                                 : entry_key(stub));
    logger_log(&shard->server->logger, LOGLEVEL_WARNING,
               "The value of the key '%.*s' cannot be read from the flash file: %s. Check the device. Unless "
               "maxmemory-policy evicts the key, snapshots fail until it is deleted or overwritten",
               (int)name.len, name.len != 0 ? name.ptr : "", err_text(why != ERR_OK ? why : ERR_CORRUPT));
    buf_deinit(&name);
}

void tier_health__note_unreadable(struct tier *tier, const struct entry *stub, enum err why) {
    uint64_t location = entry_location(stub);
    atomic_store(&tier->file->has_failed_since_sync, true);
    if (unreadable_find(tier, location) != NULL)
        return;
    unreadable_log(tier, stub, why);
    if (tier->health.unreadable.count == UNREADABLE_MAX || gate_is_loading(tier->shard->server)) /* I1, I2 */
        return;
    struct unreadable *value = mem_alloc(sizeof *value);
    *value = (struct unreadable){
        .node.hash = tier_location_hash(location), .location = location, .found_ms = unreadable_now_ms(tier)};
    hashtable_add(&tier->health.unreadable, &value->node);
    link_push_back(&tier->health.probe_order, &value->link);
    tier__pin(tier, location); /* I1 */
}

bool tier_health__admit_loss(struct tier *tier) {
    return atomic_fetch_add(&tier->file->losses_in_row, 1) < UNREADABLE_MANY; /* I4 */
}

void tier_health__note_readable(struct tier *tier) {
    if (UNLIKELY(atomic_load_explicit(&tier->file->losses_in_row, memory_order_relaxed) != 0))
        atomic_store(&tier->file->losses_in_row, 0);
}

ATTR_NOINLINE void tier_health__note_stub(struct tier *tier, uint64_t location, bool has_entered) {
    struct unreadable *value = unreadable_find(tier, location);
    if (value != NULL)
        value->is_gone = !has_entered;
}

static void unreadable_probe(struct tier *tier);

static void unreadable_on_probe(struct tier *tier, [[maybe_unused]] void *ctx) {
    struct unreadable *value = unreadable_find(tier, tier->health.probe->location);
    if (tier->health.probe->result != ERR_OK)
        tier->health.next_probe_ms = unreadable_now_ms(tier) + UNREADABLE_PROBE_PAUSE_MS;
    else if (value != NULL)
        unreadable_free(tier, value);
    tier_read__free(tier->health.probe);
    tier->health.probe = NULL;
    unreadable_probe(tier);
}

/* Starts the next probe, if one is due. */
static void unreadable_probe(struct tier *tier) {
    if (link_is_empty(&tier->health.probe_order) || tier->health.probe != NULL || tier->is_paused ||
        unreadable_now_ms(tier) < tier->health.next_probe_ms)
        return;
    struct unreadable *value = LINK_POP(struct unreadable, &tier->health.probe_order, link);
    link_push_back(&tier->health.probe_order, &value->link);
    tier->health.probe = tier_read__new(tier, value->location);
    tier_read__start(tier->health.probe, TIER_QUEUE_LARGE, unreadable_on_probe, NULL);
}

/* Forgets the values whose keys are gone. Returns true if one of the others is new. */
static bool unreadable_sweep(struct tier *tier) {
    int64_t now_ms = unreadable_now_ms(tier);
    bool has_new = false;
    LINK_FOR_EACH_SAFE (struct unreadable, value, &tier->health.probe_order, link) {
        if (value->is_gone)
            unreadable_free(tier, value);
        else
            has_new |= now_ms - value->found_ms < UNREADABLE_NEW_MS;
    }
    return has_new;
}

/* ---- stalls ---- */

static void stall_log(const struct shard *shard, bool is_stalled, int64_t timeout_ms, const char *effect) {
    if (is_stalled)
        logger_log(&shard->server->logger, LOGLEVEL_WARNING,
                   "Shard %u: the flash device has not answered for %lld ms. %s until it does. "
                   "Check the device, or raise disk-stall-timeout",
                   shard->index, (long long)timeout_ms, effect);
    else
        logger_log(&shard->server->logger, LOGLEVEL_NOTICE, "Shard %u: the flash device answers again",
                   shard->index);
}

/* Returns true if this shard's count of the fault has changed (I3). */
static bool fault_publish(struct tier *tier, enum tier_fault fault, unsigned count) {
    if (count == tier->health.published[fault])
        return false;
    atomic_fetch_add(&tier->file->faults[fault], (int)count - (int)tier->health.published[fault]);
    tier->health.published[fault] = count;
    return true;
}

void tier_health__tick(struct tier *tier) {
    struct shard *shard = tier->shard;
    int64_t timeout_ms = config_basalt(shard->engine.config)->disk_stall_timeout;
    tier->is_stalled =
        timeout_ms != 0 && io_file_busy_ns(shard->io, IO_QUEUE_DIRECT) >= timeout_ms * NS_PER_MS;
    if (fault_publish(tier, TIER_FAULT_STALL, tier->is_stalled))
        stall_log(shard, tier->is_stalled, timeout_ms, "Reads of cold values fail");
    (void)fault_publish(tier, TIER_FAULT_WRITE, tier->write.fault != ERR_OK);
    (void)fault_publish(tier, TIER_FAULT_NEW_UNREADABLE, unreadable_sweep(tier));
    (void)fault_publish(tier, TIER_FAULT_UNREADABLE, (unsigned)tier->health.unreadable.count);
    unreadable_probe(tier);
}

/* A stall is judged by the age at the previous sample, because after SIGSTOP every read looks old once. */
int64_t tier_health_sample(struct server *server, int64_t now_ms, int64_t timeout_ms) {
    int64_t oldest_ms = 0;
    for (unsigned i = 0; i < server->shard_count && server->shards[i]->tier != NULL; i++) {
        struct tier *tier = server->shards[i]->tier;
        unsigned edges = atomic_load_explicit(&tier->read.blocking_edges, memory_order_relaxed);
        if (edges % 2 == 0 || edges != tier->sample.edges)
            tier->sample.first_ms = now_ms;
        bool is_stalled = timeout_ms != 0 && tier->sample.last_ms - tier->sample.first_ms >= timeout_ms;
        if (fault_publish(tier, TIER_FAULT_BLOCKED, is_stalled))
            stall_log(tier->shard, is_stalled, timeout_ms, "The shard waits");
        tier->sample.edges = edges;
        tier->sample.last_ms = now_ms;
        oldest_ms = MAX_OF(oldest_ms, now_ms - tier->sample.first_ms);
    }
    return oldest_ms;
}

/* ---- the whole server ---- */

struct tier_health tier_health_get(const struct server *server) {
    if (LIKELY(server->shards[0]->tier == NULL))
        return (struct tier_health){0};
    const struct tier_file *file = server->shards[0]->tier->file;
    unsigned count = (unsigned)atomic_load(&file->faults[TIER_FAULT_UNREADABLE]);
    bool has_stopped_evicting = atomic_load(&file->losses_in_row) > UNREADABLE_MANY; /* I4 */
    bool is_blocked = atomic_load(&file->faults[TIER_FAULT_BLOCKED]) != 0;
    return (struct tier_health){
        .is_stalled = is_blocked || atomic_load(&file->faults[TIER_FAULT_STALL]) != 0,
        .is_blocked = is_blocked,
        .has_write_error = atomic_load(&file->faults[TIER_FAULT_WRITE]) != 0,
        .has_new_unreadable = atomic_load(&file->faults[TIER_FAULT_NEW_UNREADABLE]) != 0,
        .has_many_unreadable = count >= UNREADABLE_MANY || (count != 0 && has_stopped_evicting),
        .needs_full_sync = count != 0 && atomic_load(&file->has_failed_since_sync),
        .unreadable_count = count,
    };
}

void tier_health_note_full_sync(struct server *server) {
    if (server->shards[0]->tier != NULL)
        atomic_store(&server->shards[0]->tier->file->has_failed_since_sync, false);
}
