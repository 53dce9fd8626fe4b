/* cmd_scan.h: what the router knows about SCAN.
 *
 * The cursor that starts the scan of shard n is n. When the router sends SCAN to one shard after another, each scans
 * only its own keys and replies [count left, cursor, keys]. The count left is the part of COUNT that the next shard
 * should scan for the same client call, or 0 if the call is complete. */
#pragma once

#include "core/base/bytes.h"

/* The shard that a cursor points to; 0 if it is invalid. */
unsigned cmd_scan_first_shard(struct bytes cursor, unsigned shard_count);
