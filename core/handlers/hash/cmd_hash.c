/* cmd_hash.c: per-field hash commands (HSET, HGET, HDEL, HINCRBY and variants), HLEN, and the shared helpers.
 *
 * Commands are propagated verbatim, except HINCRBYFLOAT, which propagates the resulting value and expire time. An
 * expired field is deleted with its own HDEL before an increment, so that replay also starts from zero. */
#include "core/handlers/hash/cmd_hash.h"
#include "core/exec/databases.h"

#include <math.h>

/* ---- setting ---- */

size_t cmd_hash_fill(const struct key_view *kv, struct entry *e, const struct cmd_hash_pairs *pairs,
                     int64_t expire_ms, size_t *added_out) {
    struct hash_limits limits = cmd_fields_hash_limits(kv);
    const struct bytes *args = &kv->x->argv[pairs->first];
    struct hash_batch batch;
    size_t done = 0;
    *added_out = 0;
    hash_reserve(e, &limits, pairs->count);
    hash_batch_begin(&batch, e, &limits, (struct value_elements){args, pairs->count, 2});
    for (; done < pairs->count; done++) {
        enum hash_result result =
            hash_batch_put(&batch, hash_batch_field(&batch, done), args[2 * done + 1], expire_ms);
        if (UNLIKELY(result == HASH_NO_MEMORY))
            break;
        *added_out += result == HASH_ADDED;
    }
    hash_batch_end(&batch);
    return done;
}

size_t cmd_hash_put_pairs(struct key_view *kv, const struct cmd_hash_pairs *pairs, int64_t expire_ms,
                          size_t *added_out) {
    struct entry *e = kv->entry != NULL ? kv->entry : hash_new_entry(kv->key);
    size_t done;
    if (pairs->count == 1) {
        struct hash_limits limits = cmd_fields_hash_limits(kv);
        const struct bytes *pair = &kv->x->argv[pairs->first];
        enum hash_result result = hash_put(e, &limits, pair[0], pair[1], expire_ms);
        *added_out = result == HASH_ADDED;
        done = result != HASH_NO_MEMORY;
    } else {
        done = cmd_hash_fill(kv, e, pairs, expire_ms, added_out);
    }
    if (kv->entry != NULL)
        key_swap(kv, e);
    else if (LIKELY(done > 0))
        key_put(kv, e);
    else
        entry_free(e);
    return done;
}

/* HSET and HMSET. If memory runs out, the pairs already set are kept and propagated. */
static void set_pairs(struct exec *x, bool is_count_replied) {
    struct key_view kv;
    size_t added;
    if (x->argc % 2 != 0) {
        cmd_reply_arity(x);
        return;
    }
    (void)key_open_write(x, x->argv[1], &kv);
    if (!key_check_type(&kv, VALUE_HASH))
        return;
    struct cmd_hash_pairs pairs = {2, (size_t)(x->argc - 2) / 2};
    size_t done = cmd_hash_put_pairs(&kv, &pairs, HASH_NO_EXPIRE, &added);
    if (UNLIKELY(done < pairs.count))
        cmd_reply_no_memory(x);
    else if (is_count_replied)
        resp_int(x->out, (int64_t)added);
    else
        resp_ok(x->out);
    if (UNLIKELY(done == 0))
        return;
    effect_put(&kv, 2 + 2 * (int)done, x->argv);
    *effect_dirty_counter(&kv) += done - 1;
    field_event_publish_pairs(&kv, "hset", &x->argv[2], done);
}

/* HSET key field value [field value ...] */
void cmd_hset(struct exec *x) {
    set_pairs(x, true);
}

/* HMSET key field value [field value ...] */
void cmd_hmset(struct exec *x) {
    set_pairs(x, false);
}

/* Sets one field, creating the hash if needed. Returns false after replying with an OOM error. */
static bool put_one(struct key_view *kv, struct bytes field, struct bytes value, int64_t expire_ms) {
    struct hash_limits limits = cmd_fields_hash_limits(kv);
    struct entry *e = kv->entry != NULL ? kv->entry : hash_new_entry(kv->key);
    bool is_put = hash_put(e, &limits, field, value, expire_ms) != HASH_NO_MEMORY;
    if (kv->entry != NULL)
        key_swap(kv, e);
    else if (LIKELY(is_put))
        key_put(kv, e);
    else
        entry_free(e);
    if (UNLIKELY(!is_put))
        cmd_reply_no_memory(kv->x);
    return is_put;
}

/* HSETNX key field value */
void cmd_hsetnx(struct exec *x) {
    struct key_view kv;
    struct hash_item item;
    (void)key_open_write(x, x->argv[1], &kv);
    if (!key_check_type(&kv, VALUE_HASH))
        return;
    if (cmd_fields_find(&kv, x->argv[2], CMD_FIELDS_WRITE, &item)) {
        resp_int(x->out, 0);
        return;
    }
    if (!put_one(&kv, x->argv[2], x->argv[3], HASH_NO_EXPIRE))
        return;
    resp_int(x->out, 1);
    effect_put_verbatim(&kv);
    field_event_publish_pairs(&kv, "hset", &x->argv[2], 1);
}

/* ---- increments ---- */

/* HINCRBY key field increment */
void cmd_hincrby(struct exec *x) {
    struct key_view kv;
    struct hash_item item;
    int64_t by;
    int64_t value = 0;
    if (!cmd_arg_int(x, 3, &by))
        return;
    (void)key_open_write(x, x->argv[1], &kv);
    if (!key_check_type(&kv, VALUE_HASH))
        return;
    if (cmd_fields_find(&kv, x->argv[2], CMD_FIELDS_WRITE, &item) && !num_parse_int(item.value, &value)) {
        resp_err(x->out, REPLY_ERR_HASH_NOT_INT);
        return;
    }
    if (!num_add(value, by, &value)) {
        resp_err(x->out, REPLY_ERR_INCR_OVERFLOW);
        return;
    }
    char text[NUM_INT_TEXT_MAX];
    if (!put_one(&kv, x->argv[2], bytes_of(text, num_from_int(text, value)), HASH_KEEP_EXPIRE))
        return;
    resp_int(x->out, value);
    effect_put_verbatim(&kv);
    field_event_publish_pairs(&kv, "hincrby", &x->argv[2], 1);
}

/* Propagates the field's new value as HSET, or as HSETEX if it has a TTL. */
static void effect_field(struct key_view *kv, struct bytes field, struct bytes value, int64_t expire_ms) {
    char text[NUM_INT_TEXT_MAX];
    if (expire_ms == HASH_NO_EXPIRE) {
        struct bytes argv[4] = {BYTES_LIT("HSET"), kv->key, field, value};
        effect_put(kv, 4, argv);
        return;
    }
    struct bytes argv[8] = {BYTES_LIT("HSETEX"),
                            kv->key,
                            BYTES_LIT("PXAT"),
                            BYTES_NONE,
                            BYTES_LIT("FIELDS"),
                            BYTES_LIT("1"),
                            field,
                            value};
    argv[3] = bytes_of(text, num_from_int(text, expire_ms));
    effect_put(kv, 8, argv);
}

/* HINCRBYFLOAT key field increment */
void cmd_hincrbyfloat(struct exec *x) {
    struct key_view kv;
    struct hash_item item;
    long double by;
    long double value = 0;
    if (!num_parse_longdouble(x->argv[3], &by)) {
        resp_err(x->out, REPLY_ERR_NOT_FLOAT);
        return;
    }
    if (!isfinite(by)) {
        resp_err(x->out, REPLY_ERR_NAN_OR_INF);
        return;
    }
    (void)key_open_write(x, x->argv[1], &kv);
    if (!key_check_type(&kv, VALUE_HASH))
        return;
    bool exists = cmd_fields_find(&kv, x->argv[2], CMD_FIELDS_WRITE, &item);
    if (exists && !num_parse_longdouble(item.value, &value)) {
        resp_err(x->out, REPLY_ERR_HASH_NOT_FLOAT);
        return;
    }
    int64_t expire_ms = exists ? item.expire_ms : HASH_NO_EXPIRE;
    value += by;
    if (!isfinite(value)) {
        resp_err(x->out, REPLY_ERR_INCR_NAN);
        return;
    }
    char text[NUM_DOUBLE_TEXT_MAX];
    struct bytes result = bytes_of(text, num_from_longdouble(text, value));
    if (!put_one(&kv, x->argv[2], result, HASH_KEEP_EXPIRE))
        return;
    resp_bulk(x->out, result);
    effect_field(&kv, x->argv[2], result, expire_ms);
    field_event_publish_pairs(&kv, "hincrbyfloat", &x->argv[2], 1);
}

/* ---- reading ---- */

/* HGET key field */
void cmd_hget(struct exec *x) {
    struct key_view kv;
    struct hash_item item;
    (void)key_open_read(x, x->argv[1], &kv);
    if (!key_check_type(&kv, VALUE_HASH))
        return;
    if (cmd_fields_find(&kv, x->argv[2], CMD_FIELDS_READ, &item))
        resp_bulk(x->out, item.value);
    else
        resp_null(x->out);
}

/* HMGET key field [field ...] */
void cmd_hmget(struct exec *x) {
    struct key_view kv;
    struct hash_item item;
    struct cmd_fields_batch batch;
    size_t count = (size_t)x->argc - 2;
    (void)key_open_read(x, x->argv[1], &kv);
    if (!key_check_type(&kv, VALUE_HASH))
        return;
    resp_array(x->out, count);
    cmd_fields_batch_begin(&batch, &kv, CMD_FIELDS_READ, (struct value_elements){&x->argv[2], count, 1});
    for (size_t i = 0; i < count; i++) {
        if (cmd_fields_batch_find(&batch, i, &item))
            resp_bulk(x->out, item.value);
        else
            resp_null(x->out);
    }
    hash_batch_end(&batch.hash);
    if (UNLIKELY(batch.expired.event.count > 0))
        cmd_fields_close(&kv, &batch.expired, NULL, NULL);
}

/* HSTRLEN key field */
void cmd_hstrlen(struct exec *x) {
    struct key_view kv;
    struct hash_item item;
    (void)key_open_read(x, x->argv[1], &kv);
    if (key_check_type(&kv, VALUE_HASH))
        resp_int(x->out,
                 cmd_fields_find(&kv, x->argv[2], CMD_FIELDS_READ, &item) ? (int64_t)item.value.len : 0);
}

/* HEXISTS key field */
void cmd_hexists(struct exec *x) {
    struct key_view kv;
    struct hash_item item;
    (void)key_open_read(x, x->argv[1], &kv);
    if (key_check_type(&kv, VALUE_HASH))
        resp_int(x->out, cmd_fields_find(&kv, x->argv[2], CMD_FIELDS_READ, &item) ? 1 : 0);
}

/* HLEN key. As in Redis, this counts expired fields that have not been removed yet. */
void cmd_hlen(struct exec *x) {
    struct key_view kv;
    bool exists = key_open_read(x, x->argv[1], &kv);
    if (key_check_type(&kv, VALUE_HASH))
        resp_int(x->out, exists ? (int64_t)hash_count(kv.entry) : 0);
}

/* ---- deleting ---- */

void cmd_hash_remove(struct key_view *kv, struct value_elements fields, struct field_event *removed) {
    if (fields.count == 1) {
        if (hash_remove(kv->entry, databases_hash_names(key_engine(kv), kv->db), fields.at[0]) &&
            removed != NULL)
            field_event_add(removed, kv, fields.at[0]);
        return;
    }
    struct hash_limits limits = cmd_fields_hash_limits(kv);
    struct hash_batch batch;
    hash_batch_begin(&batch, kv->entry, &limits, fields);
    for (size_t i = 0; i < fields.count; i++) {
        struct bytes field = hash_batch_field(&batch, i);
        if (!hash_batch_find(&batch, field, NULL))
            continue;
        hash_batch_remove(&batch);
        if (removed != NULL)
            field_event_add(removed, kv, field);
    }
    hash_batch_end(&batch);
}

/* HDEL key field [field ...]. As in Redis, this counts expired fields that have not been removed yet. */
void cmd_hdel(struct exec *x) {
    struct key_view kv;
    struct field_event removed = {0};
    bool exists = key_open_write(x, x->argv[1], &kv);
    if (!key_check_type(&kv, VALUE_HASH))
        return;
    if (exists)
        cmd_hash_remove(&kv, (struct value_elements){&x->argv[2], (size_t)x->argc - 2, 1}, &removed);
    resp_int(x->out, (int64_t)removed.count);
    if (removed.count == 0)
        return;
    effect_put_verbatim(&kv);
    *effect_dirty_counter(&kv) += removed.count - 1;
    cmd_fields_close(&kv, NULL, &removed, "hdel");
}
