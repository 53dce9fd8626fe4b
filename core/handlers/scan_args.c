/* scan_args.c: parses the arguments of SCAN, RM, HSCAN, SSCAN and ZSCAN.
 *
 * Cursors are stateless, so any 64-bit number is valid. Redis reports the leftmost error, so an invalid COUNT takes
 * precedence over a later unknown option. */
#include "core/handlers/scan_args.h"

#include "core/command/command_id.h"
#include "core/ds/glob.h"

#include <ctype.h>
#include <stdckdint.h>

enum {
    SCAN_ARGS_MATCH = OPT_OWN,
    SCAN_ARGS_COUNT = OPT_OWN << 1,
    SCAN_ARGS_NOVALUES = OPT_OWN << 2,
    SCAN_ARGS_NOSCORES = OPT_OWN << 3,
    SCAN_ARGS_TYPE = OPT_OWN << 4,
};

bool scan_args_parse_cursor(struct bytes text, uint64_t *cursor_out) {
    const char *zero = text.len > 0 ? memchr(text.ptr, '\0', text.len) : NULL;
    if (zero != NULL)
        text.len = (size_t)(zero - text.ptr);
    int64_t plain;
    bool is_plain_negative = text.len > 0 && text.ptr[0] == '-' && num_parse_int(text, &plain);
    while (text.len > 0 && isspace((unsigned char)text.ptr[0]))
        text = bytes_of(text.ptr + 1, text.len - 1);
    bool has_sign = text.len > 1 && (text.ptr[0] == '-' || text.ptr[0] == '+');
    bool ok = text.len > 0 && !is_plain_negative;
    uint64_t value = 0;
    for (size_t at = has_sign ? 1 : 0; at < text.len && ok; at++) {
        unsigned digit = (unsigned char)text.ptr[at] - (unsigned)'0';
        ok = digit <= 9 && !ckd_mul(&value, value, 10) && !ckd_add(&value, value, digit);
    }
    *cursor_out = has_sign && text.ptr[0] == '-' ? 0 - value : value;
    return ok;
}

bool scan_args_cursor(struct exec *x, int i, uint64_t *cursor_out) {
    bool ok = scan_args_parse_cursor(x->argv[i], cursor_out);
    if (!ok)
        resp_err(x->out, REPLY_ERR_CURSOR);
    return ok;
}

struct bytes scan_args_pattern(struct bytes pattern) {
    return bytes_equal(pattern, BYTES_LIT("*")) ? BYTES_NONE : pattern.ptr == NULL ? BYTES_LIT("") : pattern;
}

size_t scan_args_step_keys(struct bytes pattern, size_t count_max) {
    enum { STEP_PATTERN_BYTES = 64 << 10 };
    return CLAMP(STEP_PATTERN_BYTES / (pattern.len + 1), 1, count_max);
}

bool scan_args_check_pattern(struct exec *x, struct bytes pattern) {
    return cmd_require(x, glob_is_linear(pattern), REPLY_ERR_COMPLEX_PATTERN);
}

bool scan_args_options(struct exec *x, int from, struct scan_args *args) {
    static const struct opt options[] = {
        {"match", SCAN_ARGS_MATCH, 0, true},        {"count", SCAN_ARGS_COUNT, 0, true},
        {"novalues", SCAN_ARGS_NOVALUES, 0, false}, {"noscores", SCAN_ARGS_NOSCORES, 0, false},
        {"type", SCAN_ARGS_TYPE, 0, true}, /* last, because only a scan of keys has it */
    };
    struct opts opts;
    int64_t count = SCAN_ARGS_DEFAULT_COUNT;
    bool is_parsed =
        opts_parse(x, from, options, COUNT_OF(options) - (x->command->merge != MERGE_CURSOR), &opts);
    args->pattern = BYTES_NONE;
    args->budget = exec_budget(x);
    args->has_no_values = (opts.seen & (SCAN_ARGS_NOVALUES | SCAN_ARGS_NOSCORES)) != 0;
    for (int at = 0; count >= 1 && opts_next_value(x, &opts, SCAN_ARGS_COUNT, &at);)
        if (!cmd_arg_int(x, at, &count))
            return false;
    if (count < 1 || !is_parsed) {
        resp_err(x->out, REPLY_ERR_SYNTAX);
        return false;
    }
    if ((opts.seen & SCAN_ARGS_NOVALUES) && x->command->id != COMMAND_HSCAN) {
        resp_error(x->out, BYTES_LIT("ERR NOVALUES option can only be used in HSCAN"));
        return false;
    }
    if ((opts.seen & SCAN_ARGS_NOSCORES) && x->command->id != COMMAND_ZSCAN) {
        resp_error(x->out, BYTES_LIT("ERR NOSCORES option can only be used in ZSCAN"));
        return false;
    }
    args->count = (size_t)count;
    args->type = opts.seen & SCAN_ARGS_TYPE ? opts_value(x, &opts, SCAN_ARGS_TYPE) : BYTES_NONE;
    if (opts.seen & SCAN_ARGS_MATCH)
        args->pattern = scan_args_pattern(opts_value(x, &opts, SCAN_ARGS_MATCH));
    return scan_args_check_pattern(x, args->pattern);
}

bool scan_args_match(const struct scan_args *args, struct bytes text) {
    return args->pattern.ptr == NULL || glob_match_spending(args->pattern, text, GLOB_CASE, args->budget);
}

void scan_args_reply_cursor(struct exec *x, uint64_t cursor) {
    char text[NUM_INT_TEXT_MAX];
    size_t len = num_from_uint(text, cursor);
    dcheck(len <= sizeof text); /* gcc 14 warns without it */
    resp_array(x->out, 2);
    resp_bulk(x->out, bytes_of(text, len));
}

void scan_args_reply(struct exec *x, uint64_t cursor, size_t count) {
    scan_args_reply_cursor(x, cursor);
    resp_array(x->out, count);
}
