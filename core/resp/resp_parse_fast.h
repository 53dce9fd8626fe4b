/* resp_parse_fast.h: the stateless fast path for small, complete commands.
 *
 * Most commands arrive in one read and have a few short arguments. Everything else, including all errors, falls back to
 * resp_parse. Commands accepted here are within every possible setting of struct resp_limits. */
#pragma once

#include "core/base/bytes.h"

enum { RESP_PARSE_FAST_ARGS_MAX = 9, RESP_PARSE_FAST_ARG_BYTES_MAX = 9999 };

/* Parses the command at the start of `data`. Fills `args` with views into it, sets *used_out to its size in bytes and
 * returns argc. Returns 0, leaving both undefined, if resp_parse is needed. */
int resp_parse_fast(struct bytes data, struct bytes args[RESP_PARSE_FAST_ARGS_MAX], size_t *used_out);
