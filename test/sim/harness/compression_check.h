/* compression_check.h: verifies the counts of compression. For tests: every shard must be between two iterations of its
 * event loop, with no request in flight. */
#pragma once

struct server;

/* True if no load or training is under way, and no flushed database holds stubs. */
bool compression_check_is_idle(const struct server *server);

/* Compares the uses and holds of an idle server with the stubs of all shards, and aborts if they disagree. */
void compression_check(const struct server *server);
