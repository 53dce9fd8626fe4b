/* opts.h: table-driven parsing of command options.
 *
 * A handler describes its options in a table of struct opt. For `SET k v NX EX 60`, opts_parse sets OPT_NX and OPT_EX
 * in opts.seen, and opts_value(x, &opts, OPT_EX) is "60".
 *
 * Options are case-insensitive and may appear in any order. If an option is repeated, its last value wins, unless its
 * row lists its own bit in `excludes`. */
#pragma once

#include "core/handlers/cmd.h"

/* Options common to several commands. Command-specific options use OPT_OWN and higher bits. */
enum opt_bit {
    OPT_EX = 1 << 0,
    OPT_PX = 1 << 1,
    OPT_EXAT = 1 << 2,
    OPT_PXAT = 1 << 3,
    OPT_KEEPTTL = 1 << 4,
    OPT_PERSIST = 1 << 5,
    OPT_NX = 1 << 6,
    OPT_XX = 1 << 7,
    OPT_GT = 1 << 8,
    OPT_LT = 1 << 9,
    OPT_GET = 1 << 10,
    OPT_IFEQ = 1 << 11,
    OPT_IFNE = 1 << 12,
    OPT_IFDEQ = 1 << 13,
    OPT_IFDNE = 1 << 14,
    OPT_OWN = 1 << 15,
};

enum {
    OPT_TIMES = OPT_EX | OPT_PX | OPT_EXAT | OPT_PXAT,
    OPT_IF = OPT_IFEQ | OPT_IFNE | OPT_IFDEQ | OPT_IFDNE,
    OPTS_MAX = 24, /* maximum number of option bits */
};

struct opt {
    const char *word; /* matched without regard to case */
    uint32_t bit;
    uint32_t excludes; /* options that must not precede this one */
    bool has_value;
};

/* Rows of the expiry options: EX, PX, EXAT, PXAT, each excluding the other three and `others`. */
#define OPT_ROWS_TIMES(others)                                                                               \
    {"ex", OPT_EX, (OPT_TIMES & ~OPT_EX) | (others), true},                                                  \
        {"px", OPT_PX, (OPT_TIMES & ~OPT_PX) | (others), true},                                              \
        {"exat", OPT_EXAT, (OPT_TIMES & ~OPT_EXAT) | (others), true}, {                                      \
        "pxat", OPT_PXAT, (OPT_TIMES & ~OPT_PXAT) | (others), true                                           \
    }

/* The result of opts_parse. */
struct opts {
    const struct opt *table; /* `table`, `count` and `from` are the arguments of opts_parse */
    size_t count;
    int from;
    uint32_t seen;          /* the bits of the options that are present */
    int stopped_at;         /* after a failure, argv index of the offending argument */
    int value_at[OPTS_MAX]; /* argv index of each option's value, by bit position */
};

/* Parses argv[from..]. Returns false, without replying, if an option is unknown, lacks its value or conflicts with
 * an earlier one. *opts_out then holds the preceding options, so the caller can validate their values first and
 * report errors in argument order. */
bool opts_parse(struct exec *x, int from, const struct opt *table, size_t count,
                struct opts *opts_out) ATTR_MUST_USE;

/* Like opts_parse, but replies "syntax error" on failure. */
bool opts_parse_or_reply(struct exec *x, int from, const struct opt *table, size_t count,
                         struct opts *opts_out) ATTR_MUST_USE;

/* Return the value, or its argv index, of an option that must be present. */
struct bytes opts_value(const struct exec *x, const struct opts *opts, uint32_t bit);
int opts_value_at(const struct opts *opts, uint32_t bit);

/* Advances *at, which starts as 0, to the argv index of the option's next value. Returns false after the last. For
 * commands that validate every value of a repeated option. */
bool opts_next_value(const struct exec *x, const struct opts *opts, uint32_t bit, int *at);

/* Parses argv[i] as the positive value of option `bit` (OPT_EX, OPT_PX, OPT_EXAT or OPT_PXAT) and converts it to
 * Unix milliseconds. Returns false after replying with an error. */
bool opts_expire_at(struct exec *x, int i, uint32_t bit, int64_t *expire_ms_out) ATTR_MUST_USE;

/* Like opts_expire_at for whichever expiry option is present; yields ENTRY_NO_EXPIRE if there is none. */
bool opts_expire(struct exec *x, const struct opts *opts, int64_t *expire_ms_out) ATTR_MUST_USE;

/* Replies "invalid expire time in 'name' command". */
void opts_reply_expire_error(struct exec *x);
