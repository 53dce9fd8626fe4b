/* resp_lookahead.h: extracts the likely key of an unparsed command, for prefetching. */
#pragma once

#include "core/base/bytes.h"

/* Returns a view of argv[1] of the command at the start of `data`. Empty unless the command is a multibulk whose first
 * two arguments are short and complete. Pure; reads at most about 30 bytes. */
struct bytes resp_lookahead_key(struct bytes data);
