/* cmd.c: helpers shared by all handlers.
 *
 * Effects are normalized: expire times become absolute Unix milliseconds, and conditions such as NX are dropped
 * because they have already been checked. */
#include "core/handlers/cmd.h"

#include "core/base/mem.h"
#include "core/base/time_units.h"
#include "core/exec/command_counters.h"
#include "core/rdb/rdb_dump.h"

#include <limits.h>
#include <math.h>
#include <stdlib.h>

bool cmd_arg_int_or(struct exec *x, int i, int64_t *value_out, const struct reply_err *err) {
    if (LIKELY(num_parse_int(x->argv[i], value_out)))
        return true;
    *value_out = 0;
    resp_err(x->out, err);
    return false;
}

bool cmd_arg_int(struct exec *x, int i, int64_t *value_out) {
    return cmd_arg_int_or(x, i, value_out, REPLY_ERR_NOT_INT);
}

static int compare_arguments(const void *left, const void *right, void *arguments) {
    const struct bytes *argv = *(const struct bytes **)arguments;
    uint32_t a = *(const uint32_t *)left, b = *(const uint32_t *)right;
    int order = bytes_compare(argv[a], argv[b]);
    return order != 0 ? order : (a > b) - (a < b);
}

uint32_t *cmd_find_repeats(const struct bytes *argv, size_t count) {
    uint32_t *firsts = mem_alloc(2 * count * sizeof *firsts), *order = firsts + count;
    for (size_t i = 0; i < count; i++)
        order[i] = (uint32_t)i;
    qsort_r(order, count, sizeof *order, compare_arguments, &argv);
    for (size_t i = 0; i < count; i++) {
        bool is_repeat = i != 0 && bytes_equal(argv[order[i]], argv[order[i - 1]]);
        firsts[order[i]] = is_repeat ? firsts[order[i - 1]] : order[i];
    }
    return firsts;
}

bool cmd_check_sample_count(struct exec *x, int64_t count) {
    if (count >= -CMD_SAMPLE_COUNT_MAX)
        return true;
    resp_err(x->out, REPLY_ERR_VALUE_RANGE);
    return false;
}

bool cmd_db_exists(struct exec *x, int64_t db) {
    if (db >= 0 && db < x->engine->db_count)
        return true;
    resp_err(x->out, REPLY_ERR_DB_INDEX);
    return false;
}

bool cmd_arg_db(struct exec *x, int i, int *db_out) {
    int64_t value;
    *db_out = 0;
    if (!cmd_arg_int(x, i, &value))
        return false;
    if (value < INT_MIN || value > INT_MAX) {
        resp_errorf(x->out, "ERR value is out of range, value must between %d and %d", INT_MIN, INT_MAX);
        return false;
    }
    *db_out = (int)value;
    return cmd_db_exists(x, value);
}

bool cmd_arg_timeout_seconds(struct exec *x, int i, int64_t *timeout_ms_out) {
    long double seconds;
    if (!num_parse_longdouble(x->argv[i], &seconds)) {
        resp_err(x->out, REPLY_ERR_TIMEOUT_FLOAT);
        return false;
    }
    long double ms = ceill(seconds * MS_PER_S);
    if (ms < 0) {
        resp_err(x->out, REPLY_ERR_TIMEOUT_NEGATIVE);
        return false;
    }
    if (ms > (long double)(INT64_MAX - exec_local_ms(x->engine))) {
        resp_err(x->out, REPLY_ERR_TIMEOUT_RANGE);
        return false;
    }
    *timeout_ms_out = (int64_t)ms;
    return true;
}

bool cmd_arg_timeout_ms(struct exec *x, int i, int64_t *timeout_ms_out) {
    if (!cmd_arg_int_or(x, i, timeout_ms_out, REPLY_ERR_TIMEOUT_INT))
        return false;
    if (*timeout_ms_out < 0) {
        resp_err(x->out, REPLY_ERR_TIMEOUT_NEGATIVE);
        return false;
    }
    if (*timeout_ms_out > INT64_MAX - exec_local_ms(x->engine)) {
        resp_err(x->out, REPLY_ERR_TIMEOUT_RANGE);
        return false;
    }
    return true;
}

/* A large reply references the value's blob instead of copying it. Less than half of the value is always copied,
 * because a reference would make the next write copy the whole value. */
ATTR_LINK_INLINE void cmd_reply_substr(struct exec *x, const struct entry *e, struct bytes part) {
    if (UNLIKELY(part.len >= BLOB_SHARE_MIN_BYTES) && x->out->client != NULL && x->out->client->takes_blobs &&
        part.len >= str_len(e) / 2)
        resp_bulk_ref(x->out, str_blob(e), part);
    else
        resp_bulk(x->out, part);
}

ATTR_LINK_INLINE void cmd_reply_str(struct exec *x, const struct entry *e) {
    char scratch[NUM_INT_TEXT_MAX];
    cmd_reply_substr(x, e, str_view(e, scratch));
}

void cmd_reply_arity(struct exec *x) {
    resp_errorf(x->out, "ERR wrong number of arguments for '%s' command", x->command->fullname);
}

void cmd_reply_no_memory(struct exec *x) {
    resp_err(x->out, REPLY_ERR_OOM);
}

void cmd_reply_help(struct exec *x, const char *name, const char *const *lines, size_t count) {
    resp_array(x->out, count + 3);
    struct buf title;
    buf_init(&title);
    buf_printf(&title, "%s <subcommand> [<arg> [value] [opt] ...]. Subcommands are:", name);
    resp_simple(x->out, buf_bytes(&title));
    buf_deinit(&title);
    for (size_t i = 0; i < count; i++)
        resp_simple(x->out, bytes_cstr(lines[i]));
    RESP_SIMPLE_LIT(x->out, "HELP");
    RESP_SIMPLE_LIT(x->out, "    Prints this help.");
}

/* ---- keys ---- */

bool cmd_open_counted(struct exec *x, struct bytes key, struct key_view *kv_out) {
    if (key_open_write(x, key, kv_out)) {
        x->engine->counters[COUNTER_keyspace_hits]++;
        return true;
    }
    x->engine->counters[COUNTER_keyspace_misses]++;
    exec_event(kv_out, EVENT_KEY_MISS, "keymiss");
    return false;
}

enum { PREFETCH_KEYS_MIN = 1024 }; /* a smaller database is probably in the cache */

void cmd_prefetch_key_batch(struct exec *x, const struct bytes *at, size_t count, size_t stride) {
    struct keyspace *ks = x->lent == NULL && x->engines == NULL ? engine_find_db(x->engine, x->db) : NULL;
    if (ks == NULL || keyspace_count(ks) < PREFETCH_KEYS_MIN)
        return;
    struct keyspace_plan plan;
    keyspace_plan_init(&plan);
    for (size_t i = 0; i < count && i < KEYSPACE_PLAN_MAX; i++)
        keyspace_plan_add(&plan, keyhash_hash(at[i * stride], x->engine->hash_seed),
                          x->command->group == GROUP_STRING); /* other commands do not read the value */
    keyspace_prefetch_batch(ks, &plan);
}

bool cmd_open_no_touch(struct exec *x, struct bytes key, struct key_view *kv_out) {
    bool was_no_touch = x->is_no_touch;
    x->is_no_touch = true;
    bool exists = key_open_read(x, key, kv_out);
    x->is_no_touch = was_no_touch;
    return exists;
}

/* Stores `value` without copying it, if it is an argument that was received into a blob of its own. Otherwise returns
 * false. */
ATTR_NOINLINE static bool str_try_adopt(struct key_view *kv, struct bytes value, int64_t expire_ms) {
    const struct engine_ops *ops = &kv->x->engine->ops;
    struct blob *blob = ops->find_arg_blob ? ops->find_arg_blob(ops->ctx, value) : NULL;
    if (blob == NULL || mem_is_foreign(blob))
        return false;
    if (kv->entry != NULL && entry_type(kv->entry) == VALUE_STRING)
        key_swap(kv, entry_set_expire(str_replace_blob(kv->entry, blob_retain(blob), value.len), expire_ms));
    else
        key_put(kv, entry_new_big(kv->key, blob_retain(blob), value.len, expire_ms));
    return true;
}

ATTR_LINK_INLINE bool cmd_str_try_store(struct key_view *kv, struct bytes value, int64_t expire_ms) {
    struct entry *e;
    if (UNLIKELY(value.len >= BLOB_SHARE_MIN_BYTES) && str_try_adopt(kv, value, expire_ms))
        return true;
    if (kv->entry != NULL && entry_type(kv->entry) == VALUE_STRING) {
        e = str_replace(kv->entry, value);
        if (UNLIKELY(e == NULL))
            return false;
        if (UNLIKELY(entry_expire_ms(e) != expire_ms))
            e = entry_set_expire(e, expire_ms);
        key_swap(kv, e);
    } else {
        e = entry_new_str(kv->key, value, expire_ms);
        if (UNLIKELY(e == NULL))
            return false;
        key_put(kv, e);
    }
    return true;
}

ATTR_NOINLINE static bool str_try_store_and_publish(struct key_view *kv, struct bytes value,
                                                    int64_t expire_ms) {
    /* Otherwise key_put publishes the events. */
    bool must_publish = kv->entry != NULL && entry_type(kv->entry) == VALUE_STRING;
    bool is_stored = cmd_str_try_store(kv, value, expire_ms);
    if (must_publish && is_stored)
        key_publish_overwrite(kv, KEY_OVERWRITTEN);
    return is_stored;
}

ATTR_LINK_INLINE bool cmd_str_try_overwrite(struct key_view *kv, struct bytes value, int64_t expire_ms) {
    if (UNLIKELY(kv->x->engine->ops.on_event != NULL))
        return str_try_store_and_publish(kv, value, expire_ms);
    return cmd_str_try_store(kv, value, expire_ms);
}

bool cmd_str_store(struct key_view *kv, struct bytes value, int64_t expire_ms) {
    if (LIKELY(cmd_str_try_store(kv, value, expire_ms)))
        return true;
    cmd_reply_no_memory(kv->x);
    return false;
}

bool cmd_str_swap(struct key_view *kv, struct entry *updated) {
    if (UNLIKELY(updated == NULL)) {
        cmd_reply_no_memory(kv->x);
        return false;
    }
    key_swap(kv, updated);
    return true;
}

/* Long padding is written only once the entry is stored, so that the keyspace is intact when the command checks in. */
char *cmd_str_extend(struct key_view *kv, size_t len) {
    enum { STEP_BYTES = 1 << 20, BYTES_PER_NS = 4 };
    bool exists = kv->entry != NULL;
    struct entry *old = exists ? kv->entry : entry_new_str(kv->key, BYTES_NONE, ENTRY_NO_EXPIRE);
    size_t done = str_len(old);
    struct entry *e = len > done + STEP_BYTES ? str_reserve(old, len) : old;
    char *text = e != NULL ? str_extend(&e, MIN_OF(len, done + STEP_BYTES), &done) : NULL;
    if (text == NULL) {
        if (!exists)
            entry_free(old);
        cmd_reply_no_memory(kv->x);
        return NULL;
    }
    if (exists)
        key_swap(kv, e);
    else
        key_put(kv, e);
    while (done < len) {
        exec_spend_unstoppable(kv->x, STEP_BYTES / BYTES_PER_NS);
        text = str_extend(&e, MIN_OF(len, done + STEP_BYTES), &done);
        must(text != NULL);
        key_swap(kv, e);
    }
    return text;
}

bool cmd_str_fits(struct exec *x, uint64_t offset, uint64_t len) {
    uint64_t max = exec_string_bytes_max(x);
    if (LIKELY(offset <= max && len <= max - offset))
        return true;
    resp_err(x->out, REPLY_ERR_STR_TOO_BIG);
    return false;
}

void cmd_set_expire(struct key_view *kv, int64_t expire_ms) {
    key_swap(kv, entry_set_expire(kv->entry, expire_ms));
}

void cmd_delete(struct key_view *kv) {
    key_delete(kv);
    effect_put_del(kv);
    exec_event(kv, EVENT_GENERIC, "del");
}

/* A deletion is not a use of the key. Evictions reach the AOF and the replicas as deletions, so allkeys-auto would
 * otherwise learn that the coldest keys get hits. */
bool cmd_delete_named(struct exec *x, struct bytes key) {
    struct key_view kv;
    bool was_no_touch = x->is_no_touch;
    x->is_no_touch = true;
    bool exists = key_open_write_db(x, x->db, key, &kv);
    x->is_no_touch = was_no_touch;
    if (exists)
        cmd_delete(&kv);
    return exists;
}

/* ---- effects ---- */

static bool has_aof(const struct key_view *kv) {
    return (kv->lent ? kv->x->engine : key_engine(kv))->effects_on;
}

bool cmd_effect_is_recorded(const struct key_view *kv) {
    return has_aof(kv) || kv->x->engine->ops.on_effect != NULL;
}

ATTR_NOINLINE static void put_set(struct key_view *kv, struct bytes value, int64_t expire_ms) {
    char text[NUM_INT_TEXT_MAX];
    struct bytes argv[5] = {BYTES_LIT("SET"), kv->key, value, BYTES_LIT("PXAT"), BYTES_NONE};
    if (expire_ms == ENTRY_NO_EXPIRE) {
        effect_put(kv, 3, argv);
        return;
    }
    argv[4] = bytes_of(text, num_from_int(text, expire_ms));
    effect_put(kv, 5, argv);
}

ATTR_LINK_INLINE void cmd_effect_set(struct key_view *kv, struct bytes value, int64_t expire_ms) {
    if (!effect_try_count(kv))
        put_set(kv, value, expire_ms);
}

void cmd_effect_set_keepttl(struct key_view *kv, struct bytes value) {
    struct bytes argv[4] = {BYTES_LIT("SET"), kv->key, value, BYTES_LIT("KEEPTTL")};
    effect_put(kv, 4, argv);
}

void cmd_effect_expire(struct key_view *kv, int64_t expire_ms) {
    char text[NUM_INT_TEXT_MAX];
    struct bytes argv[3] = {BYTES_LIT("PEXPIREAT"), kv->key, BYTES_NONE};
    argv[2] = bytes_of(text, num_from_int(text, expire_ms));
    effect_put(kv, 3, argv);
}

void cmd_effect_persist(struct key_view *kv) {
    struct bytes argv[2] = {BYTES_LIT("PERSIST"), kv->key};
    effect_put(kv, 2, argv);
}

void cmd_effect_bless(struct key_view *kv) {
    struct bytes argv[4] = {BYTES_LIT("BLESS"),
                            entry_is_blessed(kv->entry) ? BYTES_LIT("SET") : BYTES_LIT("CLEAR"), kv->key,
                            BYTES_LIT("NO-EVICT")};
    effect_put(kv, 4, argv);
}

void cmd_effect_full_value(struct key_view *kv) {
    must(kv->entry != NULL);
    int64_t expire_ms = entry_expire_ms(kv->entry);
    if (entry_type(kv->entry) == VALUE_STRING) {
        char scratch[NUM_INT_TEXT_MAX];
        cmd_effect_set(kv, str_view(kv->entry, scratch), expire_ms);
        return;
    }
    struct buf dump;
    char time[NUM_INT_TEXT_MAX];
    buf_init(&dump);
    if (has_aof(kv)) /* for replicas, on_effect serializes the entry itself */
        rdb_dump(kv->entry, RDB_TARGET_BASALT, true, &dump);
    struct bytes argv[6] = {BYTES_LIT("RESTORE"),
                            kv->key,
                            bytes_of(time, num_from_int(time, expire_ms == ENTRY_NO_EXPIRE ? 0 : expire_ms)),
                            buf_bytes(&dump),
                            BYTES_LIT("ABSTTL"),
                            BYTES_LIT("REPLACE")};
    effect_put(kv, 6, argv);
    buf_deinit(&dump);
}

void cmd_effect_store(struct key_view *kv, bool is_reproducible) {
    if (!is_reproducible || !effect_try_put_command(kv))
        cmd_effect_full_value(kv);
}
