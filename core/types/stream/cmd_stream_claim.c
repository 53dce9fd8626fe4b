/* cmd_stream_claim.c: XCLAIM and XAUTOCLAIM.
 *
 * A pending message whose stream entry was deleted cannot be claimed. It is removed from the PEL instead, which is
 * propagated as XACK. Claims are propagated as XCLAIM with explicit time and count (cmd_stream.c). */
#include "core/types/stream/cmd_stream.h"

#include "core/base/min_max.h"

enum {
    AUTOCLAIM_COUNT = 100, /* default COUNT of XAUTOCLAIM */
    AUTOCLAIM_TRIES = 10,  /* at most COUNT times this many PEL entries are scanned */
};

/* Options and state of one XCLAIM or XAUTOCLAIM. */
struct claim {
    struct key_view *kv;
    struct stream_group *group;
    struct stream_consumer *consumer;
    int64_t min_idle_ms;
    int64_t delivery_ms; /* -1: now */
    int64_t retries;     /* RETRYCOUNT; -1: increment the delivery count, unless JUSTID */
    bool is_force;
    bool is_justid;
    struct stream_claims claims;
    struct stream_ids removed;
    uint64_t changes; /* dirty counter before claiming */
};

/* True if the message has been idle for min-idle-time or has no consumer. */
static bool is_idle_enough(const struct claim *c, const struct stream_pending *p) {
    return c->min_idle_ms == 0 || p->consumer == NULL ||
           exec_now_ms(c->kv->x) - p->delivery_ms >= c->min_idle_ms;
}

/* Tries to claim one message; `p` is its PEL entry or NULL. If claimed, writes it to the reply and returns true. */
static bool claim_one(struct claim *c, struct stream_id id, const struct stream_pending *p) {
    struct exec *x = c->kv->x;
    struct stream_iter it;
    cmd_stream_spend_lookup(c->kv);
    stream_iter_init(&it, cmd_stream(c->kv), id, id, false);
    if (!stream_iter_next(&it)) {
        if (p != NULL && stream_ack(c->group, id))
            cmd_stream_ids_put(&c->removed, id);
        return false;
    }
    if (p == NULL ? !c->is_force : !is_idle_enough(c, p))
        return false;
    int64_t deliveries = p == NULL ? 1 : p->deliveries;
    if (c->retries >= 0)
        deliveries = c->retries;
    else if (!c->is_justid && deliveries < INT64_MAX)
        deliveries++;
    stream_set_pending(c->group, id, c->consumer, c->delivery_ms, deliveries);
    cmd_stream_claims_put(&c->claims, id, deliveries);
    c->consumer->active_ms = exec_now_ms(x);
    if (c->is_justid)
        cmd_stream_reply_id(x, id);
    else
        cmd_stream_reply_entry(x, &it);
    return true;
}

static void claim_begin(struct claim *c, struct bytes consumer) {
    c->consumer = cmd_stream_touch_consumer(c->kv, c->group, consumer);
    cmd_stream_claims_init(&c->claims, c->kv, c->group, consumer, c->delivery_ms);
    cmd_stream_ids_init(&c->removed);
    c->changes = *effect_dirty_counter(c->kv);
}

/* Emits the effects. Each claimed or removed PEL entry counts as one change. */
static void claim_end(struct claim *c, size_t claimed) {
    cmd_stream_changed(c->kv);
    cmd_stream_claims_end(&c->claims);
    cmd_stream_effect_ids(c->kv, "XACK", c->group, &c->removed);
    *effect_dirty_counter(c->kv) = c->changes + claimed + c->removed.count;
    cmd_stream_ids_deinit(&c->removed);
}

static bool arg_int(struct exec *x, int i, int64_t *value_out, const char *error) {
    if (num_parse_int(x->argv[i], value_out))
        return true;
    resp_error(x->out, bytes_cstr(error));
    return false;
}

/* ---- XCLAIM ---- */

/* Replaces a negative or future delivery time from IDLE or TIME with the current time. */
static void clamp_delivery_time(struct exec *x, struct claim *c) {
    int64_t now_ms = exec_now_ms(x);
    bool is_future = c->delivery_ms > now_ms && !exec_is_replay(x);
    if (c->delivery_ms < 0 || is_future)
        c->delivery_ms = now_ms;
}

/* Parses the options in argv[i..]. *last_out receives LASTID. */
static bool read_claim_options(struct exec *x, int i, struct claim *c, struct stream_id *last_out) {
    for (; i < x->argc; i++) {
        struct bytes arg = x->argv[i];
        bool has_more = i + 1 < x->argc;
        if (bytes_is_word(arg, "force")) {
            c->is_force = true;
        } else if (bytes_is_word(arg, "justid")) {
            c->is_justid = true;
        } else if (has_more && bytes_is_word(arg, "idle")) {
            if (!arg_int(x, ++i, &c->delivery_ms, "ERR Invalid IDLE option argument for XCLAIM"))
                return false;
            if (!num_add(exec_now_ms(x), c->delivery_ms == INT64_MIN ? 0 : -c->delivery_ms, &c->delivery_ms))
                c->delivery_ms = exec_now_ms(x);
        } else if (has_more && bytes_is_word(arg, "time")) {
            if (!arg_int(x, ++i, &c->delivery_ms, "ERR Invalid TIME option argument for XCLAIM"))
                return false;
        } else if (has_more && bytes_is_word(arg, "retrycount")) {
            if (!arg_int(x, ++i, &c->retries, "ERR Invalid RETRYCOUNT option argument for XCLAIM"))
                return false;
        } else if (has_more && bytes_is_word(arg, "lastid")) {
            if (!cmd_stream_arg_id(x, ++i, 0, last_out))
                return false;
        } else {
            resp_errorf(x->out, "ERR Unrecognized XCLAIM option '%.*s'", (int)arg.len, arg.ptr);
            return false;
        }
    }
    return true;
}

static void claim_ids(struct claim *c, const struct stream_ids *ids, struct stream_id last) {
    struct exec *x = c->kv->x;
    if (!cmd_stream_may_consume(x, cmd_stream(c->kv), c->group, x->argv[3], false))
        return;
    bool is_moved = stream_id_compare(last, c->group->last_id) > 0;
    if (is_moved)
        c->group->last_id = last;
    clamp_delivery_time(x, c);
    claim_begin(c, x->argv[3]);
    size_t mark = resp_defer(x->out);
    size_t count = 0;
    for (size_t i = 0; i < ids->count; i++)
        count += claim_one(c, ids->ids[i], stream_find_pending(c->group, ids->ids[i])) ? 1 : 0;
    resp_defer_array(x->out, mark, count);
    claim_end(c, count);
    if (is_moved)
        cmd_stream_effect_cursor(c->kv, c->group);
}

/* XCLAIM key group consumer min-idle-time id [id ...] [IDLE ms] [TIME unix-time-milliseconds] [RETRYCOUNT count]
 * [FORCE] [JUSTID] [LASTID id] */
void cmd_xclaim(struct exec *x) {
    struct key_view kv;
    struct stream_ids ids;
    struct stream_id id;
    struct stream_id last = STREAM_ID_MIN;
    struct claim c = {.kv = &kv, .delivery_ms = -1, .retries = -1};
    (void)cmd_open_counted(x, x->argv[1], &kv);
    c.group = cmd_stream_group_of(&kv);
    if (c.group == NULL || !arg_int(x, 4, &c.min_idle_ms, "ERR Invalid min-idle-time argument for XCLAIM"))
        return;
    c.min_idle_ms = MAX_OF(0, c.min_idle_ms);
    cmd_stream_ids_init(&ids);
    int i = 5;
    for (; i < x->argc && stream_id_parse(x->argv[i], 0, &id); i++)
        cmd_stream_ids_put(&ids, id);
    if (read_claim_options(x, i, &c, &last))
        claim_ids(&c, &ids, last);
    cmd_stream_ids_deinit(&ids);
}

/* ---- XAUTOCLAIM ---- */

static bool read_autoclaim(struct exec *x, struct claim *c, struct stream_id *start, int64_t *count) {
    const int64_t max = INT64_MAX / (int64_t)sizeof(*start);
    *count = AUTOCLAIM_COUNT;
    if (!arg_int(x, 4, &c->min_idle_ms, "ERR Invalid min-idle-time argument for XAUTOCLAIM"))
        return false;
    c->min_idle_ms = MAX_OF(0, c->min_idle_ms);
    if (!cmd_stream_arg_start(x, 5, start))
        return false;
    for (int i = 6; i < x->argc; i++) {
        if (bytes_is_word(x->argv[i], "count") && i + 1 < x->argc) {
            if (!num_parse_int(x->argv[++i], count) || *count < 1 || *count > max) {
                resp_error(x->out, BYTES_LIT("ERR COUNT must be > 0"));
                return false;
            }
        } else if (bytes_is_word(x->argv[i], "justid")) {
            c->is_justid = true;
        } else {
            resp_err(x->out, REPLY_ERR_SYNTAX);
            return false;
        }
    }
    return true;
}

/* Scans the PEL from *at and returns the number claimed. Sets *at to the next cursor, or 0-0 at the end. */
static size_t autoclaim(struct claim *c, struct stream_id *at, int64_t count) {
    struct ordset_iter iter;
    size_t claimed = 0;
    const struct stream_pending *p = ordset_seek_ge(&c->group->pel, at, &iter);
    for (int64_t tries = count * AUTOCLAIM_TRIES; p != NULL && tries > 0 && count > 0; tries--) {
        size_t removed = c->removed.count;
        *at = p->id;
        bool is_claimed = claim_one(c, *at, p);
        claimed += is_claimed ? 1 : 0;
        bool is_removed = c->removed.count != removed;
        count -= is_claimed || is_removed ? 1 : 0;
        p = is_removed ? ordset_seek_ge(&c->group->pel, at, &iter) : ordset_next(&iter);
    }
    *at = p == NULL ? STREAM_ID_MIN : p->id;
    return claimed;
}

/* XAUTOCLAIM key group consumer min-idle-time start [COUNT count] [JUSTID] */
void cmd_xautoclaim(struct exec *x) {
    struct key_view kv;
    struct stream_id at;
    int64_t count;
    struct claim c = {.kv = &kv, .delivery_ms = exec_now_ms(x), .retries = -1};
    (void)cmd_open_counted(x, x->argv[1], &kv);
    if (!read_autoclaim(x, &c, &at, &count))
        return;
    c.group = cmd_stream_group_of(&kv);
    if (c.group == NULL || !cmd_stream_may_consume(x, cmd_stream(&kv), c.group, x->argv[3], false))
        return;
    /* The cursor comes first in the reply but is known last, so buffer the entries. */
    struct resp_out *reply = x->out;
    struct buf claimed;
    buf_init(&claimed);
    struct resp_out piece = resp_piece(reply, &claimed);
    x->out = &piece;
    claim_begin(&c, x->argv[3]);
    size_t claimed_count = autoclaim(&c, &at, count);
    x->out = reply;
    resp_array(x->out, 3);
    cmd_stream_reply_id(x, at);
    resp_array(x->out, claimed_count);
    resp_put_piece(x->out, &piece);
    resp_array(x->out, c.removed.count);
    for (size_t i = 0; i < c.removed.count; i++)
        cmd_stream_reply_id(x, c.removed.ids[i]);
    buf_deinit(&claimed);
    claim_end(&c, claimed_count);
}
