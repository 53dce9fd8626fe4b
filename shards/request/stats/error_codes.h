/* error_codes.h: tables of error counts by code. Any thread.
 *
 * A script can return any word, even a stored value, as a code. Such codes cannot crowd out the server's own. */
#pragma once

#include "shards/request/stats/command_stats.h"

/* True for a code that the server itself replies with, such as OOM. */
bool error_codes_is_own(struct bytes code);

/* Returns the index of a code of at most RESP_ERROR_CODE_MAX bytes, and appends it if it is new. `errors` has
 * STATS_ERRORS_MAX entries, zeroed from `*count` on. Foreign codes that find no room share ERRORSTATS_OVERFLOW. */
unsigned error_codes_find_or_add(struct error_stats *errors, unsigned *count, struct bytes code);
