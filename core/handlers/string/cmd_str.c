/* cmd_str.c: SET, GET and their single-key variants, DIGEST, and conditional deletes.
 *
 * All SET variants go through set_key, which checks the conditions, replies, stores the value, propagates the result,
 * and publishes "set" and "expire". The effect is always a plain SET:
 *
 *     SETNX k v              SET k v
 *     SET k v XX GET EX 60   SET k v PXAT <time>
 *     SET k v KEEPTTL        SET k v KEEPTTL
 *
 * An expire time in the past deletes the key instead.
 *
 * SET with GET and a digest of the wrong length replies only with the error, where Redis sends two replies. */
#include "core/base/keyhash.h"
#include "core/exec/command_counters.h"
#include "core/handlers/opts.h"

enum { DIGEST_HEX_BYTES = 16 };

/* ---- value conditions: IFEQ, IFNE, IFDEQ, IFDNE ---- */

/* XXH3 of the value, as 16 lower-case hexadecimal digits. */
static void digest_text(const struct entry *e, char text[DIGEST_HEX_BYTES]) {
    char scratch[NUM_INT_TEXT_MAX];
    uint64_t hash = keyhash_digest(str_view(e, scratch));
    for (int i = DIGEST_HEX_BYTES - 1; i >= 0; i--, hash >>= 4)
        text[i] = "0123456789abcdef"[hash & 15];
}

/* Evaluates the condition on an existing string key into *met_out. Returns false after replying with an error if the
 * operand is not a valid digest. */
static bool meets_condition(struct key_view *kv, uint32_t condition, struct bytes operand, bool *met_out) {
    *met_out = false;
    if (condition == OPT_IFEQ || condition == OPT_IFNE) {
        char scratch[NUM_INT_TEXT_MAX];
        *met_out = bytes_equal(str_view(kv->entry, scratch), operand) == (condition == OPT_IFEQ);
        return true;
    }
    if (operand.len != DIGEST_HEX_BYTES) {
        resp_error(kv->x->out, BYTES_LIT("ERR must be exactly 16 hexadecimal characters"));
        return false;
    }
    char text[DIGEST_HEX_BYTES];
    digest_text(kv->entry, text);
    *met_out = bytes_equal_nocase(bytes_of(text, sizeof(text)), operand) == (condition == OPT_IFDEQ);
    return true;
}

/* ---- storing ---- */

enum set_reply {
    SET_REPLY_OK,  /* OK, or null when a condition is not met */
    SET_REPLY_INT, /* 1 or 0 (SETNX) */
    SET_REPLY_OLD, /* the old value or null, even if a condition is not met */
};

struct set_request {
    struct bytes value;
    struct bytes operand; /* argument of IFEQ, IFNE, IFDEQ or IFDNE */
    uint32_t seen;        /* conditions and KEEPTTL */
    int64_t expire_ms;
    enum set_reply reply;
};

enum set_verdict { SET_ALLOWED, SET_DENIED, SET_FAILED /* an error has been replied */ };

static enum set_verdict set_check(struct key_view *kv, uint32_t seen, struct bytes operand) {
    uint32_t condition = seen & OPT_IF;
    bool is_met = true;
    if (seen & (kv->entry != NULL ? OPT_NX : OPT_XX))
        return SET_DENIED;
    if (condition != 0 && kv->entry == NULL)
        is_met = condition == OPT_IFNE || condition == OPT_IFDNE;
    else if (condition != 0 &&
             (!key_check_type(kv, VALUE_STRING) || !meets_condition(kv, condition, operand, &is_met)))
        return SET_FAILED;
    return is_met ? SET_ALLOWED : SET_DENIED;
}

/* Implements all SET variants. It is inlined, so that the compiler removes the cases that a command cannot have. */
ATTR_HOT_INLINE void set_key(struct exec *x, const struct set_request *r) {
    struct key_view kv;
    if (r->reply == SET_REPLY_OLD) {
        (void)cmd_open_counted(x, x->argv[1], &kv);
        if (!key_check_type(&kv, VALUE_STRING))
            return;
    } else {
        (void)key_open_first_write(x, &kv);
    }
    enum set_verdict verdict =
        r->seen & (OPT_NX | OPT_XX | OPT_IF) ? set_check(&kv, r->seen, r->operand) : SET_ALLOWED;
    if (verdict == SET_FAILED)
        return;
    bool is_allowed = verdict == SET_ALLOWED;

    size_t mark = resp_defer(x->out);
    if (r->reply == SET_REPLY_OLD && kv.entry != NULL)
        cmd_reply_str(x, kv.entry);
    else if (r->reply == SET_REPLY_OLD || (r->reply == SET_REPLY_OK && !is_allowed))
        resp_null(x->out);
    else if (r->reply == SET_REPLY_INT)
        resp_int(x->out, is_allowed ? 1 : 0);
    else
        resp_ok(x->out);
    if (!is_allowed)
        return;

    if (r->expire_ms != ENTRY_NO_EXPIRE && UNLIKELY(r->expire_ms <= exec_now_ms(x)) && !exec_is_replay(x)) {
        x->engine->counters[COUNTER_expired_keys]++;
        if (kv.entry != NULL)
            cmd_delete(&kv);
        return;
    }
    bool keep_ttl = (r->seen & OPT_KEEPTTL) != 0;
    if (UNLIKELY(!cmd_str_try_overwrite(&kv, r->value, keep_ttl ? cmd_expire_ms(&kv) : r->expire_ms))) {
        resp_undo(x->out, mark);
        cmd_reply_no_memory(x);
        return;
    }
    if (keep_ttl)
        cmd_effect_set_keepttl(&kv, r->value);
    else
        cmd_effect_set(&kv, r->value, r->expire_ms);
    exec_event(&kv, EVENT_STRING, "set");
    if (r->expire_ms != ENTRY_NO_EXPIRE)
        exec_event(&kv, EVENT_GENERIC, "expire");
}

static struct set_request set_request_of(struct exec *x, int value_at) {
    return (struct set_request){.value = x->argv[value_at], .expire_ms = ENTRY_NO_EXPIRE};
}

/* SET key value [NX | XX | IFEQ value | IFNE value | IFDEQ digest | IFDNE digest] [GET]
 *     [EX seconds | PX milliseconds | EXAT seconds | PXAT milliseconds | KEEPTTL] */
void cmd_set(struct exec *x) {
    static const struct opt options[] = {
        OPT_ROWS_TIMES(OPT_KEEPTTL),
        {"keepttl", OPT_KEEPTTL, OPT_TIMES, false},
        {"nx", OPT_NX, OPT_XX, false},
        {"xx", OPT_XX, OPT_NX, false},
        {"get", OPT_GET, 0, false},
        {"ifeq", OPT_IFEQ, (OPT_IF & ~OPT_IFEQ) | OPT_NX | OPT_XX, true},
        {"ifne", OPT_IFNE, (OPT_IF & ~OPT_IFNE) | OPT_NX | OPT_XX, true},
        {"ifdeq", OPT_IFDEQ, (OPT_IF & ~OPT_IFDEQ) | OPT_NX | OPT_XX, true},
        {"ifdne", OPT_IFDNE, (OPT_IF & ~OPT_IFDNE) | OPT_NX | OPT_XX, true},
    };
    struct set_request r = set_request_of(x, 2);
    if (x->argc > 3) {
        struct opts opts;
        int64_t expire_ms;
        if (!opts_parse_or_reply(x, 3, options, COUNT_OF(options), &opts) ||
            !opts_expire(x, &opts, &expire_ms))
            return;
        r.expire_ms = expire_ms;
        r.seen = opts.seen;
        r.reply = opts.seen & OPT_GET ? SET_REPLY_OLD : SET_REPLY_OK;
        if (opts.seen & OPT_IF)
            r.operand = opts_value(x, &opts, opts.seen & OPT_IF);
    }
    set_key(x, &r);
}

/* SETNX key value */
void cmd_setnx(struct exec *x) {
    struct set_request r = set_request_of(x, 2);
    r.seen = OPT_NX;
    r.reply = SET_REPLY_INT;
    set_key(x, &r);
}

static void set_expiring(struct exec *x, uint32_t unit) {
    struct set_request r = set_request_of(x, 3);
    if (opts_expire_at(x, 2, unit, &r.expire_ms))
        set_key(x, &r);
}

/* SETEX key seconds value */
void cmd_setex(struct exec *x) {
    set_expiring(x, OPT_EX);
}

/* PSETEX key milliseconds value */
void cmd_psetex(struct exec *x) {
    set_expiring(x, OPT_PX);
}

/* GETSET key value */
void cmd_getset(struct exec *x) {
    struct set_request r = set_request_of(x, 2);
    r.reply = SET_REPLY_OLD;
    set_key(x, &r);
}

/* ---- getting ---- */

/* GET key */
void cmd_get(struct exec *x) {
    struct key_view kv;
    if (!key_open_first_read(x, &kv))
        resp_null(x->out);
    else if (key_check_type(&kv, VALUE_STRING))
        cmd_reply_str(x, kv.entry);
}

/* GETDEL key */
void cmd_getdel(struct exec *x) {
    struct key_view kv;
    if (!cmd_open_counted(x, x->argv[1], &kv)) {
        resp_null(x->out);
        return;
    }
    if (!key_check_type(&kv, VALUE_STRING))
        return;
    cmd_reply_str(x, kv.entry);
    cmd_delete(&kv);
}

/* GETEX key [EX seconds | PX milliseconds | EXAT seconds | PXAT milliseconds | PERSIST] */
void cmd_getex(struct exec *x) {
    static const struct opt options[] = {
        OPT_ROWS_TIMES(OPT_PERSIST),
        {"persist", OPT_PERSIST, OPT_TIMES, false},
    };
    struct opts opts;
    struct key_view kv;
    int64_t expire_ms;
    if (!opts_parse_or_reply(x, 2, options, COUNT_OF(options), &opts))
        return;
    if (!cmd_open_counted(x, x->argv[1], &kv)) {
        resp_null(x->out);
        return;
    }
    if (!key_check_type(&kv, VALUE_STRING) || !opts_expire(x, &opts, &expire_ms))
        return;
    bool is_past = expire_ms != ENTRY_NO_EXPIRE && expire_ms <= exec_now_ms(x) && !exec_is_replay(x);
    cmd_reply_str(x, kv.entry);
    if (is_past) {
        cmd_delete(&kv);
    } else if (expire_ms != ENTRY_NO_EXPIRE) {
        cmd_set_expire(&kv, expire_ms);
        cmd_effect_expire(&kv, expire_ms);
        exec_event(&kv, EVENT_GENERIC, "expire");
    } else if ((opts.seen & OPT_PERSIST) && entry_has_expire(kv.entry)) {
        cmd_set_expire(&kv, ENTRY_NO_EXPIRE);
        cmd_effect_persist(&kv);
        exec_event(&kv, EVENT_GENERIC, "persist");
    }
}

/* DIGEST key */
void cmd_digest(struct exec *x) {
    struct key_view kv;
    if (!key_open_read(x, x->argv[1], &kv)) {
        resp_null(x->out);
    } else if (key_check_type(&kv, VALUE_STRING)) {
        char text[DIGEST_HEX_BYTES];
        digest_text(kv.entry, text);
        resp_bulk(x->out, bytes_of(text, sizeof(text)));
    }
}

/* DELEX key [IFEQ value | IFNE value | IFDEQ digest | IFDNE digest] */
void cmd_delex(struct exec *x) {
    static const struct opt options[] = {
        {"ifeq", OPT_IFEQ, 0, true},
        {"ifne", OPT_IFNE, 0, true},
        {"ifdeq", OPT_IFDEQ, 0, true},
        {"ifdne", OPT_IFDNE, 0, true},
    };
    struct opts opts = {0};
    struct key_view kv;
    bool is_met = true;
    if (x->argc != 2 && x->argc != 4) {
        cmd_reply_arity(x);
        return;
    }
    bool exists = x->argc == 4 ? cmd_open_counted(x, x->argv[1], &kv) : key_open_write(x, x->argv[1], &kv);
    if (exists && x->argc == 4) {
        if (entry_type(kv.entry) != VALUE_STRING) {
            resp_error(x->out, BYTES_LIT("ERR Key should be of string type if conditions are specified"));
            return;
        }
        if (!opts_parse(x, 2, options, COUNT_OF(options), &opts)) {
            resp_error(x->out, BYTES_LIT("ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE"));
            return;
        }
        if (!meets_condition(&kv, opts.seen, x->argv[3], &is_met))
            return;
    }
    resp_int(x->out, exists && is_met ? 1 : 0);
    if (exists && is_met)
        cmd_delete(&kv);
}

/* DELIFEQ key value */
void cmd_delifeq(struct exec *x) {
    struct key_view kv;
    char scratch[NUM_INT_TEXT_MAX];
    bool exists = key_open_write(x, x->argv[1], &kv);
    if (!key_check_type(&kv, VALUE_STRING))
        return;
    bool is_met = exists && bytes_equal(str_view(kv.entry, scratch), x->argv[2]);
    resp_int(x->out, is_met ? 1 : 0);
    if (is_met)
        cmd_delete(&kv);
}
