/* cmd_hash.c: per-field hash commands (HSET, HGET, HDEL, HINCRBY and variants), HLEN, and the shared helpers.
 *
 * Commands are propagated verbatim, except HINCRBYFLOAT, which propagates the resulting value and expire time. An
 * expired field is deleted with its own HDEL before an increment, so that replay also starts from zero. */
#include "core/handlers/hash/cmd_hash.h"

#include "core/base/mem.h"
#include "core/config/sections/encodings.h"

#include <math.h>

enum { CMD_HASH_EFFECT_FIXED_ARGS = 2 /* name and key */ };

ATTR_LINK_INLINE struct hash_limits cmd_hash_limits(const struct key_view *kv) {
    const struct config *config = kv->x->engine->config;
    return (struct hash_limits){
        .fields_max = (size_t)config_encodings(config)->hash_max_listpack_entries,
        .string_bytes_max = (size_t)config_encodings(config)->hash_max_listpack_value,
        .seed = kv->hash, /* differs per key, and is as unpredictable as the server's hash seed */
        .pool = key_engine(kv)->hash_names,
    };
}

/* ---- shared helpers: lazy expiry and effects ---- */

void cmd_hash_batch_begin(struct cmd_hash_batch *batch, struct key_view *kv, enum cmd_hash_access access,
                          struct value_elements fields) {
    batch->kv = kv;
    batch->access = access;
    batch->expired = (struct field_event){0};
    batch->limits = cmd_hash_limits(kv);
    hash_batch_begin(&batch->hash, kv->entry, &batch->limits, fields);
}

/* Deletes the expired field that was just found, if that is allowed. */
void cmd_hash__batch_expire(struct cmd_hash_batch *batch, struct bytes field) {
    struct key_view *kv = batch->kv;
    if (batch->access == CMD_HASH_READ) {
        if (!field_expiry_reader_may_delete(kv))
            return;
        key_edit(kv);
    }
    field_expiry_propagate(kv, field);
    hash_batch_remove(&batch->hash);
    key_swap(kv, kv->entry);
    field_event_add(&batch->expired, kv, field);
}

ATTR_NOINLINE static void expire_field(struct key_view *kv, struct bytes field, enum cmd_hash_access access) {
    struct cmd_hash_batch batch;
    struct hash_item item;
    cmd_hash_batch_begin(&batch, kv, access, (struct value_elements){&field, 1, 1});
    (void)cmd_hash_batch_find(&batch, 0, &item);
    hash_batch_end(&batch.hash);
    if (batch.expired.count > 0)
        cmd_hash_close(kv, &batch.expired, NULL, NULL);
}

bool cmd_hash_find(struct key_view *kv, struct bytes field, enum cmd_hash_access access,
                   struct hash_item *item_out) {
    if (kv->entry == NULL || !hash_find(kv->entry, field, item_out))
        return false;
    if (LIKELY(!field_expiry_is_past(kv->x, item_out->expire_ms)))
        return true;
    expire_field(kv, field, access);
    return false;
}

void cmd_hash_close(struct key_view *kv, struct field_event *expired, struct field_event *changed,
                    const char *name) {
    if (kv->entry != NULL)
        key_swap(kv, kv->entry);
    if (expired != NULL)
        field_event_publish(expired, kv, "hexpired");
    if (changed != NULL)
        field_event_publish(changed, kv, name);
    if (kv->entry == NULL || hash_count(kv->entry) > 0)
        return;
    key_delete(kv);
    exec_event(kv, EVENT_GENERIC, "del");
}

void cmd_hash_effect_begin(struct cmd_hash_effect *effect, struct key_view *kv, const char *name,
                           size_t count) {
    effect->argv = mem_alloc((CMD_HASH_EFFECT_FIXED_ARGS + count) * sizeof *effect->argv);
    effect->argc = 0;
    cmd_hash_effect_add(effect, bytes_cstr(name));
    cmd_hash_effect_add(effect, kv->key);
}

void cmd_hash_effect_end(struct cmd_hash_effect *effect, struct key_view *kv, bool should_emit) {
    if (should_emit)
        effect_put(kv, effect->argc, effect->argv);
    mem_free(effect->argv);
}

/* ---- setting ---- */

size_t cmd_hash_fill(const struct key_view *kv, struct entry *e, const struct cmd_hash_pairs *pairs,
                     int64_t expire_ms, size_t *added_out) {
    struct hash_limits limits = cmd_hash_limits(kv);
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
        struct hash_limits limits = cmd_hash_limits(kv);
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
    struct hash_limits limits = cmd_hash_limits(kv);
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
    if (cmd_hash_find(&kv, x->argv[2], CMD_HASH_WRITE, &item)) {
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
    if (cmd_hash_find(&kv, x->argv[2], CMD_HASH_WRITE, &item) && !num_parse_int(item.value, &value)) {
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
    bool exists = cmd_hash_find(&kv, x->argv[2], CMD_HASH_WRITE, &item);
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
    if (cmd_hash_find(&kv, x->argv[2], CMD_HASH_READ, &item))
        resp_bulk(x->out, item.value);
    else
        resp_null(x->out);
}

/* HMGET key field [field ...] */
void cmd_hmget(struct exec *x) {
    struct key_view kv;
    struct hash_item item;
    struct cmd_hash_batch batch;
    size_t count = (size_t)x->argc - 2;
    (void)key_open_read(x, x->argv[1], &kv);
    if (!key_check_type(&kv, VALUE_HASH))
        return;
    resp_array(x->out, count);
    cmd_hash_batch_begin(&batch, &kv, CMD_HASH_READ, (struct value_elements){&x->argv[2], count, 1});
    for (size_t i = 0; i < count; i++) {
        if (cmd_hash_batch_find(&batch, i, &item))
            resp_bulk(x->out, item.value);
        else
            resp_null(x->out);
    }
    hash_batch_end(&batch.hash);
    if (UNLIKELY(batch.expired.count > 0))
        cmd_hash_close(&kv, &batch.expired, NULL, NULL);
}

/* HSTRLEN key field */
void cmd_hstrlen(struct exec *x) {
    struct key_view kv;
    struct hash_item item;
    (void)key_open_read(x, x->argv[1], &kv);
    if (key_check_type(&kv, VALUE_HASH))
        resp_int(x->out, cmd_hash_find(&kv, x->argv[2], CMD_HASH_READ, &item) ? (int64_t)item.value.len : 0);
}

/* HEXISTS key field */
void cmd_hexists(struct exec *x) {
    struct key_view kv;
    struct hash_item item;
    (void)key_open_read(x, x->argv[1], &kv);
    if (key_check_type(&kv, VALUE_HASH))
        resp_int(x->out, cmd_hash_find(&kv, x->argv[2], CMD_HASH_READ, &item) ? 1 : 0);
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
        if (hash_remove(kv->entry, key_engine(kv)->hash_names, fields.at[0]) && removed != NULL)
            field_event_add(removed, kv, fields.at[0]);
        return;
    }
    struct hash_limits limits = cmd_hash_limits(kv);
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
    cmd_hash_close(&kv, NULL, &removed, "hdel");
}
