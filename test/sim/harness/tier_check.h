/* tier_check.h: verifies the flash tier of a server. For tests: every shard must be between two iterations of its event
 * loop, with no request in flight. */
#pragma once

struct server;

/* True if the tier has no I/O, collection or snapshot under way, and no flushed database holds stubs. */
bool tier_check_is_idle(const struct server *server);

/* Compares the regions of an idle tier with the stubs of all shards, and aborts if they disagree. */
void tier_check(const struct server *server);
