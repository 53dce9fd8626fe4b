/* cmd_scan.h: what the shards know about SCAN and RM.
 *
 * The cursor that starts the scan of shard n is n. Each shard to which the router sends a part of such a command
 * scans only its own keys and replies [count left, cursor, result]. The result is the array of keys, or for RM
 * their number. The count left is the part of COUNT that remains for the next shard in the same client call, or 0 if
 * the call is complete. */
#pragma once

#include "core/base/bytes.h"

struct exec;

/* The shard that a cursor points to; 0 if it is invalid. */
unsigned cmd_scan_first_shard(struct bytes cursor, unsigned shard_count);

/* True for the cursor 0. */
bool cmd_scan_is_start(struct bytes cursor);

/* The COUNT of a SCAN or BLESS SCAN, or its default. Meaningless if the handler refuses the arguments. */
int64_t cmd_scan_count(bool is_bless_scan, int argc, const struct bytes *argv);

/* What RM needs from the shard. */
struct cmd_scan_deleter {
    void *ctx;
    bool (*may_delete)(void *ctx, struct bytes key); /* asked for each key that matches */
    bool (*has_time)(void *ctx);                     /* asked after every few dozen keys */
};

/* Parses the arguments of RM, deletes the keys that match from its cursor on, and replies. It stops when about COUNT
 * keys are deleted or the time is over, but always advances the cursor. */
void cmd_scan_delete(struct exec *x, const struct cmd_scan_deleter *deleter);
