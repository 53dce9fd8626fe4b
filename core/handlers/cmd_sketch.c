/* cmd_sketch.c: opens, allocates and propagates for the probabilistic types.
 *
 * A short command such as BF.RESERVE can ask for gigabytes, so every array is checked against the limits before it is
 * allocated.
 *
 * The types publish no keyspace events of their own. The system provides a value's pages only as they are used, and
 * COPY and CMS.MERGE leave unused pages unused. Unlike in Redis 8.8:
 *
 *   - Key specifications have access flags. CMS.INCRBY, TOPK.ADD and TOPK.INCRBY both read and write. A MERGE lists its
 *     sources, and reports a bad numkeys before a bad key.
 *   - A write that fails does not abort WATCH, and replacing a value of another module type publishes type_changed.
 *   - CF.COMPACT is a write, and it, CF.DEBUG and BF.DEBUG have an arity. A key is never taken for an option.
 *   - LOADCHUNK refuses a header that no filter has, and an iterator is an exact offset. Every chunk is replicated.
 *   - A size that cannot be allocated gets the error of its limit, or OOM, and not "Insufficient memory".
 *   - The size in the INFO commands is the one that Redis would report; MEMORY USAGE has the memory used.
 *   - A cf-initial-size below two buckets is accepted, and CONFIG GET prints bf-error-rate in its shortest form. */
#include "core/handlers/cmd_sketch.h"

#include "core/base/min_max.h"
#include "core/config/sections/basalt.h"
#include "core/handlers/cmd_memory.h"

#include <stdckdint.h>

enum { CHUNK_BYTES_MAX = 16 << 20 }; /* as in Redis */

/* ---- reading ---- */

static void *object_or_reply(struct key_view *kv, enum value_type type, const struct reply_err *missing) {
    if (kv->entry != NULL)
        return key_check_type(kv, type) ? entry_object(kv->entry) : NULL;
    resp_err(kv->x->out, missing);
    return NULL;
}

const void *cmd_sketch_read(struct exec *x, struct bytes key, enum value_type type,
                            const struct reply_err *missing) {
    struct key_view kv;
    (void)key_open_read(x, key, &kv);
    return object_or_reply(&kv, type, missing);
}

const void *cmd_sketch_find(struct exec *x, enum value_type type) {
    struct key_view kv;
    return key_open_read(x, x->argv[1], &kv) && entry_type(kv.entry) == type ? entry_object(kv.entry) : NULL;
}

void cmd_sketch_reply_field(struct exec *x, const char *name, uint64_t value) {
    resp_simple(x->out, bytes_cstr(name));
    resp_int(x->out, (int64_t)value);
}

/* ---- writing ---- */

bool cmd_sketch_try_open_new(struct exec *x, enum value_type type, struct cmd_sketch *c_out) {
    bool exists = key_open_write(x, x->argv[1], &c_out->kv);
    c_out->type = type;
    c_out->object = exists && entry_type(c_out->kv.entry) == type ? entry_object(c_out->kv.entry) : NULL;
    c_out->held_bytes = c_out->object != NULL ? sketch_bytes(c_out->object, 0) : 0;
    c_out->added_bytes = 0;
    c_out->refusal = REPLY_ERR_OOM;
    return !exists;
}

bool cmd_sketch_open(struct exec *x, enum value_type type, struct cmd_sketch *c_out) {
    return cmd_sketch_try_open_new(x, type, c_out) || key_check_type(&c_out->kv, type);
}

void *cmd_sketch_open_existing(struct exec *x, enum value_type type, const struct reply_err *missing,
                               struct cmd_sketch *c_out) {
    (void)cmd_sketch_try_open_new(x, type, c_out);
    return object_or_reply(&c_out->kv, type, missing);
}

bool cmd_sketch_fits(struct cmd_sketch *c, uint64_t bytes) {
    uint64_t bytes_max = exec_is_replay(c->kv.x)
                             ? UINT64_MAX
                             : config_basalt(c->kv.x->engine->config)->probabilistic_max_bytes;
    uint64_t added, total;
    c->refusal = REPLY_ERR_SKETCH_TOO_LARGE;
    if (ckd_add(&added, c->added_bytes, bytes) || ckd_add(&total, c->held_bytes, added) || total > bytes_max)
        return false;
    c->refusal = REPLY_ERR_OOM;
    return cmd_memory_fits_limit(c->kv.x, added, c->added_bytes);
}

struct sketch_array cmd_sketch_alloc(struct cmd_sketch *c, uint64_t count, uint64_t width) {
    uint64_t len;
    c->refusal = REPLY_ERR_SKETCH_TOO_LARGE;
    if (ckd_mul(&len, count, width) || !cmd_sketch_fits(c, len) ||
        !cmd_memory_claim(c->kv.x, c->added_bytes + len, c->added_bytes))
        return (struct sketch_array){0};
    c->added_bytes += len;
    return sketch_try_new_array(len);
}

void cmd_sketch_refuse(struct cmd_sketch *c) {
    if (c->object != NULL)
        value_ops(c->type)->free(c->object, 0);
    c->object = NULL;
    resp_err(c->kv.x->out, c->refusal);
}

void cmd_sketch_reply_item_error(struct exec *x, const struct reply_err *err) {
    if (exec_is_replay(x) && err != REPLY_ERR_OOM && err != REPLY_ERR_SKETCH_TOO_LARGE)
        resp_null(x->out);
    else
        resp_err(x->out, err);
}

void cmd_sketch_commit(struct cmd_sketch *c) {
    if (c->kv.entry != NULL)
        key_swap(&c->kv, c->kv.entry);
    else
        key_put(&c->kv, entry_new_object(c->kv.key, c->type, 0, c->object));
}

void cmd_sketch_commit_ok(struct cmd_sketch *c) {
    cmd_sketch_commit(c);
    effect_put_verbatim(&c->kv);
    resp_ok(c->kv.x->out);
}

void cmd_sketch_effect(struct cmd_sketch *c, int argc, bool is_changed) {
    if (is_changed) {
        effect_put(&c->kv, argc, c->kv.x->argv);
        return;
    }
    ++*effect_dirty_counter(&c->kv);
    effect_signal_modified(&c->kv);
}

/* ---- arguments ---- */

const char *cmd_sketch_find_excess(const void *object, const struct config *config) {
    const struct sketch *s = object;
    if (sketch_len(s) > config_basalt(config)->probabilistic_max_bytes)
        return "probabilistic-max-bytes";
    return s->depth > CMD_SKETCH_DEPTH_MAX ? "depth" : NULL;
}

bool cmd_sketch_arg_count(struct exec *x, int i, int64_t max, const struct reply_err *err,
                          int64_t *value_out) {
    return cmd_arg_int_or(x, i, value_out, err) && cmd_require(x, *value_out > 0 && *value_out <= max, err);
}

int cmd_sketch_find_word(const struct exec *x, int from, const char *word) {
    for (int i = from; i < x->argc; i++)
        if (bytes_is_word(x->argv[i], word))
            return i;
    return 0;
}

bool cmd_sketch_has_prefix(struct bytes arg, const char *prefix) {
    return arg.len >= strlen(prefix) && bytes_is_word(bytes_of(arg.ptr, strlen(prefix)), prefix);
}

/* ---- SCANDUMP and LOADCHUNK ---- */

static void reply_chunk(struct exec *x, int64_t next, struct bytes chunk) {
    resp_array(x->out, 2);
    resp_int(x->out, next);
    resp_bulk(x->out, chunk);
}

bool cmd_sketch_try_reply_chunk(struct exec *x, const struct sketch *s, int64_t iterator) {
    uint64_t offset = (uint64_t)iterator - 1;
    const struct sketch_array *array = sketch_locate(s, &offset);
    if (array == NULL)
        return false;
    size_t len = MIN_OF(array->len - offset, CHUNK_BYTES_MAX);
    reply_chunk(x, iterator + (int64_t)len, bytes_of(array->data + offset, len));
    return true;
}

void cmd_sketch_reply_header(struct exec *x, struct bytes header) {
    reply_chunk(x, 1, header);
}

void cmd_sketch_load_chunk(struct cmd_sketch *c, int64_t iterator, const struct reply_err *outside,
                           const struct reply_err *too_long) {
    struct sketch *s = c->object;
    struct bytes chunk = c->kv.x->argv[3];
    /* A negative offset wraps around, and is then past the end. */
    uint64_t offset = (uint64_t)iterator - 1 - chunk.len;
    const struct sketch_array *array = sketch_locate(s, &offset);
    if (array == NULL || chunk.len > array->len - offset) {
        resp_err(c->kv.x->out, array == NULL ? outside : too_long);
        return;
    }
    bytes_copy_short(sketch_edit(s, *array, offset, chunk.len), chunk);
    cmd_sketch_commit_ok(c);
}
