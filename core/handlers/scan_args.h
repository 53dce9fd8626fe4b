/* scan_args.h: arguments and reply header of SCAN, RM, HSCAN, SSCAN and ZSCAN.
 *
 * On invalid input, the parsing functions reply with an error and return false. */
#pragma once

#include "core/handlers/opts.h"

enum { SCAN_ARGS_DEFAULT_COUNT = 10 };

struct scan_args {
    uint64_t cursor;
    size_t count;
    struct bytes pattern;  /* a NULL ptr matches everything */
    struct bytes type;     /* SCAN TYPE; a NULL ptr matches everything */
    struct budget *budget; /* the command's budget, which pattern matching spends */
    bool has_no_values;    /* HSCAN NOVALUES, ZSCAN NOSCORES */
};

/* Parses a cursor without replying. As in Redis 8.8, it has the syntax of strtoull: it ends at a zero byte, may begin
 * with white space and a sign, and wraps around if negative. Only a negative int64_t in canonical form is refused. */
bool scan_args_parse_cursor(struct bytes text, uint64_t *cursor_out) ATTR_MUST_USE;

/* Parses argv[i] as a cursor. */
bool scan_args_cursor(struct exec *x, int i, uint64_t *cursor_out) ATTR_MUST_USE;

/* Parses the options of the running command from argv[from..]. Does not set args->cursor. */
bool scan_args_options(struct exec *x, int from, struct scan_args *args) ATTR_MUST_USE;

/* True if `text` matches the MATCH pattern, or there is no pattern. The result is meaningless once the command has been
 * told to stop (exec_spend). */
bool scan_args_match(const struct scan_args *args, struct bytes text);

/* Normalizes a MATCH pattern: "*" becomes BYTES_NONE, which skips matching. */
struct bytes scan_args_pattern(struct bytes pattern);

/* How many keys a step should scan. A match may read the whole pattern, so a step with a long one scans fewer. */
size_t scan_args_step_keys(struct bytes pattern, size_t count_max);

/* Starts the reply with the next cursor. The caller then writes one element. */
void scan_args_reply_cursor(struct exec *x, uint64_t cursor);

/* Like scan_args_reply_cursor, followed by an array header. The caller then writes `count` elements. */
void scan_args_reply(struct exec *x, uint64_t cursor, size_t count);

/* For every command that matches a client's glob pattern against long texts. Returns false after replying with an
 * error, if a match could take more than linear time. */
bool scan_args_check_pattern(struct exec *x, struct bytes pattern) ATTR_MUST_USE;
