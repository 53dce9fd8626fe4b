/* cmd_ttl.c: key TTL commands: the EXPIRE and TTL families, and PERSIST.
 *
 * An entry stores its expire time in Unix milliseconds. All EXPIRE variants propagate PEXPIREAT, or delete the key
 * and propagate DEL if the time has passed. During AOF replay the key is kept, since the AOF records its deletion. */
#include "core/handlers/opts.h"

#include "core/base/min_max.h"

/* Evaluates NX, XX, GT and LT. A key without a TTL counts as having an infinite one. */
static bool is_condition_met(uint32_t seen, int64_t old_ms, int64_t new_ms) {
    bool has_old = old_ms != ENTRY_NO_EXPIRE;
    if ((seen & OPT_NX) && has_old)
        return false;
    if ((seen & OPT_XX) && !has_old)
        return false;
    if ((seen & OPT_GT) && (!has_old || new_ms <= old_ms))
        return false;
    if ((seen & OPT_LT) && has_old && new_ms >= old_ms)
        return false;
    return true;
}

/* Parses NX, XX, GT and LT from argv[3..]. Returns false after replying with an error. */
static bool read_conditions(struct exec *x, uint32_t *seen_out) {
    static const struct opt options[] = {
        {"nx", OPT_NX, 0, false},
        {"xx", OPT_XX, 0, false},
        {"gt", OPT_GT, 0, false},
        {"lt", OPT_LT, 0, false},
    };
    struct opts opts;
    *seen_out = 0;
    if (!opts_parse(x, 3, options, COUNT_OF(options), &opts)) {
        struct bytes arg = x->argv[opts.stopped_at];
        resp_errorf(x->out, "ERR Unsupported option %.*s", (int)MIN_OF(arg.len, 256), arg.ptr);
        return false;
    }
    *seen_out = opts.seen;
    if ((opts.seen & OPT_NX) && (opts.seen & (OPT_XX | OPT_GT | OPT_LT))) {
        resp_err(x->out, REPLY_ERR_EXPIRE_NX_OTHERS);
        return false;
    }
    if ((opts.seen & OPT_GT) && (opts.seen & OPT_LT)) {
        resp_err(x->out, REPLY_ERR_EXPIRE_GT_LT);
        return false;
    }
    return true;
}

static void set_expire_time(struct key_view *kv, int64_t when_ms) {
    if (when_ms <= exec_now_ms(kv->x) && !exec_is_replay(kv->x)) {
        cmd_delete(kv);
        return;
    }
    when_ms = MAX_OF(when_ms, 0); /* -1 would mean no TTL */
    cmd_set_expire(kv, when_ms);
    cmd_effect_expire(kv, when_ms);
    exec_event(kv, EVENT_GENERIC, "expire");
}

/* Sets the expire time to base_ms + argv[2] * unit_ms. */
static void expire_from(struct exec *x, int64_t base_ms, int64_t unit_ms) {
    uint32_t seen;
    int64_t when_ms;
    struct key_view kv;
    if (!read_conditions(x, &seen) || !cmd_arg_int(x, 2, &when_ms))
        return;
    if (!num_mul(when_ms, unit_ms, &when_ms) || !num_add(when_ms, base_ms, &when_ms)) {
        opts_reply_expire_error(x);
        return;
    }
    if (!key_open_write(x, x->argv[1], &kv) || !is_condition_met(seen, cmd_expire_ms(&kv), when_ms)) {
        resp_int(x->out, 0);
        return;
    }
    set_expire_time(&kv, when_ms);
    resp_int(x->out, 1);
}

/* EXPIRE key seconds [NX | XX | GT | LT] */
void cmd_expire(struct exec *x) {
    expire_from(x, exec_now_ms(x), 1000);
}

/* PEXPIRE key milliseconds [NX | XX | GT | LT] */
void cmd_pexpire(struct exec *x) {
    expire_from(x, exec_now_ms(x), 1);
}

/* EXPIREAT key unix-seconds [NX | XX | GT | LT] */
void cmd_expireat(struct exec *x) {
    expire_from(x, 0, 1000);
}

/* PEXPIREAT key unix-milliseconds [NX | XX | GT | LT]
 * A time in January 1970 with GT never changes a key. In the AOF and the stream, it is a skip mark. */
void cmd_pexpireat(struct exec *x) {
    uint64_t mark;
    if (UNLIKELY(x->engine->indexes.skipping_count != 0) && exec_is_replay(x) && x->argc == 4 &&
        bytes_is_word(x->argv[3], "gt") && num_parse_uint(x->argv[2], &mark) && mark <= INT32_MAX) {
        x->engine->indexes.ops->put_skip_mark(x, x->argv[1], (uint32_t)mark);
        resp_int(x->out, 0);
        return;
    }
    expire_from(x, 0, 1);
}

/* Replies with max(expire time - base_ms, 0) / unit_ms, rounded; -2 if the key is missing, -1 if it has no TTL. */
static void reply_ttl(struct exec *x, int64_t base_ms, int64_t unit_ms) {
    struct key_view kv;
    if (!cmd_open_no_touch(x, x->argv[1], &kv)) {
        resp_int(x->out, -2);
        return;
    }
    int64_t expire_ms = cmd_expire_ms(&kv);
    if (expire_ms == ENTRY_NO_EXPIRE) {
        resp_int(x->out, -1);
        return;
    }
    int64_t left_ms = expire_ms > base_ms ? expire_ms - base_ms : 0;
    resp_int(x->out, left_ms / unit_ms + (left_ms % unit_ms * 2 >= unit_ms && unit_ms > 1 ? 1 : 0));
}

/* TTL key */
void cmd_ttl(struct exec *x) {
    reply_ttl(x, exec_now_ms(x), 1000);
}

/* PTTL key */
void cmd_pttl(struct exec *x) {
    reply_ttl(x, exec_now_ms(x), 1);
}

/* EXPIRETIME key */
void cmd_expiretime(struct exec *x) {
    reply_ttl(x, 0, 1000);
}

/* PEXPIRETIME key */
void cmd_pexpiretime(struct exec *x) {
    reply_ttl(x, 0, 1);
}

/* PERSIST key */
void cmd_persist(struct exec *x) {
    struct key_view kv;
    if (!key_open_write(x, x->argv[1], &kv) || !entry_has_expire(kv.entry)) {
        resp_int(x->out, 0);
        return;
    }
    cmd_set_expire(&kv, ENTRY_NO_EXPIRE);
    cmd_effect_persist(&kv);
    exec_event(&kv, EVENT_GENERIC, "persist");
    resp_int(x->out, 1);
}
