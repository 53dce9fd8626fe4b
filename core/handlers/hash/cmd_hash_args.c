/* cmd_hash_args.c: parses the arguments of HSETEX, HGETEX and the HEXPIRE family in one pass.
 *
 * The count `numfields` delimits the FIELDS block, so a field may have the name of an option. */
#include "core/handlers/hash/cmd_hash_ttl.h"

#include <limits.h>

enum {
    EXPIRY_OPTIONS = OPT_TIMES | OPT_KEEPTTL | OPT_PERSIST,
    FIELD_CONDITIONS = CMD_HASH_FNX | CMD_HASH_FXX,
    TTL_CONDITIONS = OPT_NX | OPT_XX | OPT_GT | OPT_LT,
};

static bool fail(struct exec *x, const char *text) {
    resp_error(x->out, bytes_cstr(text));
    return false;
}

static uint32_t option_bit(struct bytes arg) {
    static const struct {
        const char *name;
        uint32_t bit;
    } options[] = {
        {"ex", OPT_EX},           {"px", OPT_PX},           {"exat", OPT_EXAT},    {"pxat", OPT_PXAT},
        {"keepttl", OPT_KEEPTTL}, {"persist", OPT_PERSIST}, {"fnx", CMD_HASH_FNX}, {"fxx", CMD_HASH_FXX},
        {"nx", OPT_NX},           {"xx", OPT_XX},           {"gt", OPT_GT},        {"lt", OPT_LT},
    };
    for (size_t i = 0; i < COUNT_OF(options); i++)
        if (bytes_is_word(arg, options[i].name))
            return options[i].bit;
    return 0;
}

/* Parses the option at argv[*i] and advances *i past it. */
static bool parse_option(struct exec *x, const struct cmd_hash_grammar *grammar, int *i,
                         struct cmd_hash_args *args) {
    struct bytes arg = x->argv[(*i)++];
    uint32_t bit = option_bit(arg) & grammar->allowed;
    if (bit == 0) {
        resp_errorf(x->out, "ERR unknown argument: %.*s", (int)arg.len, arg.ptr);
        return false;
    }
    if ((bit & EXPIRY_OPTIONS) && (args->seen & EXPIRY_OPTIONS)) {
        resp_errorf(x->out, "ERR Only one of EX, PX, EXAT, PXAT or %s arguments can be specified",
                    grammar->allowed & OPT_PERSIST ? "PERSIST" : "KEEPTTL");
        return false;
    }
    if ((bit & FIELD_CONDITIONS) && (args->seen & FIELD_CONDITIONS))
        return fail(x, "ERR Only one of FXX or FNX arguments can be specified");
    args->seen |= bit;
    if (!(bit & OPT_TIMES))
        return true;
    if (*i == x->argc)
        return fail(x, "ERR missing expire time");
    return cmd_hash_expire_at(x, (*i)++, bit, &args->expire_ms);
}

/* Parses the FIELDS block at argv[*i] and advances *i past it. */
static bool parse_fields(struct exec *x, const struct cmd_hash_grammar *grammar, int *i,
                         struct cmd_hash_args *args) {
    int first = *i + 2;
    int64_t count;
    if (args->fields.count != 0)
        return fail(x, "ERR FIELDS keyword specified multiple times");
    if (first >= x->argc && (grammar->allowed & OPT_GT)) /* the HEXPIRE family */
        return fail(x, "ERR FIELDS requires at least numfields and one field argument");
    if (first > x->argc) {
        cmd_reply_arity(x);
        return false;
    }
    if (!num_parse_int(x->argv[first - 1], &count) || count < 1 || count > INT_MAX)
        return fail(x, grammar->count_error);
    if (count * grammar->args_per_field > x->argc - first)
        return fail(x, "ERR wrong number of arguments");
    args->fields = (struct value_elements){&x->argv[first], (size_t)count, (size_t)grammar->args_per_field};
    *i = first + (int)count * grammar->args_per_field;
    return true;
}

bool cmd_hash_args_parse(struct exec *x, const struct cmd_hash_grammar *grammar,
                         struct cmd_hash_args *args_out) {
    *args_out = (struct cmd_hash_args){.expire_ms = HASH_NO_EXPIRE};
    for (int i = grammar->first; i < x->argc;) {
        bool is_parsed = bytes_is_word(x->argv[i], "fields") ? parse_fields(x, grammar, &i, args_out)
                                                             : parse_option(x, grammar, &i, args_out);
        if (!is_parsed)
            return false;
    }
    if (args_out->fields.count == 0)
        return fail(x, "ERR missing FIELDS argument");
    return __builtin_popcount(args_out->seen & TTL_CONDITIONS) <= 1 ||
           fail(x, "ERR Multiple condition flags specified");
}
