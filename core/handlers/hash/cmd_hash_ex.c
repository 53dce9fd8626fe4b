/* cmd_hash_ex.c: HGETEX, HSETEX and HGETDEL.
 *
 * HSETEX is propagated as HSET if the fields get no TTL, otherwise as HSETEX with PXAT or KEEPTTL. An expire time in
 * the past deletes the fields, as if they had been set and had expired immediately.
 *
 * If a command finds the last field expired, the events are hexpired and del, where Redis has no hexpired. HSETEX with
 * FNX or KEEPTTL then starts a new key, as on a replica, where Redis keeps the key's TTL. */
#include "core/exec/command_counters.h"
#include "core/handlers/fields/cmd_fields_ttl.h"
#include "core/handlers/hash/cmd_hash.h"

/* ---- HGETEX, HGETDEL ---- */

/* Replies with the field's value or null, and returns whether the field exists. */
static inline bool reply_field(struct cmd_fields_batch *batch, size_t index, struct hash_item *item_out) {
    bool exists = cmd_fields_batch_find(batch, index, item_out);
    if (exists)
        resp_bulk(batch->kv->x->out, item_out->value);
    else
        resp_null(batch->kv->x->out);
    return exists;
}

/* HGETEX key [EX seconds | PX milliseconds | EXAT seconds | PXAT milliseconds | PERSIST] FIELDS numfields field
 * [field ...] */
void cmd_hgetex(struct exec *x) {
    static const struct cmd_fields_grammar grammar = {2, OPT_TIMES | OPT_PERSIST, 1};
    struct key_view kv;
    struct cmd_fields_args args;
    struct cmd_fields_ttl_update update;
    struct hash_item item;
    (void)key_open_write(x, x->argv[1], &kv);
    if (!key_check_type(&kv, VALUE_HASH) || !cmd_fields_args_parse(x, &grammar, &args))
        return;
    bool updates_ttl = args.seen != 0 && kv.entry != NULL;
    resp_array(x->out, args.fields.count);
    if (updates_ttl)
        cmd_fields_ttl_update_begin(&update, &kv, args.expire_ms, 0, args.fields);
    else
        cmd_fields_batch_begin(&update.batch, &kv, CMD_FIELDS_WRITE, args.fields);
    for (size_t i = 0; i < args.fields.count; i++)
        if (reply_field(&update.batch, i, &item) && updates_ttl)
            (void)cmd_fields_ttl_update_field(&update, &item);
    if (updates_ttl) {
        cmd_fields_ttl_update_end(&update);
        return;
    }
    hash_batch_end(&update.batch.hash);
    if (update.batch.expired.event.count > 0)
        cmd_fields_close(&kv, &update.batch.expired, NULL, NULL);
}

/* HGETDEL key FIELDS numfields field [field ...] */
void cmd_hgetdel(struct exec *x) {
    struct key_view kv;
    struct value_elements fields;
    struct cmd_fields_effect effect;
    struct cmd_fields_batch batch;
    struct hash_item item;
    struct field_event removed = {0};
    (void)key_open_write(x, x->argv[1], &kv);
    if (!key_check_type(&kv, VALUE_HASH) || !cmd_fields_parse(x, 2, &fields))
        return;
    resp_array(x->out, fields.count);
    cmd_fields_effect_begin(&effect, &kv, "HDEL", fields.count);
    cmd_fields_batch_begin(&batch, &kv, CMD_FIELDS_WRITE, fields);
    for (size_t i = 0; i < fields.count; i++) {
        if (!reply_field(&batch, i, &item))
            continue;
        cmd_fields_batch_remove(&batch);
        cmd_fields_effect_add(&effect, item.field);
        field_event_add(&removed, &kv, item.field);
    }
    hash_batch_end(&batch.hash);
    cmd_fields_effect_end(&effect, &kv, removed.count > 0);
    *effect_dirty_counter(&kv) += removed.count > 0 ? removed.count - 1 : 0;
    if (removed.count + batch.expired.event.count > 0)
        cmd_fields_close(&kv, &batch.expired, &removed, "hdel");
}

/* ---- HSETEX ---- */

enum { HSETEX_CONDITIONS = CMD_FIELDS_FNX | CMD_FIELDS_FXX };

struct hsetex_request {
    uint32_t seen;
    int64_t expire_ms; /* or HASH_NO_EXPIRE, HASH_KEEP_EXPIRE */
    struct cmd_hash_pairs pairs;
};

static bool hsetex_parse(struct exec *x, struct hsetex_request *r) {
    static const struct cmd_fields_grammar grammar = {
        2, OPT_TIMES | OPT_KEEPTTL | OPT_NX | OPT_XX | HSETEX_CONDITIONS, 2};
    struct cmd_fields_args args;
    if (!cmd_fields_args_parse(x, &grammar, &args))
        return false;
    r->seen = args.seen;
    r->expire_ms = args.seen & OPT_KEEPTTL ? HASH_KEEP_EXPIRE : args.expire_ms;
    r->pairs = (struct cmd_hash_pairs){(int)(args.fields.at - x->argv), args.fields.count};
    return true;
}

static struct value_elements hsetex_fields(const struct key_view *kv, const struct hsetex_request *r) {
    return (struct value_elements){&kv->x->argv[r->pairs.first], r->pairs.count, 2};
}

/* Returns whether the conditions on the key (Valkey's NX and XX) and on the fields are satisfied. With FNX, FXX or
 * KEEPTTL, first removes named fields that have expired. */
static bool hsetex_check_condition(struct key_view *kv, const struct hsetex_request *r,
                                   struct field_expiry *expired) {
    if (r->seen & (kv->entry != NULL ? OPT_NX : OPT_XX))
        return false;
    if ((r->seen & (HSETEX_CONDITIONS | OPT_KEEPTTL)) == 0)
        return true;
    struct cmd_fields_batch batch;
    struct hash_item item;
    bool is_met = true;
    cmd_fields_batch_begin(&batch, kv, CMD_FIELDS_WRITE, hsetex_fields(kv, r));
    for (size_t i = 0; is_met && i < r->pairs.count; i++)
        is_met = !(r->seen & (cmd_fields_batch_find(&batch, i, &item) ? CMD_FIELDS_FNX : CMD_FIELDS_FXX));
    hash_batch_end(&batch.hash);
    *expired = batch.expired;
    return is_met;
}

/* HSET key field value ..., or HSETEX key PXAT ms|KEEPTTL FIELDS count field value ... */
static void hsetex_effect(struct key_view *kv, const struct hsetex_request *r, size_t pairs) {
    char time[NUM_INT_TEXT_MAX];
    char count[NUM_INT_TEXT_MAX];
    struct cmd_fields_effect effect;
    cmd_fields_effect_begin(&effect, kv, r->expire_ms == HASH_NO_EXPIRE ? "HSET" : "HSETEX", 4 + 2 * pairs);
    if (r->expire_ms == HASH_KEEP_EXPIRE) {
        cmd_fields_effect_add(&effect, BYTES_LIT("KEEPTTL"));
    } else if (r->expire_ms != HASH_NO_EXPIRE) {
        cmd_fields_effect_add(&effect, BYTES_LIT("PXAT"));
        cmd_fields_effect_add(&effect, bytes_of(time, num_from_int(time, r->expire_ms)));
    }
    if (r->expire_ms != HASH_NO_EXPIRE) {
        cmd_fields_effect_add(&effect, BYTES_LIT("FIELDS"));
        cmd_fields_effect_add(&effect, bytes_of(count, num_from_uint(count, pairs)));
    }
    for (size_t i = 0; i < 2 * pairs; i++)
        cmd_fields_effect_add(&effect, kv->x->argv[r->pairs.first + (int)i]);
    cmd_fields_effect_end(&effect, kv, true);
    *effect_dirty_counter(kv) += pairs - 1;
}

/* Handles an expire time in the past by deleting the fields. Each counts as a change, even if it did not exist. */
static void hsetex_delete(struct key_view *kv, const struct hsetex_request *r) {
    struct cmd_fields_effect effect;
    cmd_fields_effect_begin(&effect, kv, "HDEL", r->pairs.count);
    if (kv->entry != NULL) {
        hash_enable_ttls(kv->entry); /* same encoding change as for a future time */
        cmd_hash_remove(kv, hsetex_fields(kv, r), NULL);
    }
    for (size_t i = 0; i < r->pairs.count; i++)
        cmd_fields_effect_add(&effect, kv->x->argv[r->pairs.first + 2 * (int)i]);
    cmd_fields_effect_end(&effect, kv, true);
    *effect_dirty_counter(kv) += r->pairs.count - 1;
    kv->x->engine->counters[COUNTER_expired_subkeys] += r->pairs.count;
    resp_int(kv->x->out, 1);
    bool existed = kv->entry != NULL;
    if (!existed)
        exec_event(kv, EVENT_NEW, "new");
    field_event_publish_pairs(kv, "hset", &kv->x->argv[r->pairs.first], r->pairs.count);
    field_event_publish_pairs(kv, "hdel", &kv->x->argv[r->pairs.first], r->pairs.count);
    cmd_fields_close(kv, NULL, NULL, NULL);
    if (!existed)
        exec_event(kv, EVENT_GENERIC, "del");
}

/* HSETEX key [NX | XX] [FNX | FXX] [EX seconds | PX milliseconds | EXAT seconds | PXAT milliseconds | KEEPTTL]
 *     FIELDS numfields field value [field value ...] */
void cmd_hsetex(struct exec *x) {
    struct key_view kv;
    struct hsetex_request r;
    struct field_expiry expired = {0};
    size_t added;
    if (!hsetex_parse(x, &r))
        return;
    (void)key_open_write(x, x->argv[1], &kv);
    if (!key_check_type(&kv, VALUE_HASH))
        return;
    bool is_met = hsetex_check_condition(&kv, &r, &expired);
    if (expired.event.count >
        0) /* an emptied hash goes with its TTL, as it does when the HDELs are replayed */
        cmd_fields_close(&kv, &expired, NULL, NULL);
    if (!is_met) {
        resp_int(x->out, 0);
        return;
    }
    bool has_ttl = (r.seen & OPT_TIMES) != 0;
    if (has_ttl && r.expire_ms <= exec_now_ms(x) && !exec_is_replay(x)) {
        hsetex_delete(&kv, &r);
        return;
    }
    size_t done = cmd_hash_put_pairs(&kv, &r.pairs, r.expire_ms, &added);
    if (done < r.pairs.count)
        cmd_reply_no_memory(x);
    else
        resp_int(x->out, 1);
    if (done == 0) {
        cmd_fields_close(&kv, NULL, NULL, NULL);
        return;
    }
    hsetex_effect(&kv, &r, done);
    field_event_publish_pairs(&kv, "hset", &x->argv[r.pairs.first], done);
    if (has_ttl)
        field_event_publish_pairs(&kv, "hexpire", &x->argv[r.pairs.first], done);
}
