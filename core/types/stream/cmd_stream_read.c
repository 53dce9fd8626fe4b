/* cmd_stream_read.c: XRANGE, XREVRANGE, XREAD and XREADGROUP.
 *
 * XREADGROUP is a write: it adds PEL entries and advances the group's last delivered ID. It is propagated as XCLAIM and
 * XGROUP SETID, never verbatim.
 *
 * XREAD and XREADGROUP validate all streams before serving any, so they open each key twice; only the first time counts
 * a hit or miss. Blocked clients are served by running the same handlers again.
 *
 * A small difference: an XREAD blocked on several shards sees only the stream that wakes it, so it misses Redis's
 * WRONGTYPE for another key that has changed its type. */
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/exec/lent.h"
#include "core/types/stream/cmd_stream.h"

/* ---- XRANGE ---- */

static void range(struct exec *x, bool is_reverse) {
    struct key_view kv;
    struct stream_id start;
    struct stream_id end;
    int64_t count = -1;
    if (!cmd_stream_arg_start(x, is_reverse ? 3 : 2, &start) ||
        !cmd_stream_arg_end(x, is_reverse ? 2 : 3, &end))
        return;
    for (int i = 4; i < x->argc; i += 2) {
        if (!bytes_is_word(x->argv[i], "count") || i + 1 == x->argc) {
            resp_err(x->out, REPLY_ERR_SYNTAX);
            return;
        }
        if (!cmd_arg_int(x, i + 1, &count))
            return;
        count = MAX_OF(0, count);
    }
    if (!key_open_read(x, x->argv[1], &kv)) {
        resp_array(x->out, 0);
        return;
    }
    if (!key_check_type(&kv, VALUE_STREAM))
        return;
    if (count == 0)
        resp_null_array(x->out);
    else
        cmd_stream_reply_range(x, cmd_stream(&kv), start, end, (uint64_t)MAX_OF(count, 0), is_reverse);
}

/* XRANGE key start end [COUNT count] */
void cmd_xrange(struct exec *x) {
    range(x, false);
}

/* XREVRANGE key end start [COUNT count] */
void cmd_xrevrange(struct exec *x) {
    range(x, true);
}

/* ---- XREAD and XREADGROUP: arguments ---- */

struct read_args {
    bool is_group; /* XREADGROUP */
    bool is_noack;
    bool has_group;
    bool has_block;
    bool has_claim;
    int group_at;       /* argv index of the group name; the consumer name follows */
    int first_key;      /* argv index of the first key */
    int streams;        /* number of keys; as many IDs follow */
    int64_t timeout_ms; /* 0: no timeout */
    int64_t min_idle_ms;
    uint64_t count;           /* 0: all */
    uint64_t total_count_max; /* MAXCOUNT, over all streams; 0: no limit */
    uint64_t total_bytes_max; /* MAXSIZE of the reply; 0: no limit */
};

/* Start position in one stream. */
struct read_from {
    struct stream_id after; /* exclusive */
    bool is_new;            /* ">": after the group's last delivered ID */
    bool is_dollar;         /* "$": `after` is the stream's last ID, which is fixed when the client blocks */
};

static bool read_timeout(struct exec *x, int i, struct read_args *args) {
    args->has_block = cmd_arg_timeout_ms(x, i, &args->timeout_ms);
    return args->has_block;
}

static bool read_count(struct exec *x, int i, uint64_t *count) {
    int64_t value;
    if (!cmd_arg_int(x, i, &value))
        return false;
    *count = (uint64_t)MAX_OF(value, 0);
    return true;
}

/* Parses the positive value of MAXCOUNT or MAXSIZE at argv[i]. */
static bool read_reply_limit(struct exec *x, int i, const char *keyword, uint64_t *limit) {
    int64_t value;
    if (!cmd_arg_int(x, i, &value))
        return false;
    if (value <= 0) {
        resp_errorf(x->out, "ERR %s must be a positive integer", keyword);
        return false;
    }
    *limit = (uint64_t)value;
    return true;
}

static bool read_min_idle(struct exec *x, int i, struct read_args *args) {
    args->has_claim = true;
    if (!num_parse_int(x->argv[i], &args->min_idle_ms))
        return cmd_stream_fail(x, "ERR min-idle-time is not an integer or out of range");
    return args->min_idle_ms >= 0 || cmd_stream_fail(x, "ERR min-idle-time must be a positive integer");
}

/* Handles the STREAMS keyword at argv[i]. */
static bool read_streams(struct exec *x, int i, struct read_args *args) {
    int rest = x->argc - i - 1;
    args->first_key = i + 1;
    args->streams = rest / 2;
    if (rest % 2 == 0)
        return true;
    resp_errorf(x->out, "ERR Unbalanced '%s' list of streams: for each stream key an %s must be specified.",
                x->command->fullname, args->is_group ? "ID or '>'" : "ID, '+', or '$'");
    return false;
}

/* Rejects an XREADGROUP-only option in XREAD. */
static bool require_xreadgroup(struct exec *x, const struct read_args *args, const char *keyword) {
    if (args->is_group)
        return true;
    resp_errorf(x->out, "ERR The %s option is only supported by XREADGROUP. You called XREAD instead.",
                keyword);
    return false;
}

static bool read_xread_args(struct exec *x, struct read_args *args) {
    for (int i = 1; i < x->argc && args->first_key == 0; i++) {
        struct bytes arg = x->argv[i];
        int more = x->argc - i - 1;
        bool ok = true;
        if (more > 0 && bytes_is_word(arg, "streams")) {
            ok = read_streams(x, i, args);
        } else if (more > 0 && bytes_is_word(arg, "block")) {
            ok = read_timeout(x, ++i, args);
        } else if (more > 0 && bytes_is_word(arg, "count")) {
            ok = read_count(x, ++i, &args->count);
        } else if (more > 0 && bytes_is_word(arg, "maxcount")) {
            ok = read_reply_limit(x, ++i, "MAXCOUNT", &args->total_count_max);
        } else if (more > 0 && bytes_is_word(arg, "maxsize")) {
            ok = read_reply_limit(x, ++i, "MAXSIZE", &args->total_bytes_max);
        } else if (more > 1 && bytes_is_word(arg, "group")) {
            ok = require_xreadgroup(x, args, "GROUP");
            args->has_group = true;
            args->group_at = i + 1;
            i += 2;
        } else if (bytes_is_word(arg, "noack")) {
            ok = require_xreadgroup(x, args, "NOACK");
            args->is_noack = true;
        } else if (more > 0 && bytes_is_word(arg, "claim")) {
            ok = require_xreadgroup(x, args, "CLAIM") && read_min_idle(x, ++i, args);
        } else {
            resp_err(x->out, REPLY_ERR_SYNTAX);
            ok = false;
        }
        if (!ok)
            return false;
    }
    if (args->first_key == 0) {
        resp_err(x->out, REPLY_ERR_SYNTAX);
        return false;
    }
    if (args->is_group && !args->has_group)
        return cmd_stream_fail(x, "ERR Missing GROUP option for XREADGROUP");
    return args->total_count_max == 0 || args->total_count_max >= args->count ||
           cmd_stream_fail(x, "ERR MAXCOUNT must be greater than or equal to COUNT");
}

/* Parses the ID at argv[i] for stream `s`, which is NULL if the key is missing. */
static bool read_start_id(struct exec *x, const struct read_args *args, int i, const struct stream *s,
                          struct read_from *from) {
    struct bytes text = x->argv[i];
    char arg = text.len == 1 ? text.ptr[0] : '\0';
    *from = (struct read_from){.after = STREAM_ID_MIN};
    if ((arg == '$' || arg == '+') && args->is_group) {
        resp_errorf(
            x->out,
            "ERR The %c ID is meaningless in the context of XREADGROUP: you want to read the history of "
            "this consumer by specifying a proper ID, or use the > ID to get new messages. The %c ID would "
            "just return an empty result set.",
            arg, arg);
        return false;
    }
    if (arg == '>' && !args->is_group)
        return cmd_stream_fail(
            x, "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> "
               "<consumer> option.");
    from->is_new = arg == '>';
    from->is_dollar = arg == '$';
    if (arg == '>')
        return true;
    if (arg != '$' && arg != '+') {
        bool is_read = cmd_stream_arg_id(x, i, 0, &from->after);
        /* As in Redis, the maximum ID is equivalent to ">". */
        from->is_new = args->is_group && stream_id_compare(from->after, STREAM_ID_MAX) == 0;
        return is_read;
    }
    if (s != NULL)
        from->after = s->last_id;
    if (arg == '+' && s != NULL && s->length > 0)
        from->after = stream_last_entry_id(s);
    if (arg == '+' && !stream_id_is_zero(from->after))
        stream_id_decrement(&from->after);
    return true;
}

/* Validates the key, group and ID of the i-th stream. */
static bool read_stream(struct exec *x, const struct read_args *args, int i, struct read_from *from) {
    struct key_view kv;
    struct bytes key = x->argv[args->first_key + i];
    bool exists = key_open_read(x, key, &kv);
    if (!key_check_type(&kv, VALUE_STREAM))
        return false;
    struct stream *s = exists ? cmd_stream(&kv) : NULL;
    const struct stream_group *g =
        args->is_group && exists ? stream_find_group(s, x->argv[args->group_at]) : NULL;
    if (args->is_group && g == NULL) {
        cmd_stream_reply_no_group(x, key, x->argv[args->group_at], " in XREADGROUP with GROUP option");
        return false;
    }
    return read_start_id(x, args, args->first_key + args->streams + i, s, from) &&
           (g == NULL ||
            cmd_stream_may_consume(x, s, g, x->argv[args->group_at + 1], from->is_new && !args->is_noack));
}

/* ---- serving ---- */

/* State of a multi-stream reply, which is started by the first stream that has data. */
struct read_reply {
    size_t mark;
    size_t served;
    uint64_t entries; /* total over all streams */
};

/* True if MAXCOUNT and MAXSIZE allow another entry. The first entry is always allowed, or a large one could never be
 * read. As in Redis, a stream is listed without entries if its key name uses up the remaining size. */
static bool is_within_limits(const struct exec *x, const struct read_args *args,
                             const struct read_reply *reply) {
    if (reply->entries == 0)
        return true;
    if (args->total_count_max != 0 && reply->entries >= args->total_count_max)
        return false;
    return args->total_bytes_max == 0 || x->out->buf->len - reply->mark < args->total_bytes_max;
}

static void begin_stream(struct exec *x, struct read_reply *reply, struct bytes key) {
    if (reply->served++ == 0)
        reply->mark = resp_defer(x->out);
    if (x->out->proto < 3)
        resp_array(x->out, 2);
    resp_bulk(x->out, key);
}

static void end_reply(struct exec *x, const struct read_reply *reply) {
    if (x->out->proto < 3)
        resp_defer_array(x->out, reply->mark, reply->served);
    else
        resp_defer_map(x->out, reply->mark, reply->served);
}

static void serve_plain(struct exec *x, const struct read_args *args, int i, const struct read_from *from,
                        struct read_reply *reply) {
    struct key_view kv;
    if (!key_open_no_effects(x, x->argv[args->first_key + i], &kv))
        return;
    const struct stream *s = cmd_stream(&kv);
    struct stream_id start = from->after;
    if (s->length == 0 || stream_id_compare(stream_last_entry_id(s), from->after) <= 0)
        return;
    stream_id_increment(&start);
    begin_stream(x, reply, kv.key);
    struct stream_iter it;
    uint64_t count = 0;
    size_t mark = resp_defer(x->out);
    stream_iter_init(&it, s, start, STREAM_ID_MAX, false);
    for (; (args->count == 0 || count < args->count) && is_within_limits(x, args, reply) &&
           stream_iter_next(&it) && exec_spend(x, (int64_t)it.pair_count * CMD_ELEMENT_WORK);
         count++) {
        cmd_stream_reply_entry(x, &it);
        reply->entries++;
    }
    resp_defer_array(x->out, mark, count);
}

/* Serves the consumer's own PEL, incrementing the delivery count of each message that still exists. */
static void serve_history(struct key_view *kv, const struct read_args *args, struct stream_group *g,
                          struct stream_consumer *c, struct stream_id after, struct read_reply *reply) {
    struct exec *x = kv->x;
    struct ordset_iter iter;
    struct stream_claims claims;
    uint64_t count = 0;
    size_t mark = resp_defer(x->out);
    bool has_start = stream_id_increment(&after);
    cmd_stream_claims_init(&claims, kv, g, c->name, exec_now_ms(x));
    const struct stream_id *at = has_start ? ordset_seek_ge(&c->pel, &after, &iter) : NULL;
    for (; at != NULL && (args->count == 0 || count < args->count) && is_within_limits(x, args, reply);
         count++) {
        struct stream_id id = *at;
        reply->entries++;
        cmd_stream_spend_lookup(kv);
        if (cmd_stream_reply_one(x, cmd_stream(kv), id)) {
            int64_t deliveries = stream_find_pending(g, id)->deliveries;
            deliveries += deliveries < INT64_MAX ? 1 : 0;
            stream_set_pending(g, id, c, exec_now_ms(x), deliveries);
            cmd_stream_claims_put(&claims, id, deliveries);
            ordset_seek_ge(&c->pel, &id, &iter); /* the update may invalidate the iterator */
        } else {
            resp_array(x->out, 2);
            cmd_stream_reply_id(x, id);
            resp_null_array(x->out);
        }
        at = ordset_next(&iter);
    }
    resp_defer_array(x->out, mark, count);
    cmd_stream_claims_end(&claims);
}

/* Writes a CLAIM result: [id, fields, idle milliseconds, previous delivery count]. */
static void reply_claimed(struct exec *x, struct stream_iter *it, int64_t idle_ms, int64_t deliveries) {
    resp_array(x->out, 4);
    cmd_stream_reply_id(x, it->id);
    resp_array(x->out, 2 * it->pair_count);
    for (size_t i = 0; i < it->pair_count; i++) {
        struct bytes field;
        struct bytes value;
        stream_iter_pair(it, &field, &value);
        resp_bulk(x->out, field);
        resp_bulk(x->out, value);
    }
    resp_int(x->out, idle_ms);
    resp_int(x->out, deliveries);
}

/* Returns the longest-idle pending message delivered by `latest_ms`, starting at `from` (NULL: the first), or NULL.
 * Skips messages whose entry was deleted; as in Redis, they stay in the PEL. */
static const struct stream_delivery *find_claimable(const struct key_view *kv, struct stream_group *g,
                                                    const struct stream_delivery *from, int64_t latest_ms) {
    struct ordset_iter pos;
    const struct stream_delivery *due = from == NULL ? ordset_seek_first(stream_by_time(g), &pos)
                                                     : ordset_seek_ge(stream_by_time(g), from, &pos);
    for (; due != NULL && (int64_t)due->delivery_ms <= latest_ms; due = ordset_next(&pos)) {
        cmd_stream_spend_lookup(kv);
        if (stream_has(cmd_stream(kv), due->id))
            return due;
    }
    return NULL;
}

/* Implements CLAIM: serves idle messages of any consumer, oldest first, and returns their number. */
static uint64_t serve_claimable(struct key_view *kv, const struct read_args *args, struct stream_group *g,
                                struct stream_consumer *c, const struct stream_delivery *due,
                                struct read_reply *reply) {
    struct exec *x = kv->x;
    int64_t now_ms = exec_now_ms(x);
    uint64_t count = 0;
    uint64_t last_serial = g->next_serial; /* avoids claiming a message twice in this call */
    struct stream_claims claims;
    cmd_stream_claims_init(&claims, kv, g, c->name, now_ms);
    while (due != NULL && due->serial < last_serial && (args->count == 0 || count < args->count) &&
           is_within_limits(x, args, reply)) {
        struct stream_delivery claimed = *due;
        struct stream_id id = due->id;
        struct stream_iter it;
        stream_iter_init(&it, cmd_stream(kv), id, id, false);
        must(stream_iter_next(&it));
        int64_t deliveries = stream_find_pending(g, id)->deliveries;
        reply_claimed(x, &it, now_ms - (int64_t)due->delivery_ms, deliveries);
        deliveries += deliveries < INT64_MAX ? 1 : 0;
        stream_set_pending(g, id, c, now_ms, deliveries);
        cmd_stream_claims_put(&claims, id, deliveries);
        c->active_ms = now_ms;
        reply->entries++;
        count++;
        due = find_claimable(kv, g, &claimed, now_ms - args->min_idle_ms);
    }
    cmd_stream_claims_end(&claims);
    return count;
}

/* Serves up to `max` entries after the group's last delivered ID and returns their number. */
static uint64_t serve_new(struct key_view *kv, const struct read_args *args, struct stream_group *g,
                          struct stream_consumer *c, uint64_t max, struct read_reply *reply) {
    struct exec *x = kv->x;
    struct stream_iter it;
    struct stream_claims claims;
    struct stream_id start = g->last_id;
    uint64_t count = 0;
    if (!stream_id_increment(&start))
        return 0;
    cmd_stream_claims_init(&claims, kv, g, c->name, exec_now_ms(x));
    stream_iter_init(&it, cmd_stream(kv), start, STREAM_ID_MAX, false);
    while (count < max && is_within_limits(x, args, reply) && stream_iter_next(&it)) {
        stream_group_deliver(cmd_stream(kv), g, it.id);
        if (args->has_claim)
            reply_claimed(x, &it, 0, 0);
        else
            cmd_stream_reply_entry(x, &it);
        if (!args->is_noack) {
            stream_set_pending(g, it.id, c, exec_now_ms(x), 1);
            cmd_stream_claims_put(&claims, it.id, 1);
            c->active_ms = exec_now_ms(x);
        }
        reply->entries++;
        count++;
    }
    cmd_stream_claims_end(&claims);
    if (count > 0)
        cmd_stream_effect_cursor(kv, g);
    return count;
}

/* Serves the ID ">": idle messages if CLAIM is given, then new ones. */
static void serve_claimable_and_new(struct key_view *kv, const struct read_args *args, struct stream_group *g,
                                    struct stream_consumer *c, struct read_reply *reply) {
    struct exec *x = kv->x;
    const struct stream *s = cmd_stream(kv);
    bool has_new = s->length > 0 && stream_id_compare(stream_last_entry_id(s), g->last_id) > 0;
    const struct stream_delivery *due =
        args->has_claim ? find_claimable(kv, g, NULL, exec_now_ms(x) - args->min_idle_ms) : NULL;
    if (!has_new && due == NULL)
        return;
    begin_stream(x, reply, kv->key);
    size_t mark = resp_defer(x->out);
    uint64_t count = due != NULL ? serve_claimable(kv, args, g, c, due, reply) : 0;
    uint64_t max = args->count != 0 ? args->count - count : UINT64_MAX;
    uint64_t new_count = has_new && max != 0 ? serve_new(kv, args, g, c, max, reply) : 0;
    resp_defer_array(x->out, mark, count + new_count);
}

static void serve_group(struct exec *x, const struct read_args *args, int i, const struct read_from *from,
                        struct read_reply *reply) {
    struct key_view kv;
    if (!key_open_write(x, x->argv[args->first_key + i], &kv))
        return;
    kv.is_metadata_only = true;
    cmd_stream_spend_lookup(&kv);
    struct stream_group *g = stream_find_group(cmd_stream(&kv), x->argv[args->group_at]);
    struct stream_consumer *c = cmd_stream_touch_consumer(&kv, g, x->argv[args->group_at + 1]);
    uint64_t changes = *effect_dirty_counter(&kv);
    size_t served = reply->served;
    if (from->is_new) {
        serve_claimable_and_new(&kv, args, g, c, reply);
    } else {
        begin_stream(x, reply, kv.key);
        serve_history(&kv, args, g, c, from->after, reply);
    }
    cmd_stream_changed(&kv);
    *effect_dirty_counter(&kv) =
        /* Reading the consumer's own PEL is not a change. */
        changes + (from->is_new ? reply->served - served : 0);
}

/* ---- blocking ---- */

/* Returns the earliest Unix time at which a message, pending now or delivered later, can become claimable. */
static int64_t next_claimable_ms(struct exec *x, const struct read_args *args) {
    int64_t now_ms = exec_now_ms(x);
    if (args->min_idle_ms > INT64_MAX - now_ms - 1)
        return INT64_MAX;
    int64_t next_ms = now_ms + args->min_idle_ms;
    for (int i = 0; i < args->streams; i++) {
        struct key_view kv;
        if (!key_open_no_effects(x, x->argv[args->first_key + i], &kv))
            continue;
        struct stream_group *g = stream_find_group(cmd_stream(&kv), x->argv[args->group_at]);
        const struct stream_delivery *due = find_claimable(&kv, g, NULL, now_ms);
        if (due != NULL)
            next_ms = MIN_OF((int64_t)due->delivery_ms + args->min_idle_ms, next_ms);
    }
    return MAX_OF(next_ms, now_ms + 1);
}

/* Blocks the client until a stream has data. Each "$" is replaced by the ID that it stands for now, so that the retry
 * returns the entries that were added in the meantime. */
static void block_on_streams(struct exec *x, const struct read_args *args, const struct read_from *froms) {
    struct bytes *argv = NULL;
    char (*texts)[STREAM_ID_TEXT_MAX] = NULL;
    struct exec_block how = {.first_key = args->first_key,
                             .key_count = args->streams,
                             .timeout_ms = args->timeout_ms,
                             .is_null_array = true,
                             .needs_all_keys = args->is_group};
    if (args->has_claim)
        how.retry_at_ms = next_claimable_ms(x, args);
    for (int i = 0; i < args->streams; i++) {
        if (!froms[i].is_dollar)
            continue;
        if (argv == NULL) {
            argv = mem_alloc((size_t)x->argc * sizeof(*argv));
            texts = mem_alloc((size_t)args->streams * sizeof(*texts));
            memcpy(argv, x->argv, (size_t)x->argc * sizeof(*argv));
        }
        argv[args->first_key + args->streams + i] =
            bytes_of(texts[i], stream_id_text(froms[i].after, texts[i]));
    }
    how.argv = argv;
    exec_block(x, &how);
    mem_free(argv);
    mem_free(texts);
}

/* The one stream on which a blocked command is retried, or NULL if it has them all. With only one, XREADGROUP fails or
 * blocks again, because another stream may have gone. */
static const struct bytes *only_stream(const struct exec *x) {
    return x->lent != NULL ? x->lent->only_key : NULL;
}

static bool is_in_reach(const struct exec *x, const struct read_args *args, int i) {
    return only_stream(x) == NULL || bytes_equal(*only_stream(x), x->argv[args->first_key + i]);
}

static void read_streams_of(struct exec *x, bool is_group) {
    enum { FROMS_INLINE = 8 };
    struct read_args args = {.is_group = is_group};
    struct read_from inline_items[FROMS_INLINE];
    struct read_reply reply = {};
    if (!read_xread_args(x, &args))
        return;
    struct read_from *froms =
        args.streams <= FROMS_INLINE ? inline_items : mem_alloc((size_t)args.streams * sizeof(*froms));
    bool ok = true;
    for (int i = 0; ok && i < args.streams; i++) {
        froms[i] = (struct read_from){};
        if (is_in_reach(x, &args, i))
            ok = exec_spend(x, CMD_STREAM_SEEK_WORK) && read_stream(x, &args, i, &froms[i]);
    }
    for (int i = 0; ok && i < args.streams && is_within_limits(x, &args, &reply); i++) {
        if (is_group ? only_stream(x) != NULL : !is_in_reach(x, &args, i))
            continue;
        if (is_group)
            serve_group(x, &args, i, &froms[i], &reply);
        else if ((ok = exec_spend(x, CMD_STREAM_SEEK_WORK)))
            serve_plain(x, &args, i, &froms[i], &reply);
    }
    if (ok && reply.served > 0)
        end_reply(x, &reply);
    else if (ok && args.has_block)
        block_on_streams(x, &args, froms);
    else if (ok)
        resp_null_array(x->out);
    if (froms != inline_items)
        mem_free(froms);
}

/* XREAD [COUNT count] [MAXCOUNT count] [MAXSIZE bytes] [BLOCK milliseconds] STREAMS key ... id ... */
void cmd_xread(struct exec *x) {
    read_streams_of(x, false);
}

/* XREADGROUP GROUP group consumer [COUNT count] [MAXCOUNT count] [MAXSIZE bytes] [BLOCK milliseconds] [CLAIM
 * min-idle-time] [NOACK] STREAMS key ... id ... */
void cmd_xreadgroup(struct exec *x) {
    read_streams_of(x, true);
}
