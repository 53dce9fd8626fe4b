/* compression_copies.c: a table of the expanded values that commands are using.
 *
 * A command may open a key several times, and must get the same copy each time. The copies are on the shard that runs
 * the command, also in a global transaction, and end with that command.
 *
 * The copies use the budget for cold values (cold_budget.h). So one command may expand half of maxmemory, or 64 MiB
 * if that is more, and otherwise gets OOM. Clients that read large compressed values take turns, and slow ones can
 * delay the others and the commands on the same keys.
 *
 *   I1  A copy is found by its user and by the address and contents of its stub. So a stub that takes the address of a
 *       freed one cannot get that one's copy.
 *   I2  A copy is exempt from maxmemory. One that a request takes stays so until the end of the iteration, as far as
 *       the budget for cold values can park it. Beyond that, a promoted value is compressed again when its command
 *       ends. So no transaction or script fails for the values that it expands, and none can expand more than fits.
 *   I3  The ranking compresses as many bytes as a promotion has added, before it evicts a key. So reads evict
 *       nothing. */
#include "shards/storage/compression/compression_copies.h"

#include "core/base/keyhash.h"
#include "core/config/memory_policy.h"
#include "core/value/hash.h"
#include "core/value/hash_names.h"
#include "shards/request/inflight/fanout.h"
#include "shards/request/waiting/busy.h"
#include "shards/request/waiting/cold_budget.h"
#include "shards/runtime/server.h"
#include "shards/runtime/yield.h"
#include "shards/storage/compression/compression_counters.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/memory_limits.h"
#include "shards/storage/memory/ranking.h"

enum {
    RECENT_STUBS_PER_SLOT = 32,
    RECENT_COUNT_MIN = 32,
    EXPAND_WORK = 300, /* and one nanosecond for each byte */
};

struct copy {
    struct hashtable_node node;
    struct link link;
    const struct request *user; /* only compared; NULL: a task */
    struct entry *value;
    size_t bytes;
    struct mem_exemption exemption; /* I2 */
    bool has_hit;
    bool may_wait; /* COLD_MAY_WAIT: only the end of its command frees it */
};

/* The compressor of the shard that runs the commands on this one's keys. */
static struct compressor *runner_of(struct cold_compressor *cold) {
    return shard_runner(compressor_of(cold)->shard)->compressor;
}

/* The owner's state for the limit of the key that the running command has opened. */
static struct eviction *limit_of(const struct compressor *owner) {
    return memory_limits_of(owner->shard, shard_runner(owner->shard)->engine.entered.db);
}

void compression_copies_init(struct compressor *c) {
    hashtable_init(&c->copies.table);
    link_init_head(&c->copies.list);
}

void compression_copies_deinit(struct compressor *c) {
    compression_copies_settle(c);
    dcheck(link_is_empty(&c->copies.list));
    hashtable_deinit(&c->copies.table);
    recent_uses_deinit(&c->copies.recent);
}

/* ---- the table ---- */

static uint64_t copy_hash(const struct compressor *c, const struct entry *stub) { /* I1 */
    struct bytes key = entry_key(stub);
    return keyhash_hash(bytes_of(key.ptr, key.len + entry_compressed_value(stub).len),
                        c->shard->engine.hash_seed ^ (uintptr_t)stub ^
                            (uint64_t)(uintptr_t)c->shard->run->request << 16);
}

static struct copy *copy_find(const struct compressor *c, uint64_t hash) {
    struct hashtable_node *node = hashtable_find(&c->copies.table, hash);
    return node != NULL ? CONTAINER_OF(node, struct copy, node) : NULL;
}

/* The copy that compression_copies_read has just output. */
static struct copy *copy_last(const struct compressor *c) {
    must(!link_is_empty(&c->copies.list));
    return CONTAINER_OF(c->copies.list.prev, struct copy, link);
}

static void copy_free(struct compressor *c, struct copy *copy) {
    hashtable_remove(&c->copies.table, &copy->node);
    link_remove(&copy->link);
    c->copies.bytes -= copy->bytes;
    entry_free(copy->value);
    mem_exemption_end(&copy->exemption);
    mem_free(copy);
}

void compression_copies_trim(struct cold_compressor *cold) {
    struct compressor *c = runner_of(cold);
    LINK_FOR_EACH_SAFE (struct copy, copy, &c->copies.list, link)
        if (copy->user == c->shard->run->request)
            copy_free(c, copy);
    c->cold.must_compress = c->compresses_all;
    c->cold.is_due = c->compresses_all || !link_is_empty(&c->copies.list);
}

void compression_copies_settle(struct compressor *c) {
    LINK_FOR_EACH_SAFE (struct copy, copy, &c->copies.list, link)
        if (!copy->may_wait)
            copy_free(c, copy);
    if (c->copies.parked_bytes == 0)
        return;
    mem_exemption_end(&c->copies.taken);
    cold_budget_park(c->shard, -c->copies.parked_bytes);
    c->copies.parked_bytes = 0;
}

/* ---- reading ---- */

/* Adds to what the running command has expanded, on all its shards. Returns false if that was too much already. */
static bool admit_to_command(const struct compressor *c, size_t bytes) {
    struct claim_group *parts = fanout_split_claims(c->shard->run->request);
    size_t before = parts != NULL
                        ? atomic_fetch_add_explicit(&parts->fetched_bytes, bytes, memory_order_relaxed)
                        : c->copies.bytes;
    return before < cold_budget_command_bytes_max(c->shard);
}

const struct reply_err *compression_copies_read(struct cold_compressor *cold, const struct entry *stub,
                                                unsigned options, struct entry **copy_out) {
    struct compressor *c = runner_of(cold);
    uint64_t hash = copy_hash(c, stub);
    struct copy *copy = copy_find(c, hash);
    size_t plain_bytes = cold_expanded_bytes(stub);
    *copy_out = NULL;
    if (copy == NULL) {
        if ((options & COLD_IS_LIMITED) && !admit_to_command(c, plain_bytes))
            return REPLY_ERR_FLASH_TOO_MUCH;
        int64_t counted = mem_counted_bytes();
        struct entry *value = compressor_make_value(c, stub);
        if (value == NULL)
            return REPLY_ERR_OOM;
        /* A borrower may keep the copy, which then switches to the names of its database. */
        hash_share(value,
                   hash_names_store_pool(compressor_of(cold)->shard->engine.hash_names, HASH_NAMES_NO_DB));
        copy = mem_alloc_uncounted(sizeof *copy);
        *copy = (struct copy){
            .node.hash = hash, .user = c->shard->run->request, .value = value, .bytes = entry_bytes(value)};
        mem_exemption_add(&copy->exemption, counted); /* I2 */
        hashtable_add(&c->copies.table, &copy->node);
        c->copies.bytes += copy->bytes;
        c->cold.is_due = true;
        exec_charge(&c->shard->engine, EXPAND_WORK + (int64_t)plain_bytes);
    }
    copy->may_wait = options & COLD_MAY_WAIT;
    link_remove(&copy->link);
    link_push_back(&c->copies.list, &copy->link);
    *copy_out = copy->value = entry_set_expire(copy->value, entry_expire_ms(stub));
    entry_copy_eviction_state(copy->value, stub);
    return NULL;
}

struct entry *compression_copies_load(struct cold_compressor *cold, const struct entry *stub) {
    return compressor_make_value(runner_of(cold), stub);
}

/* ---- taking and promoting ---- */

/* One value always fits, or a large one could never be changed without being compressed again. */
static bool budget_has_room(const struct compressor *c, size_t bytes) {
    return (c->copies.parked_bytes == 0 || bytes <= cold_budget_spare_bytes(c->shard)) &&
           YIELD_RANDOM(0) % 8 != 1; /* simulations have no large data */
}

bool compression_copies_has_room(struct cold_compressor *cold, const struct entry *stub) {
    return budget_has_room(runner_of(cold), cold_expanded_bytes(stub));
}

struct entry *compression_copies_take(struct cold_compressor *cold, const struct entry *stub,
                                      bool is_promotion) {
    struct compressor *c = runner_of(cold);
    struct copy *copy = copy_last(c);
    struct entry *value = copy->value;
    dcheck(copy->node.hash == copy_hash(c, stub));
    if (budget_has_room(c, copy->bytes)) { /* I2 */
        cold_budget_park(c->shard, (int64_t)copy->bytes);
        c->copies.parked_bytes += (int64_t)copy->bytes;
        c->copies.taken.bytes += copy->exemption.bytes;
        copy->exemption.bytes = 0;
    } else if (is_promotion) {
        c->cold.must_compress = true;
    }
    if (is_promotion)
        ranking_owe(limit_of(compressor_of(cold)),
                    copy->bytes - MIN_OF(copy->bytes, entry_bytes(stub))); /* I3 */
    copy->value = NULL;
    copy_free(c, copy);
    return value;
}

/* True if a read may make its value plain. In a full server another value must be compressed for it, which is of use
 * only if there are enough to choose a colder one. The total is only peeked at, because a command is running. */
static bool may_promote(const struct compressor *owner) {
    const struct shard *shard = owner->shard;
    const struct eviction *eviction = limit_of(owner);
    uint64_t limit = eviction->limit_bytes, margin = limit / MEMORY_HALF_MARGIN_DIVISOR;
    if (owner->compresses_all || busy_interrupts_command(shard))
        return false;
    uint64_t total =
        limit != 0 ? eviction_peek_total_bytes(eviction) + (uint64_t)owner->copies.parked_bytes : 0;
    return limit == 0 || total + 2 * margin < limit ||
           (owner->cold.keyspace.is_enabled && total < limit + margin &&
            ranking_compressible_bytes(eviction) > margin);
}

/* While compression is on, only a second read within a short time promotes. One pass over the keys would otherwise
 * expand them all. */
bool compression_copies_note_hit(struct cold_compressor *cold, const struct entry *stub, enum cold_use use) {
    struct compressor *owner = compressor_of(cold), *runner = runner_of(cold);
    struct engine *engine = &owner->shard->engine;
    struct copy *copy = copy_last(runner);
    if (copy->has_hit || use == COLD_WRITE || use == COLD_REPLAY)
        return false;
    copy->has_hit = true;
    size_t count = MAX_OF(compressor_value_count(owner) / RECENT_STUBS_PER_SLOT, RECENT_COUNT_MIN);
    bool is_recent =
        recent_uses_note(&owner->copies.recent, keyhash_hash(entry_key(stub), engine->hash_seed), count);
    bool is_promoted = (is_recent || !cold->keyspace.is_enabled) && may_promote(owner) &&
                       budget_has_room(runner, copy->bytes);
    engine->counters[COUNTER_compression_hits]++;
    engine->counters[COUNTER_compression_promotions] += is_promoted;
    return is_promoted;
}
