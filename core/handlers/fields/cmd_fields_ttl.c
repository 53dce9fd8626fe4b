/* cmd_fields_ttl.c: the HEXPIRE and HTTL families and HPERSIST, and their counterparts for sets.
 *
 * All HEXPIRE variants are propagated as an unconditional HPEXPIREAT of the fields that changed. An expire time in
 * the past deletes the fields and propagates HDEL.
 *
 * An expired field that has not been removed yet counts as missing and gets no new TTL.
 * (Redis revives that of a hash.)
 *
 * Unlike in Redis, SEXPIRE and SPERSIST delete an expired member that they find, SRANDMEMBER never returns one, even on
 * a replica, and the DEBUG DIGEST of a set with TTLs is Basalt's own.
 *
 * The TTLs of set members, with their RDB forms, follow the documentation and source of Redis 8.12, and have not been
 * compared with a running server. A replica hides an expired member, and deletes it when its primary does. Expiry and
 * the commands for TTLs also name the members on the subkey channels. */
#include "core/handlers/fields/cmd_fields_ttl.h"

#include "core/exec/command_counters.h"

enum { EFFECT_EXTRA_ARGS = 3 /* time, FIELDS, the number of fields */ };
enum { HASH_TTL_NONE = -1, HASH_TTL_NO_FIELD = -2 };

/* ---- setting TTLs ---- */

enum { FIELD_MARK_BYTES = 2 }; /* what a listpack with TTLs needs for a field that has none */

/* Estimates what the TTL encoding adds to a hash, including the copy of shared names. */
static uint64_t ttl_encoding_bytes(const struct entry *e) {
    return hash_has_ttls(e) || hash_is_table(e)
               ? 0
               : hash_shared_name_bytes(e) + hash_count(e) * FIELD_MARK_BYTES;
}

void cmd_fields_ttl_update_begin(struct cmd_fields_ttl_update *update, struct key_view *kv, int64_t expire_ms,
                                 uint32_t condition, struct value_elements fields) {
    const struct field_kind *kind = field_kind_of(kv->entry);
    bool has_ttl = expire_ms != HASH_NO_EXPIRE;
    update->expire_ms = expire_ms;
    update->condition = condition;
    update->changed = (struct field_event){0};
    update->is_past = has_ttl && expire_ms <= exec_now_ms(kv->x) && !exec_is_replay(kv->x);
    update->change = update->is_past ? &kind->remove : has_ttl ? &kind->expire : &kind->persist;
    cmd_fields_effect_begin(&update->effect, kv, update->change->command, fields.count + EFFECT_EXTRA_ARGS);
    /* As in Redis, a time in the past also switches the hash to a TTL encoding, unless there is no memory for that. */
    if (has_ttl && kind->type == VALUE_HASH &&
        (!update->is_past || ttl_encoding_bytes(kv->entry) <= engine_room_bytes(kv->x->engine, kv->db)))
        hash_enable_ttls(kv->entry);
    cmd_fields_batch_begin(&update->batch, kv, CMD_FIELDS_WRITE, fields);
    if (update->is_past)
        return;
    if (has_ttl)
        cmd_fields_effect_add(&update->effect, BYTES_NONE); /* filled in at the end, like numfields */
    cmd_fields_effect_add(&update->effect, bytes_cstr(kind->keyword));
    update->count_at = (size_t)update->effect.argc;
    cmd_fields_effect_add(&update->effect, BYTES_NONE);
}

static bool is_condition_met(const struct cmd_fields_ttl_update *update, int64_t current_ms) {
    bool has_none = current_ms == HASH_NO_EXPIRE;
    if (update->expire_ms == HASH_NO_EXPIRE)
        return !has_none;
    switch (update->condition) {
    case OPT_NX: return has_none;
    case OPT_XX: return !has_none;
    case OPT_GT: return !has_none && update->expire_ms > current_ms;
    case OPT_LT: return has_none || update->expire_ms < current_ms;
    default: return true;
    }
}

enum cmd_fields_ttl_result cmd_fields_ttl_update_field(struct cmd_fields_ttl_update *update,
                                                       const struct hash_item *item) {
    struct key_view *kv = update->batch.kv;
    if (!is_condition_met(update, item->expire_ms))
        return CMD_FIELDS_NOT_MET;
    if (update->is_past) {
        cmd_fields_batch_remove(&update->batch);
        kv->x->engine->counters[COUNTER_expired_subkeys] +=
            entry_type(kv->entry) == VALUE_HASH; /* as in Redis */
    } else {
        cmd_fields_batch_set_expire(&update->batch, update->expire_ms);
    }
    cmd_fields_effect_add(&update->effect, item->field);
    field_event_add(&update->changed, kv, item->field);
    return update->is_past ? CMD_FIELDS_DELETED : CMD_FIELDS_TTL_UPDATED;
}

void cmd_fields_ttl_update_end(struct cmd_fields_ttl_update *update) {
    char time[NUM_INT_TEXT_MAX];
    char count[NUM_INT_TEXT_MAX];
    bool has_ttl = update->expire_ms != HASH_NO_EXPIRE;
    struct key_view *kv = update->batch.kv;
    hash_batch_end(&update->batch.hash);
    if (!update->is_past)
        update->effect.argv[update->count_at] = bytes_of(count, num_from_uint(count, update->changed.count));
    if (!update->is_past && has_ttl)
        update->effect.argv[2] = bytes_of(time, num_from_int(time, update->expire_ms));
    cmd_fields_effect_end(&update->effect, kv, update->changed.count > 0);
    /* Redis counts HPERSIST as one change. */
    if ((has_ttl || entry_type(kv->entry) == VALUE_SET) && update->changed.count > 0)
        *effect_dirty_counter(kv) += update->changed.count - 1;
    cmd_fields_close(kv, &update->batch.expired, &update->changed, update->change->event);
}

/* Updates the fields of an open key, which may be missing, and replies with the result for each. */
static void update_fields(struct key_view *kv, int64_t expire_ms, uint32_t condition,
                          struct value_elements fields) {
    struct resp_out *out = kv->x->out;
    struct cmd_fields_ttl_update update;
    struct hash_item item;
    resp_array(out, fields.count);
    if (kv->entry == NULL) {
        for (size_t i = 0; i < fields.count; i++)
            resp_int(out, CMD_FIELDS_NO_FIELD);
        return;
    }
    cmd_fields_ttl_update_begin(&update, kv, expire_ms, condition, fields);
    for (size_t i = 0; i < fields.count; i++) {
        enum cmd_fields_ttl_result result = cmd_fields_batch_find(&update.batch, i, &item)
                                                ? cmd_fields_ttl_update_field(&update, &item)
                                                : CMD_FIELDS_NO_FIELD;
        resp_int(out, result == CMD_FIELDS_NOT_MET && expire_ms == HASH_NO_EXPIRE ? HASH_TTL_NONE : result);
    }
    cmd_fields_ttl_update_end(&update);
}

/* The HEXPIRE family: key time [NX | XX | GT | LT] FIELDS numfields field [field ...] */
static void expire_fields(struct exec *x, uint32_t unit) {
    static const struct cmd_fields_grammar grammar = {3, OPT_NX | OPT_XX | OPT_GT | OPT_LT, 1};
    struct key_view kv;
    struct cmd_fields_args args;
    int64_t expire_ms;
    (void)key_open_write(x, x->argv[1], &kv);
    if (!key_check_type(&kv, field_kind_of_command(x)->type) ||
        !cmd_fields_parse_time(x, 2, unit, &expire_ms))
        return;
    if (cmd_fields_args_parse(x, &grammar, &args))
        update_fields(&kv, expire_ms, args.seen, args.fields);
}

void cmd_fields_expire(struct exec *x) {
    expire_fields(x, OPT_EX);
}

void cmd_fields_pexpire(struct exec *x) {
    expire_fields(x, OPT_PX);
}

void cmd_fields_expireat(struct exec *x) {
    expire_fields(x, OPT_EXAT);
}

void cmd_fields_pexpireat(struct exec *x) {
    expire_fields(x, OPT_PXAT);
}

/* ---- reading TTLs ---- */

/* The HTTL family: key FIELDS numfields field [field ...]. Replies with (expire time - base_ms) / unit_ms for each
 * field, rounded up. */
static void reply_ttls(struct exec *x, int64_t base_ms, int64_t unit_ms) {
    struct key_view kv;
    struct value_elements fields;
    struct hash_item item;
    struct cmd_fields_batch batch;
    (void)key_open_read(x, x->argv[1], &kv);
    if (!key_check_type(&kv, field_kind_of_command(x)->type) || !cmd_fields_parse(x, 2, &fields))
        return;
    resp_array(x->out, fields.count);
    cmd_fields_batch_begin(&batch, &kv, CMD_FIELDS_READ, fields);
    for (size_t i = 0; i < fields.count; i++) {
        if (!cmd_fields_batch_peek(&batch, i, &item) || field_expiry_is_past(x, item.expire_ms))
            resp_int(x->out, HASH_TTL_NO_FIELD);
        else if (item.expire_ms == HASH_NO_EXPIRE)
            resp_int(x->out, HASH_TTL_NONE);
        else
            resp_int(x->out, (item.expire_ms - base_ms + unit_ms - 1) / unit_ms);
    }
    hash_batch_end(&batch.hash);
}

void cmd_fields_ttl(struct exec *x) {
    reply_ttls(x, exec_now_ms(x), 1000);
}

void cmd_fields_pttl(struct exec *x) {
    reply_ttls(x, exec_now_ms(x), 1);
}

void cmd_fields_expiretime(struct exec *x) {
    reply_ttls(x, 0, 1000);
}

void cmd_fields_pexpiretime(struct exec *x) {
    reply_ttls(x, 0, 1);
}

/* ---- removing TTLs ---- */

/* HPERSIST key FIELDS numfields field [field ...] */
void cmd_fields_persist(struct exec *x) {
    struct key_view kv;
    struct value_elements fields;
    (void)key_open_write(x, x->argv[1], &kv);
    if (key_check_type(&kv, field_kind_of_command(x)->type) && cmd_fields_parse(x, 2, &fields))
        update_fields(&kv, HASH_NO_EXPIRE, 0, fields);
}
