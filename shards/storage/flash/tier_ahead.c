/* tier_ahead.c: a table of the records that are read ahead, by location.
 *
 * Each task has a *batch* of references into the table, so tasks that need the same record share one read. The engine
 * decodes a record only when it opens the key (tier_fetch.c). If a collection moves the record first, the read is
 * wasted, and the task reads ahead again.
 *
 *   I1  A record is read once the budget has granted its charge, and stays parked there (cold_budget.h). A batch ends
 *       with the record that exceeds what its shard can spare, so it can always get its first one.
 *   I2  A record is in the table while some batch refers to it. Its read pins the location. */
#include "shards/storage/flash/tier_ahead.h"

#include "core/base/mem.h"
#include "core/exec/read_ahead.h"
#include "shards/request/waiting/cold_budget.h"
#include "shards/storage/flash/tier_fetch.h"
#include "shards/storage/flash/tier_pass.h"

enum { AHEAD_BATCH_MAX = 128 };

struct tier_ahead_charge {
    struct cold_charge charge;
    struct claim_group group;
    struct tier_read *read;
};

struct ahead_record {
    struct hashtable_node node;
    struct tier_read *read;
    struct tier_read
        *urgent; /* a blocking read of the same record, for a task that could not wait; or NULL */
    unsigned references;
    struct tier_ahead_charge *charge; /* I1 */
};

struct cold_batch {
    struct tier *tier;
    unsigned count;
    bool is_over_allowance; /* I1 */
    unsigned done_count;    /* the first records, whose reads are known to be done */
    struct ahead_record *records[AHEAD_BATCH_MAX];
};

void tier_ahead__init(struct tier *tier) {
    hashtable_init(&tier->ahead.records);
    link_init_head(&tier->ahead.waiters);
}

void tier_ahead__deinit(struct tier *tier) {
    dcheck(tier->ahead.records.count == 0); /* I2 */
    hashtable_deinit(&tier->ahead.records);
}

static struct ahead_record *ahead_find(const struct tier *tier, uint64_t location) {
    struct hashtable_node *node = hashtable_find(&tier->ahead.records, tier_location_hash(location));
    return node != NULL ? CONTAINER_OF(node, struct ahead_record, node) : NULL;
}

/* A read of the record that is done, or NULL. */
static const struct tier_read *ahead_result(const struct ahead_record *record) {
    return record->read->is_done ? record->read : record->urgent;
}

const struct tier_read *tier_ahead__find(const struct tier *tier, uint64_t location) {
    const struct ahead_record *record = ahead_find(tier, location);
    return record != NULL && ahead_result(record) != NULL ? ahead_result(record)
                                                          : tier_pass__find(tier, location);
}

void tier_ahead__wake(struct tier *tier) {
    LINK_POP_EACH (struct read_ahead_waiter, waiter, &tier->ahead.waiters, link)
        waiter->wake(waiter);
}

/* ---- charges ---- */

void tier_ahead__keep(struct tier *tier, struct tier_ahead_charge *c) {
    if (c->read != NULL)
        cold_budget_note_ready(tier->shard, &c->charge, c->charge.bytes);
    c->read = NULL;
}

static void ahead_on_read(struct tier *tier, void *charge) {
    tier_ahead__keep(tier, charge);
    tier->has_progress = true;
}

static void ahead_on_granted([[maybe_unused]] struct shard *shard, struct cold_charge *charge) {
    struct tier_ahead_charge *c = CONTAINER_OF(charge, struct tier_ahead_charge, charge);
    tier_read__start(c->read, TIER_QUEUE_LARGE, ahead_on_read, c);
}

struct tier_ahead_charge *tier_ahead__start(struct tier_read *read, const struct entry *stub) {
    struct tier_ahead_charge *c = mem_alloc_uncounted(sizeof *c);
    *c = (struct tier_ahead_charge){.read = read,
                                    .charge = {.bytes = tier_fetch__read_bytes(read->tier, stub),
                                               .group = &c->group,
                                               .keeps_values = true,
                                               .shard_count = 1,
                                               .on_granted = ahead_on_granted}};
    (void)cold_budget_ask(read->tier->shard, &c->charge);
    return c;
}

bool tier_ahead__is_last(const struct tier_ahead_charge *c) {
    return !cold_budget_is_local(&c->charge);
}

void tier_ahead__end(struct tier *tier, struct tier_ahead_charge *c) {
    if (c != NULL)
        cold_budget_release(tier->shard, &c->charge, false);
    mem_free(c);
}

/* ---- cold_batch_ops ---- */

static bool batches_is_ready(struct cold_tier *cold, const struct entry *stub) {
    const struct tier *tier = CONTAINER_OF(cold, struct tier, cold);
    return tier_ahead__find(tier, entry_location(stub)) != NULL ||
           tier_read__is_buffered(tier, entry_location(stub));
}

static struct cold_batch *batches_add(struct cold_tier *cold, struct cold_batch *batch,
                                      const struct entry *stub) {
    struct tier *tier = CONTAINER_OF(cold, struct tier, cold);
    uint64_t location = entry_location(stub);
    struct ahead_record *record = ahead_find(tier, location);
    if (record == NULL) {
        record = mem_alloc_uncounted(sizeof *record);
        *record = (struct ahead_record){.node.hash = tier_location_hash(location),
                                        .read = tier_read__new(tier, location)};
        hashtable_add(&tier->ahead.records, &record->node);
        record->charge = tier_ahead__start(record->read, stub);
    }
    if (batch == NULL) {
        batch = mem_zalloc_uncounted(sizeof *batch);
        batch->tier = tier;
    }
    must(batch->count < AHEAD_BATCH_MAX);
    batch->is_over_allowance = tier_ahead__is_last(record->charge);
    record->references++;
    batch->records[batch->count++] = record;
    return batch;
}

static bool batches_is_full(const struct cold_batch *batch) {
    return batch->count == AHEAD_BATCH_MAX || batch->is_over_allowance; /* I1 */
}

static bool batches_is_waiting(struct cold_batch *batch) {
    while (batch->done_count < batch->count && ahead_result(batch->records[batch->done_count]) != NULL)
        batch->done_count++;
    return batch->done_count < batch->count;
}

static void batches_free(struct cold_batch *batch) {
    struct tier *tier = batch->tier;
    tier->has_progress |= batches_is_waiting(batch); /* a task may be waiting for these reads */
    for (unsigned i = 0; i < batch->count; i++) {
        struct ahead_record *record = batch->records[i];
        if (--record->references != 0) /* I2 */
            continue;
        tier_ahead__end(tier, record->charge);
        tier_read__free(record->read);
        hashtable_remove(&tier->ahead.records, &record->node);
        tier_read__free(record->urgent);
        mem_free(record);
    }
    mem_free(batch);
}

static void batches_await(struct cold_tier *cold, struct read_ahead_waiter *waiter) {
    link_push_back(&CONTAINER_OF(cold, struct tier, cold)->ahead.waiters, &waiter->link);
}

/* A read that has been started needs the event loop, so it is left alone. It is usually freed before its submission. */
static void batches_finish(struct cold_batch *const *batches, unsigned count) {
    struct tier_read *reads[IO_READ_BATCH_MAX];
    unsigned read_count = 0;
    for (struct cold_batch *const *batch = batches; batch < batches + count; batch++) {
        for (unsigned i = 0; i < (*batch)->count; i++) {
            struct ahead_record *record = (*batch)->records[i];
            if (ahead_result(record) != NULL)
                continue;
            record->urgent = reads[read_count++] = tier_read__new((*batch)->tier, record->read->location);
            record->urgent->is_expected = true;
            (*batch)->tier->has_progress = true; /* a task may be waiting for the same record */
            if (read_count == IO_READ_BATCH_MAX) {
                tier_read__now(reads, read_count);
                read_count = 0;
            }
        }
    }
    tier_read__now(reads, read_count);
}

const struct cold_batch_ops tier_ahead__ops = {batches_is_ready,   batches_add,  batches_is_full,
                                               batches_is_waiting, batches_free, batches_await,
                                               batches_finish};
