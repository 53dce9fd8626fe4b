/* resp_parse_fast.h: small commands that are all there, without any state.
 *
 * Nearly every command arrives whole and has a few short arguments. This takes those and refuses all others, which
 * resp_parse then reads from the beginning: what is wrong or missing is its business alone. No limit of struct
 * resp_limits that a server may have is below what is taken here. */
#pragma once

#include "core/base/bytes.h"

enum { RESP_PARSE_FAST_ARGS_MAX = 9, RESP_PARSE_FAST_ARG_BYTES_MAX = 9999 };

/* Reads the command at the front of `data`: puts its arguments, views into it, into args and its length into *used_out.
 * Returns their number; 0, and both are void, if it is another kind of command, or not complete. */
int resp_parse_fast(struct bytes data, struct bytes args[RESP_PARSE_FAST_ARGS_MAX], size_t *used_out);
