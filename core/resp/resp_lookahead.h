/* resp_lookahead.h: the key of a command that has not been parsed yet, for those who want to fetch its memory early. */
#pragma once

#include "core/base/bytes.h"

/* The second argument of the command at the front of `data`, a view into it, if that is an array of short arguments so
 * far; empty if it is anything else, or incomplete. Time: at most some 30 bytes and the key are looked at. */
struct bytes resp_lookahead_key(struct bytes data);
