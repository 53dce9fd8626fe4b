/* tier_snapshot.c: the pass over the regions, and the reads of kept stubs.
 *
 * A large cold value is in RAM while it is saved, and counts towards the snapshot's memory like one that has
 * changed. If it exceeds that limit, writes wait until it is saved, a diskless sync starts again with a file, and a
 * slot migration fails until snapshot-buffer-limit is raised.
 *
 *   I1  A value is saved before it spills, so every stub that the snapshot needs is older than the snapshot, and so is
 *       its region.
 *   I2  Each such stub is pending in its table, or kept, or saved.
 *   I3  An unreadable value fails the snapshot, because later effects may build on it. The snapshot still reads all
 *       other values first, so that one attempt evicts all such keys, if the policy allows that.
 *   I4  The read of a kept stub is charged to the budget (tier_ahead.h). The charge lasts until the step after the one
 *       that has saved the value, because the scan takes no step while the writer's buffer is full. */
#include "shards/storage/flash/tier_snapshot.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/base/slot_set.h"
#include "core/exec/databases.h"
#include "shards/runtime/injected_bugs.h"
#include "shards/storage/flash/tier_ahead.h"
#include "shards/storage/flash/tier_health.h"
#include "shards/storage/flash/tier_pass.h"

enum {
    SNAPSHOT_READS_MAX = 64,       /* of kept stubs, started and not yet saved */
    SNAPSHOT_WALK_SLOTS_MIN = 256, /* for fewer slots, reading only their records is cheaper */
    SNAPSHOT_LOOKUP_WORK = 200,
    SNAPSHOT_WORK_PER_BYTE = 4,
};

struct kept_stub {
    struct hashtable_node node;
    struct link link; /* in `unread` or `reading` */
    struct tier_read *read;
    struct tier_ahead_charge *charge; /* I4 */
    struct cold_pin pin;
    int db;
    uint32_t skip_mark;
    alignas(ENTRY_ALIGNMENT) unsigned char stub[];
};

struct tier_snapshot {
    struct tier *tier;
    struct tier_snapshot_options options;
    struct tier_pass pass; /* I1 */
    struct hashtable kept; /* by location */
    struct link unread, reading;
    size_t kept_bytes, reading_count;
    struct tier_ahead_charge *saved_charge; /* I4; may be NULL */
    enum err fault;                         /* I3 */
    const struct kept_stub *saving;         /* while its value is passed to the scan; else NULL */
};

static const struct entry *kept_entry(const struct kept_stub *kept) {
    return (const void *)kept->stub;
}

static void kept_free(struct tier_snapshot *s, struct kept_stub *kept) {
    s->reading_count -= kept->read != NULL;
    tier_ahead__end(s->tier, kept->charge);
    s->kept_bytes -= sizeof *kept + entry_size(kept_entry(kept));
    tier_read__free(kept->read);
    cold_unpin(&s->tier->shard->engine, kept->pin);
    hashtable_remove(&s->kept, &kept->node);
    link_remove(&kept->link);
    mem_free(kept);
}

void tier_snapshot_keep(struct tier_snapshot *s, int db, const struct entry *stub) {
    if (INJECTED(STUB_NOT_KEPT))
        return;
    struct kept_stub *kept = mem_alloc_uncounted(sizeof *kept + entry_size(stub));
    *kept = (struct kept_stub){.node.hash = tier_location_hash(entry_location(stub)), .db = db};
    kept->skip_mark = engine_skip_mark(&s->tier->shard->engine, stub, true);
    memcpy(kept->stub, stub, entry_size(stub));
    dcheck(hashtable_find(&s->kept, kept->node.hash) == NULL); /* I2 */
    hashtable_add(&s->kept, &kept->node);
    link_push_back(&s->unread, &kept->link);
    kept->pin = cold_pin(&s->tier->shard->engine, stub);
    s->kept_bytes += sizeof *kept + entry_size(stub);
}

uint32_t tier_snapshot_skip_mark(const struct tier_snapshot *s, const struct entry *e) {
    return s->saving != NULL ? s->saving->skip_mark : engine_skip_mark(&s->tier->shard->engine, e, true);
}

size_t tier_snapshot_bytes(const struct tier_snapshot *s) {
    return s->kept_bytes;
}

/* ---- beginning and end ---- */

struct tier_snapshot *tier_snapshot_begin(struct shard *shard, const struct tier_snapshot_options *options) {
    struct tier *tier = shard->tier;
    if (DATABASES_TOTAL(&shard->engine, stubs) == 0)
        return NULL;
    must(tier->snapshot == NULL);
    struct tier_snapshot *s = tier->snapshot = mem_alloc(sizeof *s);
    *s = (struct tier_snapshot){.tier = tier, .options = *options};
    tier_pass__begin(&s->pass, tier);
    if (options->slots != NULL && slot_set_count(options->slots) < SNAPSHOT_WALK_SLOTS_MIN)
        tier_pass__end(&s->pass);
    hashtable_init(&s->kept);
    link_init_head(&s->unread);
    link_init_head(&s->reading);
    return s;
}

enum err tier_snapshot_end(struct tier_snapshot *s) {
    enum err fault = s->fault;
    tier_pass__end(&s->pass);
    tier_ahead__end(s->tier, s->saved_charge);
    link_move_all(&s->unread, &s->reading);
    LINK_FOR_EACH_SAFE (struct kept_stub, kept, &s->unread, link)
        kept_free(s, kept);
    hashtable_deinit(&s->kept);
    s->tier->snapshot = NULL;
    mem_free(s);
    return fault;
}

void tier_snapshot__wake(struct tier_snapshot *s) {
    s->options.on_progress(s->options.scan->ops.ctx);
}

/* ---- records in the order of the file ---- */

/* Takes a decoded value and saves it. */
static void snapshot_save(const struct tier_snapshot *s, int db, struct entry *value, bool is_step,
                          struct budget *budget) {
    const struct engine_snapshot_ops *ops = &s->options.scan->ops;
    budget_charge(budget, (int64_t)entry_bytes(value) * SNAPSHOT_WORK_PER_BYTE);
    if (is_step)
        (void)ops->visit(ops->ctx, db, value);
    else
        ops->save(ops->ctx, db, value);
    entry_free(value);
}

/* If the record cannot be decoded, its stub stays as it is, and is read again later. */
static bool snapshot_try_save(struct tier_snapshot *s, const struct tier_walk *walk, int db,
                              const struct entry *stub, struct budget *budget) {
    enum rdb_loaded result;
    struct entry *value = tier_record_decode(&walk->record, stub, &s->tier->shard->engine, &result);
    if (value != NULL)
        snapshot_save(s, db, value, walk == &s->pass.walk, budget);
    return value != NULL;
}

void tier_snapshot__offer(struct tier_snapshot *s, const struct tier_walk *walk, struct budget *budget) {
    if (s->options.slots != NULL && !slot_set_has(s->options.slots, keyhash_slot(walk->record.key)))
        return;
    struct hashtable_node *node = hashtable_find(&s->kept, tier_location_hash(walk->location));
    if (node != NULL) {
        struct kept_stub *kept = CONTAINER_OF(node, struct kept_stub, node);
        s->saving = kept;
        if (snapshot_try_save(s, walk, kept->db, kept_entry(kept), budget))
            kept_free(s, kept);
        s->saving = NULL;
        return;
    }
    uint64_t hash = keyhash_hash(walk->record.key, s->tier->shard->engine.hash_seed);
    int db = walk->record.db;
    do {
        const struct keyspace *ks = engine_snapshot_find_db(s->options.scan, db);
        struct entry *stub = tier__find_stub(ks, walk->record.key, hash, walk->location);
        budget_charge(budget, SNAPSHOT_LOOKUP_WORK);
        if (stub == NULL)
            continue;
        if (keyspace_snapshot_is_pending(ks, stub) && snapshot_try_save(s, walk, db, stub, budget))
            keyspace_snapshot_mark_saved(ks, stub);
        return;
    } while ((db = tier_file_next_db(s->tier->file, db)) != walk->record.db);
}

/* ---- kept stubs, one by one ---- */

static bool snapshot_may_read_more(const struct tier_snapshot *s) {
    return s->reading_count == 0 ||
           (s->reading_count < SNAPSHOT_READS_MAX &&
            !tier_ahead__is_last(CONTAINER_OF(s->reading.prev, struct kept_stub, link)->charge));
}

static void snapshot_start_reads(struct tier_snapshot *s) {
    while (!link_is_empty(&s->unread) && snapshot_may_read_more(s)) {
        struct kept_stub *kept = LINK_POP(struct kept_stub, &s->unread, link);
        link_push_back(&s->reading, &kept->link);
        kept->read = tier_read__new(s->tier, entry_location(kept_entry(kept)));
        s->reading_count++;
        kept->charge = tier_ahead__start(kept->read, kept_entry(kept));
    }
}

/* Returns true if the next snapshot will not need the value. */
static bool snapshot_evict_unreadable(const struct tier_snapshot *s, const struct kept_stub *kept) {
    struct engine *engine = &s->tier->shard->engine;
    struct bytes name = entry_key(kept_entry(kept));
    struct cold_key key = {engine, engine_find_db(engine, kept->db), keyhash_hash(name, engine->hash_seed),
                           NULL};
    key.entry = tier__find_stub(key.ks, name, key.hash, kept->read->location);
    if (key.entry == NULL)
        return true;
    tier_health__note_unreadable(s->tier, key.entry, kept->read->result);
    return cold_try_evict(&key);
}

static enum tier_snapshot_state snapshot_kept_step(struct tier_snapshot *s, struct budget *budget) {
    tier_ahead__end(s->tier, s->saved_charge);
    s->saved_charge = NULL;
    snapshot_start_reads(s);
    struct kept_stub *kept = LINK_FIRST(struct kept_stub, &s->reading, link);
    if (kept == NULL)
        return TIER_SNAPSHOT_IDLE;
    if (!kept->read->is_done)
        return link_is_empty(&s->unread) && !engine_snapshot_is_done(s->options.scan) ? TIER_SNAPSHOT_IDLE
                                                                                      : TIER_SNAPSHOT_WAITING;
    struct entry *value;
    enum err result = tier_read__decode(kept->read, kept_entry(kept), &value);
    s->saving = result == ERR_OK ? kept : NULL;
    if (result == ERR_OK)
        snapshot_save(s, kept->db, value, true, budget);
    else if (result != ERR_IO || !snapshot_evict_unreadable(s, kept))
        s->fault = result == ERR_NOMEM ? result : ERR_FLASH; /* I3 */
    else if (s->fault == ERR_OK)
        s->fault = ERR_FLASH_EVICTED;
    s->saving = NULL;
    tier_ahead__keep(s->tier, s->saved_charge = kept->charge); /* I4 */
    kept->charge = NULL;
    kept_free(s, kept);
    return TIER_SNAPSHOT_WORKING;
}

enum tier_snapshot_state tier_snapshot_step(struct tier_snapshot *s, struct budget *budget) {
    switch (tier_pass__peek(&s->pass, budget)) {
    case TIER_PASS_WAIT: return TIER_SNAPSHOT_WAITING;
    case TIER_PASS_END: return snapshot_kept_step(s, budget);
    case TIER_PASS_AGAIN: break;
    case TIER_PASS_RECORD:
        tier_snapshot__offer(s, &s->pass.walk, budget);
        tier_walk__advance(&s->pass.walk);
        break;
    }
    return TIER_SNAPSHOT_WORKING;
}
