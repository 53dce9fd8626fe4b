/* event_loop.h: a shard's event loop (docs/internals/ARCHITECTURE.md). Only on the shard's own thread. */
#pragma once

#include <stddef.h>
#include <stdint.h>

struct shard;

/* Opens the shard's io on the calling thread, which becomes the shard's own. Returns false on failure, with the reason
 * in `why`. */
bool event_loop_open(struct shard *shard, char *why, size_t why_size);

/* Runs one iteration; may sleep if `may_sleep`. */
void event_loop_run_once(struct shard *shard, bool may_sleep);

/* Runs iterations until the server is stopping. Between two of them, loads the data for DEBUG RELOAD or a full sync. */
void event_loop_run(struct shard *shard);

/* Closes all connections, and runs the loop until their in-flight commands have finished and they are freed. */
void event_loop_close_conns(struct shard *shard);

/* Closes the event loop. The shard must not be woken or visited afterwards. */
void event_loop_close(struct shard *shard);
