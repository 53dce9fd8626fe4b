/* cmd_scan.h: what the router knows about SCAN.
 *
 * The cursor that starts the scan of shard n is n. As a part of a fan-out, SCAN covers one shard and replies
 * [count left, cursor, keys]. The count is 0 unless the same call should go on to the next shard. */
#pragma once

#include "core/base/bytes.h"

/* The shard that a cursor points to; 0 if it is invalid. */
unsigned cmd_scan_first_shard(struct bytes cursor, unsigned shard_count);
