/* cmd_increx.c: INCREX, an increment with bounds and a TTL.
 *
 * The bounds default to the limits of the numeric type. A result outside them is clamped with SATURATE; otherwise
 * value and TTL stay unchanged and the reply reports an increment of 0. ENX sets the TTL only if the key has none.
 * An expire time in the past deletes the key. Valkey 9.2's NX and XX refuse the increment like a bound does.
 *
 * The result is propagated as SET key value [PXAT ms | KEEPTTL]. */
#include "core/handlers/opts.h"

#include "core/base/min_max.h"

#include <float.h>
#include <math.h>
#include <stdckdint.h>

enum {
    INCREX_BYINT = OPT_OWN,
    INCREX_BYFLOAT = OPT_OWN << 1,
    INCREX_LBOUND = OPT_OWN << 2,
    INCREX_UBOUND = OPT_OWN << 3,
    INCREX_SATURATE = OPT_OWN << 4,
    INCREX_ENX = OPT_OWN << 5,
};

/* Parsed arguments. A call uses either the integer or the floating-point fields. */
struct increx {
    uint32_t seen;
    bool is_float;
    bool is_skipped; /* NX or XX is not met */
    int64_t by_int, low_int, high_int;
    long double by, low, high;
};

static void reply_text(struct exec *x, const char *text) {
    resp_errorf(x->out, "ERR %s", text);
}

static bool read_increment(struct exec *x, const struct opts *opts, struct increx *r) {
    const char *error = NULL;
    r->by_int = 1;
    if ((opts->seen & INCREX_BYINT) && !num_parse_int(opts_value(x, opts, INCREX_BYINT), &r->by_int))
        error = "Increment is not an integer or out of range";
    else if (r->is_float && !num_parse_longdouble(opts_value(x, opts, INCREX_BYFLOAT), &r->by))
        error = "Increment is not a valid float";
    else if (r->is_float && isinf(r->by))
        error = "BYFLOAT increment cannot be Infinity";
    if (error != NULL)
        reply_text(x, error);
    return error == NULL;
}

static bool read_int_bounds(struct exec *x, const struct opts *opts, struct increx *r) {
    r->low_int = INT64_MIN;
    r->high_int = INT64_MAX;
    if ((opts->seen & INCREX_LBOUND) && !num_parse_int(opts_value(x, opts, INCREX_LBOUND), &r->low_int)) {
        reply_text(x, "LBOUND is not an integer or out of range");
        return false;
    }
    if ((opts->seen & INCREX_UBOUND) && !num_parse_int(opts_value(x, opts, INCREX_UBOUND), &r->high_int)) {
        reply_text(x, "UBOUND is not an integer or out of range");
        return false;
    }
    return true;
}

static bool read_float_bounds(struct exec *x, const struct opts *opts, struct increx *r) {
    r->low = -LDBL_MAX;
    r->high = LDBL_MAX;
    if ((opts->seen & INCREX_LBOUND) && !num_parse_longdouble(opts_value(x, opts, INCREX_LBOUND), &r->low)) {
        reply_text(x, "LBOUND is not a valid float");
        return false;
    }
    if ((opts->seen & INCREX_UBOUND) && !num_parse_longdouble(opts_value(x, opts, INCREX_UBOUND), &r->high)) {
        reply_text(x, "UBOUND is not a valid float");
        return false;
    }
    return true;
}

static bool read_request(struct exec *x, struct opts *opts, struct increx *r) {
    static const struct opt options[] = {
        {"byint", INCREX_BYINT, INCREX_BYINT | INCREX_BYFLOAT, true},
        {"byfloat", INCREX_BYFLOAT, INCREX_BYINT | INCREX_BYFLOAT, true},
        {"lbound", INCREX_LBOUND, INCREX_LBOUND, true},
        {"ubound", INCREX_UBOUND, INCREX_UBOUND, true},
        {"saturate", INCREX_SATURATE, INCREX_SATURATE, false},
        {"ex", OPT_EX, OPT_TIMES | OPT_PERSIST, true},
        {"px", OPT_PX, OPT_TIMES | OPT_PERSIST, true},
        {"exat", OPT_EXAT, OPT_TIMES | OPT_PERSIST, true},
        {"pxat", OPT_PXAT, OPT_TIMES | OPT_PERSIST, true},
        {"persist", OPT_PERSIST, OPT_TIMES | OPT_PERSIST | INCREX_ENX, false},
        {"nx", OPT_NX, OPT_NX | OPT_XX, false},
        {"xx", OPT_XX, OPT_NX | OPT_XX, false},
        {"enx", INCREX_ENX, INCREX_ENX | OPT_PERSIST, false},
    };
    bool is_parsed = opts_parse(x, 2, options, COUNT_OF(options), opts);
    r->seen = opts->seen;
    r->is_float = (opts->seen & INCREX_BYFLOAT) != 0;
    if (!read_increment(x, opts, r))
        return false;
    if (!is_parsed) {
        resp_err(x->out, REPLY_ERR_SYNTAX);
        return false;
    }
    if (!(r->is_float ? read_float_bounds(x, opts, r) : read_int_bounds(x, opts, r)))
        return false;
    if (r->is_float ? r->low > r->high : r->low_int > r->high_int) {
        reply_text(x, "LBOUND can't be greater than UBOUND");
        return false;
    }
    if ((opts->seen & INCREX_ENX) && !(opts->seen & OPT_TIMES)) {
        reply_text(x, "ENX flag requires an expiration");
        return false;
    }
    return true;
}

enum outcome { OUTCOME_ERROR, OUTCOME_REFUSED, OUTCOME_DONE };

/* Computes *result_out and *applied_out from the old value. */
static enum outcome add_ints(struct exec *x, const struct increx *r, int64_t old, int64_t *result_out,
                             int64_t *applied_out) {
    int64_t sum;
    *result_out = old;
    *applied_out = 0;
    bool has_overflowed = !num_add(old, r->by_int, &sum);
    if (has_overflowed)
        sum = r->by_int > 0 ? INT64_MAX : INT64_MIN;
    if (has_overflowed || sum < r->low_int || sum > r->high_int) {
        if (!(r->seen & INCREX_SATURATE))
            return OUTCOME_REFUSED;
        sum = CLAMP(sum, r->low_int, r->high_int);
    }
    if (ckd_sub(applied_out, sum, old)) {
        reply_text(x, "applied increment would overflow");
        return OUTCOME_ERROR;
    }
    *result_out = sum;
    return OUTCOME_DONE;
}

static enum outcome add_floats(struct exec *x, const struct increx *r, long double old,
                               long double *result_out, long double *applied_out) {
    *result_out = old;
    *applied_out = 0;
    if (isinf(old)) {
        reply_text(x, "value cannot be Infinity");
        return OUTCOME_ERROR;
    }
    long double sum = old + r->by;
    if (sum < r->low || sum > r->high || isinf(sum)) {
        if (!(r->seen & INCREX_SATURATE))
            return OUTCOME_REFUSED;
        sum = sum < r->low ? r->low : r->high;
    }
    *result_out = sum;
    *applied_out = sum - old;
    return OUTCOME_DONE;
}

/* Replies with a float. RESP3 gets a double with the same digits as the stored value. */
static void reply_float(struct exec *x, long double value) {
    char text[NUM_DOUBLE_TEXT_MAX];
    if (x->out->proto < 3) {
        resp_bulk_longdouble(x->out, value);
        return;
    }
    resp_double_text(x->out, bytes_of(text, num_from_longdouble(text, value)));
}

/* Computes the new value, writes the reply, and formats the value into `text`. */
static enum outcome compute(struct key_view *kv, const struct increx *r, char text[NUM_DOUBLE_TEXT_MAX],
                            struct bytes *text_out) {
    struct exec *x = kv->x;
    enum outcome outcome;
    char scratch[NUM_INT_TEXT_MAX];
    *text_out = BYTES_NONE;
    if (r->is_float) {
        long double old = 0;
        long double applied = 0;
        if (kv->entry != NULL && !num_parse_longdouble(str_view(kv->entry, scratch), &old)) {
            resp_err(x->out, REPLY_ERR_NOT_FLOAT);
            return OUTCOME_ERROR;
        }
        outcome = r->is_skipped ? OUTCOME_REFUSED : add_floats(x, r, old, &old, &applied);
        if (outcome == OUTCOME_ERROR)
            return outcome;
        resp_array(x->out, 2);
        reply_float(x, old);
        reply_float(x, applied);
        *text_out = bytes_of(text, num_from_longdouble(text, old));
    } else {
        int64_t old = 0;
        int64_t applied = 0;
        if (kv->entry != NULL && !str_int(kv->entry, &old)) {
            resp_err(x->out, REPLY_ERR_NOT_INT);
            return OUTCOME_ERROR;
        }
        outcome = r->is_skipped ? OUTCOME_REFUSED : add_ints(x, r, old, &old, &applied);
        if (outcome == OUTCOME_ERROR)
            return outcome;
        resp_array(x->out, 2);
        resp_int(x->out, old);
        resp_int(x->out, applied);
        *text_out = bytes_of(text, num_from_int(text, old));
    }
    return outcome;
}

/* INCREX key [NX | XX] [BYINT n | BYFLOAT n] [LBOUND n] [UBOUND n] [SATURATE]
 *     [EX seconds | PX milliseconds | EXAT seconds | PXAT milliseconds | PERSIST] [ENX] */
void cmd_increx(struct exec *x) {
    struct opts opts;
    struct increx r = {0};
    struct key_view kv;
    int64_t expire_ms;
    char text[NUM_DOUBLE_TEXT_MAX];
    struct bytes result;
    if (!read_request(x, &opts, &r) || !opts_expire(x, &opts, &expire_ms))
        return;
    r.is_skipped = r.seen & (key_open_write(x, x->argv[1], &kv) ? OPT_NX : OPT_XX);
    size_t mark = resp_defer(x->out);
    if (!key_check_type(&kv, VALUE_STRING) || compute(&kv, &r, text, &result) != OUTCOME_DONE)
        return;

    int64_t old_expire_ms = cmd_expire_ms(&kv);
    bool has_deadline = expire_ms != ENTRY_NO_EXPIRE;
    if ((r.seen & INCREX_ENX) && old_expire_ms != ENTRY_NO_EXPIRE)
        has_deadline = false;
    if (has_deadline && expire_ms <= exec_now_ms(x) && !exec_is_replay(x)) {
        if (kv.entry != NULL)
            cmd_delete(&kv);
        return;
    }
    int64_t new_expire_ms = has_deadline ? expire_ms : r.seen & OPT_PERSIST ? ENTRY_NO_EXPIRE : old_expire_ms;
    if (!cmd_str_try_store(&kv, result, new_expire_ms)) { /* a float can have thousands of digits */
        resp_undo(x->out, mark);
        cmd_reply_no_memory(x);
        return;
    }
    if (has_deadline || (r.seen & OPT_PERSIST))
        cmd_effect_set(&kv, result, new_expire_ms);
    else
        cmd_effect_set_keepttl(&kv, result);
    exec_event(&kv, EVENT_STRING, r.is_float ? "incrbyfloat" : "incrby");
    if (has_deadline)
        exec_event(&kv, EVENT_GENERIC, "expire");
    else if ((r.seen & OPT_PERSIST) && old_expire_ms != ENTRY_NO_EXPIRE)
        exec_event(&kv, EVENT_GENERIC, "persist");
}
