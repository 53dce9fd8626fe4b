/* cmd_hash_scan.c: commands that iterate over a hash: HGETALL, HKEYS, HVALS, HSCAN, HRANDFIELD.
 *
 * Iteration skips expired fields, so a hash with field TTLs needs a deferred reply length. As in Redis, HRANDFIELD
 * removes expired fields first, so that every sample is a live field. */
#include "core/base/min_max.h"
#include "core/handlers/hash/cmd_hash.h"
#include "core/handlers/scan_args.h"

#include <inttypes.h>

enum {
    HASH_FIELDS = 1,
    HASH_VALUES = 2,
};

static void reply_item(struct resp_out *out, const struct hash_item *item, unsigned what) {
    if (what & HASH_FIELDS)
        resp_bulk(out, item->field);
    if (what & HASH_VALUES)
        resp_bulk(out, item->value);
}

/* Writes all unexpired fields and returns their number. */
static size_t reply_items(struct exec *x, const struct entry *e, unsigned what) {
    struct hash_iter iter = hash_iter_begin(e);
    struct hash_item item;
    size_t count = 0;
    while (hash_iter_next(&iter, &item)) {
        if (field_expiry_is_past(x, item.expire_ms))
            continue;
        reply_item(x->out, &item, what);
        count++;
    }
    return count;
}

static void reply_all(struct exec *x, unsigned what) {
    struct key_view kv;
    bool is_map = what == (HASH_FIELDS | HASH_VALUES);
    bool exists = key_open_read(x, x->argv[1], &kv);
    if (!key_check_type(&kv, VALUE_HASH))
        return;
    size_t mark = resp_defer(x->out);
    size_t count = exists ? hash_count(kv.entry) : 0;
    if (exists && hash_has_ttls(kv.entry)) {
        count = reply_items(x, kv.entry, what);
        if (is_map)
            resp_defer_map(x->out, mark, count);
        else
            resp_defer_array(x->out, mark, count);
        return;
    }
    if (is_map)
        resp_map(x->out, count);
    else
        resp_array(x->out, count);
    if (exists)
        must(reply_items(x, kv.entry, what) == count);
}

/* HGETALL key */
void cmd_hgetall(struct exec *x) {
    reply_all(x, HASH_FIELDS | HASH_VALUES);
}

/* HKEYS key */
void cmd_hkeys(struct exec *x) {
    reply_all(x, HASH_FIELDS);
}

/* HVALS key */
void cmd_hvals(struct exec *x) {
    reply_all(x, HASH_VALUES);
}

/* ---- HSCAN ---- */

struct hash_scan {
    const struct exec *x;
    const struct scan_args *args;
    struct resp_out *out;
    size_t found;
};

static void scan_item(void *ctx, const struct hash_item *item) {
    struct hash_scan *scan = ctx;
    if (field_expiry_is_past(scan->x, item->expire_ms) || !scan_args_match(scan->args, item->field))
        return;
    reply_item(scan->out, item, scan->args->has_no_values ? HASH_FIELDS : HASH_FIELDS | HASH_VALUES);
    scan->found++;
}

/* HSCAN key cursor [MATCH pattern] [COUNT count] [NOVALUES] */
void cmd_hscan(struct exec *x) {
    struct key_view kv;
    struct scan_args args;
    if (!scan_args_cursor(x, 2, &args.cursor))
        return;
    bool exists = key_open_read(x, x->argv[1], &kv);
    if (!exists) {
        scan_args_reply(x, 0, 0);
        return;
    }
    if (!key_check_type(&kv, VALUE_HASH) || !scan_args_options(x, 3, &args))
        return;
    struct buf items;
    buf_init(&items);
    struct resp_out out = resp_piece(x->out, &items);
    struct hash_scan scan = {.x = x, .args = &args, .out = &out};
    uint64_t next = hash_scan(kv.entry, args.cursor, args.count, (struct hash_visitor){scan_item, &scan});
    scan_args_reply(x, next, args.has_no_values ? scan.found : 2 * scan.found);
    resp_put_piece(x->out, &out);
    buf_deinit(&items);
}

/* ---- HRANDFIELD ---- */

enum { SAMPLE_BATCH = 4096 }; /* samples per call of hash_sample, each of which reads a small hash once */

struct sample_reply {
    struct resp_out *out;
    bool has_values;
};

static void reply_sampled_item(void *ctx, const struct hash_item *item) {
    const struct sample_reply *reply = ctx;
    if (reply->has_values && reply->out->proto >= 3)
        resp_array(reply->out, 2);
    reply_item(reply->out, item, reply->has_values ? HASH_FIELDS | HASH_VALUES : HASH_FIELDS);
}

/* The hash to sample from, with expired fields removed. */
struct sample_source {
    struct key_view kv;
    struct entry *hash; /* NULL if missing or empty */
    struct entry *copy; /* owned temporary copy, or NULL */
};

static void drop_item(void *ctx, const struct hash_item *item) {
    (void)ctx, (void)item;
}

/* Opens the hash and removes expired fields, from a temporary copy if this read may not modify the key. Returns
 * false after replying WRONGTYPE. */
static bool sample_source_open(struct exec *x, struct sample_source *source) {
    bool exists = key_open_read(x, x->argv[1], &source->kv);
    source->hash = source->copy = NULL;
    if (!key_check_type(&source->kv, VALUE_HASH))
        return false;
    if (exists && UNLIKELY(field_expiry_is_past(x, entry_field_expire_ms(source->kv.entry)))) {
        if (field_expiry_reader_may_delete(&source->kv)) {
            key_edit(&source->kv);
            field_expiry_purge(&source->kv);
        } else {
            source->copy = entry_dup(source->kv.entry, source->kv.key);
            (void)hash_remove_expired(source->copy, exec_local_ms(x->engine), SIZE_MAX,
                                      (struct hash_visitor){drop_item, NULL});
        }
    }
    source->hash = source->copy != NULL ? source->copy : source->kv.entry;
    if (source->hash != NULL && hash_count(source->hash) == 0)
        source->hash = NULL;
    return true;
}

static void sample_source_close(struct sample_source *source) {
    entry_free(source->copy);
}

static void reply_samples(struct exec *x, const struct entry *hash, int64_t count, bool has_values) {
    if (hash == NULL || count == 0) {
        resp_array(x->out, 0);
        return;
    }
    if (!cmd_check_sample_count(x, count))
        return;
    size_t wanted = (size_t)(count < 0 ? -count : count);
    bool is_distinct = count > 0;
    if (is_distinct)
        wanted = MIN_OF(wanted, hash_count(hash));
    struct sample_reply reply = {x->out, has_values};
    struct hash_visitor visitor = {reply_sampled_item, &reply};
    resp_array(x->out, has_values && x->out->proto < 3 ? 2 * wanted : wanted);
    if (is_distinct) {
        hash_sample_distinct(hash, wanted, &x->engine->rng, visitor);
        return;
    }
    for (size_t batch; wanted > 0; wanted -= batch) {
        batch = MIN_OF(wanted, SAMPLE_BATCH);
        if (!exec_spend(x, (int64_t)batch * CMD_ELEMENT_WORK))
            return;
        hash_sample(hash, batch, &x->engine->rng, visitor);
    }
}

/* HRANDFIELD key */
static void reply_one_sample(struct exec *x) {
    struct sample_source source;
    struct sample_reply reply = {x->out, false};
    if (!sample_source_open(x, &source))
        return;
    if (source.hash != NULL)
        hash_sample(source.hash, 1, &x->engine->rng, (struct hash_visitor){reply_sampled_item, &reply});
    else
        resp_null(x->out);
    sample_source_close(&source);
}

/* HRANDFIELD key [count [WITHVALUES]] */
void cmd_hrandfield(struct exec *x) {
    struct sample_source source;
    int64_t count;
    if (x->argc == 2) {
        reply_one_sample(x);
        return;
    }
    if (!cmd_arg_int(x, 2, &count))
        return;
    if (count == INT64_MIN) {
        resp_errorf(x->out, "ERR value is out of range, value must between %" PRId64 " and %" PRId64,
                    -INT64_MAX, INT64_MAX);
        return;
    }
    bool has_values = x->argc == 4 && bytes_is_word(x->argv[3], "withvalues");
    if (x->argc > 3 && !has_values) {
        resp_err(x->out, REPLY_ERR_SYNTAX);
        return;
    }
    if (has_values && (count < -INT64_MAX / 2 || count > INT64_MAX / 2)) {
        resp_err(x->out, REPLY_ERR_VALUE_RANGE);
        return;
    }
    if (!sample_source_open(x, &source))
        return;
    reply_samples(x, source.hash, count, has_values);
    sample_source_close(&source);
}
