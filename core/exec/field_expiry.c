/* field_expiry.c: removes expired hash fields. For the members of a set, read SREM for HDEL.
 *
 * Expiry is propagated as an explicit HDEL, so replay does not depend on the clock. Active expiry batches the fields
 * of one step into one HDEL to avoid repeating the key name for each.
 *
 *   I1  A field's HDEL is emitted before its removal or in the same step.
 *   I2  An emptied hash is deleted before any other command can see it. No DEL is needed, because replaying the last
 *       HDEL deletes the key. */
#include "core/exec/field_expiry.h"
#include "core/exec/command_counters.h"

enum { FIELD_EXPIRY_STEP = 64, FIELD_PURGE_STEP = 4096, FIELD_PURGE_WORK = 100 };

bool field_expiry_reader_may_delete(const struct key_view *kv) {
    return kv->lent == NULL && !kv->x->is_lazy_expiry_paused && !kv->x->engine->is_replica;
}

/* Propagates the collected fields as one HDEL. */
static void flush_expired(struct effect_batch *fields, struct key_view *kv) {
    struct bytes *argv = effect_batch_argv(fields, field_kind_of(kv->entry)->remove.command, kv->key);
    effect_put_implicit(kv, (int)(2 + fields->count), argv);
    mem_free(argv);
    kv->x->engine->counters[COUNTER_expired_subkeys] += fields->count;
    effect_batch_clear(fields);
}

static void add_expired(struct field_expiry *expiry, struct key_view *kv, struct bytes field,
                        size_t per_effect) {
    field_event_add(&expiry->event, kv, field);
    effect_batch_add(&expiry->unsent, field);
    if (expiry->unsent.count >= effect_batch_min(per_effect, kv->key.len))
        flush_expired(&expiry->unsent, kv);
}

void field_expiry_add(struct field_expiry *expiry, struct key_view *kv, struct bytes field) {
    add_expired(expiry, kv, field, 1);
}

void field_expiry_end(struct field_expiry *expiry, struct key_view *kv) {
    if (expiry->unsent.count != 0)
        flush_expired(&expiry->unsent, kv); /* I1 */
    buf_deinit(&expiry->unsent.text);
    field_event_publish(&expiry->event, kv, field_kind_of(kv->entry)->expired_event);
}

struct expiry_visit {
    struct field_expiry *expiry;
    struct key_view *kv;
};

static void collect_expired(void *ctx, const struct hash_item *item) {
    const struct expiry_visit *visit = ctx;
    add_expired(visit->expiry, visit->kv, item->field, FIELD_EXPIRY_STEP);
}

/* Removes all expired fields of `e`, unless the command is stopped first. */
static void remove_in_steps(struct exec *x, struct entry *e, struct hash_visitor visitor) {
    bool is_done;
    do
        is_done = hash_remove_expired(e, exec_local_ms(x->engine), FIELD_PURGE_STEP, visitor);
    while (!is_done && exec_spend(x, FIELD_PURGE_STEP * FIELD_PURGE_WORK));
}

static void ignore_expired([[maybe_unused]] void *ctx, [[maybe_unused]] const struct hash_item *item) {
}

void field_expiry_purge_copy(struct exec *x, struct entry *copy) {
    remove_in_steps(x, copy, (struct hash_visitor){ignore_expired, NULL});
}

void field_expiry_purge(struct key_view *kv) {
    struct field_expiry expired = {0};
    struct expiry_visit visit = {&expired, kv};
    if (!exec_is_replay(kv->x))
        remove_in_steps(kv->x, kv->entry, (struct hash_visitor){collect_expired, &visit});
    if (expired.event.count == 0)
        return;
    key_swap(kv, kv->entry);
    field_expiry_end(&expired, kv);
    if (hash_count(kv->entry) > 0)
        return;
    key_delete(kv); /* I2 */
    exec_event(kv, EVENT_GENERIC, "del");
}

bool field_expiry_step(struct exec *x, int db, struct entry *e, uint64_t hash) {
    struct key_view kv = {.x = x, .key = entry_key(e), .hash = hash, .db = db, .entry = e};
    struct field_expiry expired = {0};
    struct expiry_visit visit = {&expired, &kv};
    (void)hash_remove_expired(e, x->engine->now_ms, effect_batch_min(FIELD_EXPIRY_STEP, kv.key.len),
                              (struct hash_visitor){collect_expired, &visit});
    if (expired.event.count == 0)
        return false;
    field_expiry_end(&expired, &kv);
    if (hash_count(e) > 0)
        return false;
    exec_event(&kv, EVENT_GENERIC, "del"); /* I2: the caller removes it at once */
    return true;
}
