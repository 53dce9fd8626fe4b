/* cmd_str_multi.c: MGET, MSET, MSETNX and MSETEX.
 *
 * MGET and MSET are split by owner (SCOPE_SPLIT). MSETNX and MSETEX must check all keys before writing any, so they
 * run on lent keys (SCOPE_LEND). Each key is propagated as its own SET. */
#include "core/handlers/opts.h"

#include <limits.h>

/* MGET key [key ...] */
void cmd_mget(struct exec *x) {
    resp_array(x->out, (size_t)x->argc - 1);
    struct value_elements keys = cmd_arg_elements(x, 1, 1);
    for (size_t i = 0; i < keys.count; i++) {
        struct key_view kv;
        cmd_prefetch_keys(x, keys, i);
        /* With many shards, most parts have only a first key. */
        bool exists = i == 0 ? key_open_first_read(x, &kv) : key_open_read(x, x->argv[1 + i], &kv);
        if (exists && entry_type(kv.entry) == VALUE_STRING)
            cmd_reply_str(x, kv.entry);
        else
            resp_null(x->out);
    }
}

/* Sets `pairs` key-value pairs starting at argv[first]. expire_ms may be ENTRY_NO_EXPIRE. Returns false after
 * replying with an error; earlier pairs stay set. */
static bool set_pairs(struct exec *x, int first, int64_t pairs, int64_t expire_ms, bool keep_ttl) {
    for (int64_t i = 0; i < pairs; i++) {
        struct key_view kv;
        struct bytes value = x->argv[first + 2 * i + 1];
        cmd_prefetch_keys(x, (struct value_elements){x->argv + first, (size_t)pairs, 2}, (size_t)i);
        (void)key_open_write(x, x->argv[first + 2 * i], &kv);
        if (UNLIKELY(!cmd_str_try_overwrite(&kv, value, keep_ttl ? cmd_expire_ms(&kv) : expire_ms))) {
            cmd_reply_no_memory(x);
            return false;
        }
        if (keep_ttl)
            cmd_effect_set_keepttl(&kv, value);
        else
            cmd_effect_set(&kv, value, expire_ms);
        if (expire_ms != ENTRY_NO_EXPIRE) /* before "set", unlike SET, as in Redis */
            exec_event(&kv, EVENT_GENERIC, "expire");
        exec_event(&kv, EVENT_STRING, "set");
    }
    return true;
}

/* Returns the number of keys that exist. */
static int64_t count_present(struct exec *x, int first, int64_t pairs) {
    int64_t count = 0;
    for (int64_t i = 0; i < pairs; i++) {
        struct key_view kv;
        cmd_prefetch_keys(x, (struct value_elements){x->argv + first, (size_t)pairs, 2}, (size_t)i);
        if (key_open_write(x, x->argv[first + 2 * i], &kv))
            count++;
    }
    return count;
}

/* MSET key value [key value ...] */
void cmd_mset(struct exec *x) {
    if (x->argc % 2 == 0)
        cmd_reply_arity(x);
    else if (set_pairs(x, 1, x->argc / 2, ENTRY_NO_EXPIRE, false))
        resp_ok(x->out);
}

/* MSETNX key value [key value ...] */
void cmd_msetnx(struct exec *x) {
    if (x->argc % 2 == 0)
        cmd_reply_arity(x);
    else if (count_present(x, 1, x->argc / 2) > 0)
        resp_int(x->out, 0);
    else if (set_pairs(x, 1, x->argc / 2, ENTRY_NO_EXPIRE, false))
        resp_int(x->out, 1);
}

/* MSETEX numkeys key value [key value ...] [NX | XX]
 *     [EX seconds | PX milliseconds | EXAT seconds | PXAT milliseconds | KEEPTTL] */
void cmd_msetex(struct exec *x) {
    static const struct opt options[] = {
        OPT_ROWS_TIMES(OPT_KEEPTTL),
        {"keepttl", OPT_KEEPTTL, OPT_TIMES, false},
        {"nx", OPT_NX, OPT_XX, false},
        {"xx", OPT_XX, OPT_NX, false},
    };
    int64_t pairs;
    int64_t expire_ms;
    struct opts opts;
    if (!num_parse_int(x->argv[1], &pairs) || pairs < 1 || pairs > INT_MAX) {
        resp_error(x->out, BYTES_LIT("ERR invalid numkeys value"));
        return;
    }
    if (pairs > (x->argc - 2) / 2) {
        resp_error(x->out, BYTES_LIT("ERR wrong number of key-value pairs"));
        return;
    }
    if (!opts_parse_or_reply(x, 2 + 2 * (int)pairs, options, COUNT_OF(options), &opts) ||
        !opts_expire(x, &opts, &expire_ms))
        return;
    int64_t present = opts.seen & (OPT_NX | OPT_XX) ? count_present(x, 2, pairs) : 0;
    if (((opts.seen & OPT_NX) && present > 0) || ((opts.seen & OPT_XX) && present < pairs))
        resp_int(x->out, 0);
    else if (set_pairs(x, 2, pairs, expire_ms, (opts.seen & OPT_KEEPTTL) != 0))
        resp_int(x->out, 1);
}
