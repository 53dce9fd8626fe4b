/* read_ahead.c: passes the stubs among the entries on to the tier. */
#include "core/exec/read_ahead.h"

#include "core/exec/cold.h"

enum { OPEN_WORK = 1000, OPEN_WORK_PER_BYTE = 1 };

bool read_ahead_is_ready(const struct engine *engine, const struct entry *e) {
    return e == NULL || !entry_is_on_flash(e) || engine->tier->batches->is_ready(engine->tier, e);
}

bool read_ahead_add(struct read_ahead *ahead, const struct engine *engine, const struct entry *e) {
    if (read_ahead_is_full(ahead))
        return false;
    if (e != NULL && entry_is_on_flash(e)) {
        ahead->tier = engine->tier;
        ahead->batch = ahead->tier->batches->add(ahead->tier, ahead->batch, e);
    }
    return true;
}

bool read_ahead_is_full(const struct read_ahead *ahead) {
    return ahead->batch != NULL && ahead->tier->batches->is_full(ahead->batch);
}

bool read_ahead_is_waiting(const struct read_ahead *ahead) {
    return ahead->batch != NULL && ahead->tier->batches->is_waiting(ahead->batch);
}

void read_ahead_finish(const struct read_ahead *aheads, unsigned count) {
    struct cold_batch *batches[SHARDS_MAX];
    const struct cold_tier *tier = NULL;
    unsigned batch_count = 0;
    for (const struct read_ahead *ahead = aheads; ahead < aheads + count; ahead++) {
        if (!read_ahead_is_waiting(ahead))
            continue;
        tier = ahead->tier;
        batches[batch_count++] = ahead->batch;
    }
    if (tier != NULL)
        tier->batches->finish(batches, batch_count);
}

void read_ahead_clear(struct read_ahead *ahead) {
    if (ahead->batch != NULL)
        ahead->tier->batches->free(ahead->batch);
    ahead->batch = NULL;
}

void read_ahead_await(const struct engine *engine, struct read_ahead_waiter *waiter) {
    engine->tier->batches->await(engine->tier, waiter);
}

struct read_ahead_value read_ahead_open(struct engine *engine, struct keyspace *ks, uint64_t hash,
                                        struct entry *e, enum read_ahead_purpose purpose) {
    if (!entry_is_stub(e))
        return (struct read_ahead_value){.entry = e};
    struct cold_key key = {engine, ks, hash, e};
    struct entry *copy = NULL;
    int64_t work = read_ahead_is_ready(engine, e) ? OPEN_WORK : BUDGET_ALLOWANCE;
    if (engine->tier != NULL)
        engine->tier->ops->trim(engine->tier);
    if (entry_is_compressed(e))
        engine->compressor->ops->trim(engine->compressor);
    if ((purpose != READ_AHEAD_USE || cold_prepare(&key, COLD_INDEX) == NULL) && entry_is_stub(key.entry))
        (void)cold_read(&key, COLD_INDEX, &copy);
    if (copy != NULL && purpose == READ_AHEAD_TAKE)
        copy = cold_take(&key);
    e = copy != NULL ? copy : key.entry;
    return (struct read_ahead_value){.entry = e,
                                     .is_copy = copy != NULL,
                                     .is_unreadable = entry_is_stub(e),
                                     .work = work + (int64_t)entry_bytes(e) * OPEN_WORK_PER_BYTE};
}
