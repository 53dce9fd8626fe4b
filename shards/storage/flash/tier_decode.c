/* tier_decode.c: runs the ordinary decoder on a fiber. The decoder charges a meter as it reads, and the meter suspends
 * the fiber when the task's slice is over. So no type needs a decoder that can pause. */
#include "shards/storage/flash/tier_decode.h"

#include "core/os/fiber.h"
#include "core/value/lazyfree.h"

static int64_t decode_renew(struct budget *budget) {
    struct tier_decoding *d = CONTAINER_OF(budget, struct tier_decoding, meter.budget);
    if (d->fiber != NULL && !budget_spend(d->slice, BUDGET_ALLOWANCE))
        fiber_suspend(d->fiber);
    return d->is_cancelled ? 0 : RDB_METER_ALLOWANCE;
}

static void decode_run(void *ctx) {
    struct tier_decoding *d = ctx;
    enum rdb_loaded result;
    if (d->stub != NULL && !d->is_cancelled)
        d->value = tier_record_decode(&d->record, d->stub, &d->tier->shard->engine, &result);
}

/* Without a fiber, the value is decoded in one step. */
static bool decode_step(struct shard *shard, struct task *task, struct budget *budget) {
    struct tier_decoding *d = CONTAINER_OF(task, struct tier_decoding, task);
    struct tier *tier = shard->tier;
    bool is_begun = d->fiber != NULL;
    d->slice = budget;
    if (!is_begun)
        d->fiber = tier->decode.idle.count != 0 ? DYNARRAY_POP(&tier->decode.idle) : fiber_new();
    int64_t counted = mem_counted_bytes();
    if (d->fiber == NULL)
        decode_run(d);
    bool is_done =
        d->fiber == NULL || (is_begun ? fiber_resume(d->fiber) : fiber_start(d->fiber, decode_run, d));
    mem_exemption_add(&d->exemption, counted);
    if (!is_done)
        return true;
    if (d->fiber != NULL)
        DYNARRAY_PUSH(&tier->decode.idle, d->fiber);
    entry_free(d->stub);
    tier->decode.count--;
    d->on_done(d);
    return false;
}

void tier_decode__begin(struct tier_decoding *decoding, struct tier *tier, const struct tier_record *record,
                        const struct tier_split_head *head, void (*on_done)(struct tier_decoding *decoding)) {
    struct entry_stub_fields fields = {
        .location = head->location, .kind = head->kind, .length_bin = head->length_bin};
    *decoding = (struct tier_decoding){.tier = tier,
                                       .task = {.step = decode_step, .task_class = TASK_CLASS_COMMAND},
                                       .record = *record,
                                       .stub = entry_stub_join(record->key, ENTRY_NO_EXPIRE, fields),
                                       .meter.budget = budget_renewable(RDB_METER_ALLOWANCE, decode_renew),
                                       .on_done = on_done};
    decoding->record.meter = &decoding->meter;
    tier->decode.count++;
    task_add(tier->shard, &decoding->task);
}

struct entry *tier_decode__take(struct tier_decoding *decoding, const struct entry *stub) {
    struct entry *value = decoding->value;
    if (value == NULL || !bytes_equal(entry_key(value), entry_key(stub)) ||
        entry_type(value) != entry_type(stub))
        return NULL;
    decoding->value = NULL;
    mem_exemption_end(&decoding->exemption);
    value = entry_set_expire(value, entry_expire_ms(stub));
    entry_copy_eviction_state(value, stub);
    return value;
}

void tier_decode__end(struct tier_decoding *decoding) {
    mem_exemption_end(&decoding->exemption);
    if (decoding->value != NULL)
        lazyfree_put(&decoding->tier->shard->engine.lazyfree, decoding->value);
}

void tier_decode__trim(struct tier *tier) {
    while (tier->decode.idle.count != 0)
        fiber_free(DYNARRAY_POP(&tier->decode.idle));
    DYNARRAY_DEINIT(&tier->decode.idle);
}
