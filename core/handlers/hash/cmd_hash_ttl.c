/* cmd_hash_ttl.c: hash field TTL commands: the HEXPIRE and HTTL families, and HPERSIST.
 *
 * All HEXPIRE variants are propagated as an unconditional HPEXPIREAT of the fields that changed. An expire time in
 * the past deletes the fields and propagates HDEL.
 *
 * An expired field that has not been removed yet counts as missing and gets no new TTL. (Redis revives it.) */
#include "core/handlers/hash/cmd_hash_ttl.h"

#include "core/handlers/cmd_memory.h"

enum { EFFECT_EXTRA_ARGS = 3 /* time, FIELDS, the number of fields */ };
enum { HASH_TTL_NONE = -1, HASH_TTL_NO_FIELD = -2 };

/* The latest time that a client may give a field: Redis reserves two of the time's 48 bits. RESTORE and RDB files may
 * use all 48, so a replayed effect may too. */
#define CLIENT_EXPIRE_MS_MAX (HASH_EXPIRE_MS_MAX >> 2)

/* ---- arguments ---- */

bool cmd_hash_fields(struct exec *x, int at, struct value_elements *fields_out) {
    int64_t count;
    *fields_out = (struct value_elements){0};
    if (at + 1 >= x->argc) {
        cmd_reply_arity(x);
        return false;
    }
    if (!bytes_is_word(x->argv[at], "fields")) {
        resp_error(x->out,
                   BYTES_LIT("ERR Mandatory argument FIELDS is missing or not at the right position"));
        return false;
    }
    if (!num_parse_int(x->argv[at + 1], &count) || count < 1) {
        resp_error(x->out, BYTES_LIT("ERR Number of fields must be a positive integer"));
        return false;
    }
    if (count != x->argc - at - 2) {
        resp_error(x->out, BYTES_LIT("ERR The `numfields` parameter must match the number of arguments"));
        return false;
    }
    *fields_out = (struct value_elements){&x->argv[at + 2], (size_t)count, 1};
    return true;
}

bool cmd_hash_expire_at(struct exec *x, int i, uint32_t bit, int64_t *expire_ms_out) {
    bool is_seconds = bit == OPT_EX || bit == OPT_EXAT;
    int64_t base_ms = bit == OPT_EX || bit == OPT_PX ? exec_now_ms(x) : 0;
    int64_t max_ms = exec_is_replay(x) ? HASH_EXPIRE_MS_MAX : CLIENT_EXPIRE_MS_MAX;
    int64_t time;
    *expire_ms_out = HASH_NO_EXPIRE;
    if (!cmd_arg_int(x, i, &time))
        return false;
    if (time < 0) {
        resp_error(x->out, BYTES_LIT("ERR invalid expire time, must be >= 0"));
        return false;
    }
    if ((is_seconds && !num_mul(time, 1000, &time)) || time > max_ms - base_ms) {
        opts_reply_expire_error(x);
        return false;
    }
    *expire_ms_out = time + base_ms;
    return true;
}

/* ---- setting TTLs ---- */

enum {
    FIELD_TTL_BYTES = 16, /* about what a TTL adds to a field */
    FIELD_MARK_BYTES = 2, /* what a listpack with TTLs needs for a field that has none */
};

/* Estimates what the TTL encoding adds to a hash, including the copy of shared names. */
static uint64_t ttl_encoding_bytes(const struct entry *e) {
    return hash_has_ttls(e) || hash_is_table(e)
               ? 0
               : hash_shared_name_bytes(e) + hash_count(e) * FIELD_MARK_BYTES;
}

bool cmd_hash_ttl_check_room(const struct key_view *kv, int64_t expire_ms, struct value_elements fields) {
    if (kv->entry == NULL || expire_ms == HASH_NO_EXPIRE || expire_ms <= exec_now_ms(kv->x))
        return true;
    uint64_t bytes = ttl_encoding_bytes(kv->entry);
    if (LIKELY(bytes + fields.count * FIELD_TTL_BYTES <= cmd_memory_room_with_overdraft(kv->x)))
        return true;
    struct hash_item item;
    for (size_t i = 0; i < fields.count; i++) /* changing a TTL adds nothing */
        if (hash_find(kv->entry, fields.at[i * fields.stride], &item) && item.expire_ms == HASH_NO_EXPIRE)
            bytes += FIELD_TTL_BYTES;
    return cmd_memory_may_overdraw(kv->x, bytes);
}

void cmd_hash_ttl_update_begin(struct cmd_hash_ttl_update *update, struct key_view *kv, int64_t expire_ms,
                               uint32_t condition, struct value_elements fields) {
    bool has_ttl = expire_ms != HASH_NO_EXPIRE;
    update->expire_ms = expire_ms;
    update->condition = condition;
    update->changed = (struct field_event){0};
    update->is_past = has_ttl && expire_ms <= exec_now_ms(kv->x) && !exec_is_replay(kv->x);
    const char *name = update->is_past ? "HDEL" : has_ttl ? "HPEXPIREAT" : "HPERSIST";
    cmd_hash_effect_begin(&update->effect, kv, name, fields.count + EFFECT_EXTRA_ARGS);
    /* As in Redis, a time in the past also switches the hash to a TTL encoding, unless there is no memory for that. */
    if (has_ttl && (!update->is_past || ttl_encoding_bytes(kv->entry) <= engine_room_bytes(kv->x->engine, 0)))
        hash_enable_ttls(kv->entry);
    cmd_hash_batch_begin(&update->batch, kv, CMD_HASH_WRITE, fields);
    if (update->is_past)
        return;
    if (has_ttl)
        cmd_hash_effect_add(&update->effect, BYTES_NONE); /* filled in at the end, like numfields */
    cmd_hash_effect_add(&update->effect, BYTES_LIT("FIELDS"));
    update->count_at = (size_t)update->effect.argc;
    cmd_hash_effect_add(&update->effect, BYTES_NONE);
}

static bool is_condition_met(const struct cmd_hash_ttl_update *update, int64_t current_ms) {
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

enum cmd_hash_ttl_result cmd_hash_ttl_update_field(struct cmd_hash_ttl_update *update,
                                                   const struct hash_item *item) {
    struct key_view *kv = update->batch.kv;
    if (!is_condition_met(update, item->expire_ms))
        return CMD_HASH_NOT_MET;
    if (update->is_past) {
        hash_batch_remove(&update->batch.hash);
        kv->x->engine->stats.expired_fields++;
    } else {
        hash_batch_set_expire(&update->batch.hash, update->expire_ms);
    }
    cmd_hash_effect_add(&update->effect, item->field);
    field_event_add(&update->changed, kv, item->field);
    return update->is_past ? CMD_HASH_DELETED : CMD_HASH_TTL_UPDATED;
}

void cmd_hash_ttl_update_end(struct cmd_hash_ttl_update *update) {
    char time[NUM_INT_TEXT_MAX];
    char count[NUM_INT_TEXT_MAX];
    bool has_ttl = update->expire_ms != HASH_NO_EXPIRE;
    const char *event = update->is_past ? "hdel" : has_ttl ? "hexpire" : "hpersist";
    struct key_view *kv = update->batch.kv;
    hash_batch_end(&update->batch.hash);
    if (!update->is_past)
        update->effect.argv[update->count_at] = bytes_of(count, num_from_uint(count, update->changed.count));
    if (!update->is_past && has_ttl)
        update->effect.argv[2] = bytes_of(time, num_from_int(time, update->expire_ms));
    cmd_hash_effect_end(&update->effect, kv, update->changed.count > 0);
    if (has_ttl && update->changed.count > 0)
        *effect_dirty_counter(kv) += update->changed.count - 1;
    cmd_hash_close(kv, &update->batch.expired, &update->changed, event);
}

/* Updates the fields of an open key, which may be missing, and replies with the result for each. */
static void update_fields(struct key_view *kv, int64_t expire_ms, uint32_t condition,
                          struct value_elements fields) {
    struct resp_out *out = kv->x->out;
    struct cmd_hash_ttl_update update;
    struct hash_item item;
    if (!cmd_hash_ttl_check_room(kv, expire_ms, fields))
        return;
    resp_array(out, fields.count);
    if (kv->entry == NULL) {
        for (size_t i = 0; i < fields.count; i++)
            resp_int(out, CMD_HASH_NO_FIELD);
        return;
    }
    cmd_hash_ttl_update_begin(&update, kv, expire_ms, condition, fields);
    for (size_t i = 0; i < fields.count; i++) {
        enum cmd_hash_ttl_result result = cmd_hash_batch_find(&update.batch, i, &item)
                                              ? cmd_hash_ttl_update_field(&update, &item)
                                              : CMD_HASH_NO_FIELD;
        resp_int(out, result == CMD_HASH_NOT_MET && expire_ms == HASH_NO_EXPIRE ? HASH_TTL_NONE : result);
    }
    cmd_hash_ttl_update_end(&update);
}

/* The HEXPIRE family: key time [NX | XX | GT | LT] FIELDS numfields field [field ...] */
static void expire_fields(struct exec *x, uint32_t unit) {
    static const struct cmd_hash_grammar grammar = {3, OPT_NX | OPT_XX | OPT_GT | OPT_LT, 1,
                                                    "ERR Parameter `numFields` should be greater than 0"};
    struct key_view kv;
    struct cmd_hash_args args;
    int64_t expire_ms;
    (void)key_open_write(x, x->argv[1], &kv);
    if (!key_check_type(&kv, VALUE_HASH) || !cmd_hash_expire_at(x, 2, unit, &expire_ms))
        return;
    if (cmd_hash_args_parse(x, &grammar, &args))
        update_fields(&kv, expire_ms, args.seen, args.fields);
}

void cmd_hexpire(struct exec *x) {
    expire_fields(x, OPT_EX);
}

void cmd_hpexpire(struct exec *x) {
    expire_fields(x, OPT_PX);
}

void cmd_hexpireat(struct exec *x) {
    expire_fields(x, OPT_EXAT);
}

void cmd_hpexpireat(struct exec *x) {
    expire_fields(x, OPT_PXAT);
}

/* ---- reading TTLs ---- */

/* The HTTL family: key FIELDS numfields field [field ...]. Replies with (expire time - base_ms) / unit_ms for each
 * field, rounded up. */
static void reply_ttls(struct exec *x, int64_t base_ms, int64_t unit_ms) {
    struct key_view kv;
    struct value_elements fields;
    struct hash_item item;
    struct cmd_hash_batch batch;
    (void)key_open_read(x, x->argv[1], &kv);
    if (!key_check_type(&kv, VALUE_HASH) || !cmd_hash_fields(x, 2, &fields))
        return;
    resp_array(x->out, fields.count);
    cmd_hash_batch_begin(&batch, &kv, CMD_HASH_READ, fields);
    for (size_t i = 0; i < fields.count; i++) {
        if (!hash_batch_find(&batch.hash, hash_batch_field(&batch.hash, i), &item) ||
            field_expiry_is_past(x, item.expire_ms))
            resp_int(x->out, HASH_TTL_NO_FIELD);
        else if (item.expire_ms == HASH_NO_EXPIRE)
            resp_int(x->out, HASH_TTL_NONE);
        else
            resp_int(x->out, (item.expire_ms - base_ms + unit_ms - 1) / unit_ms);
    }
    hash_batch_end(&batch.hash);
}

void cmd_httl(struct exec *x) {
    reply_ttls(x, exec_now_ms(x), 1000);
}

void cmd_hpttl(struct exec *x) {
    reply_ttls(x, exec_now_ms(x), 1);
}

void cmd_hexpiretime(struct exec *x) {
    reply_ttls(x, 0, 1000);
}

void cmd_hpexpiretime(struct exec *x) {
    reply_ttls(x, 0, 1);
}

/* ---- removing TTLs ---- */

/* HPERSIST key FIELDS numfields field [field ...] */
void cmd_hpersist(struct exec *x) {
    struct key_view kv;
    struct value_elements fields;
    (void)key_open_write(x, x->argv[1], &kv);
    if (key_check_type(&kv, VALUE_HASH) && cmd_hash_fields(x, 2, &fields))
        update_fields(&kv, HASH_NO_EXPIRE, 0, fields);
}
