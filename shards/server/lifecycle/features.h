/* features.h: allocates the state of the features and makes the calls of shards/runtime/features.def. */
#pragma once

#include "shards/runtime/feature_event.h"

/* Give a zeroed shard or server in one allocation with the state of its features; mem_free releases all of it. */
struct shard *features_alloc_shard(void);
struct server *features_alloc_server(void);

/* Makes the calls for `event` in the order of the rows, on the thread that feature_event.h names. Returns false at the
 * first call that fails, and undoes nothing. */
bool features_run(enum feature_event event, struct feature_args args);

/* Call features_run for an event of a shard, or of the main thread. */
bool features_run_shard(enum feature_event event, struct shard *shard);
bool features_run_main(enum feature_event event, struct server *server);

/* Runs the statements of the TICK_SHARD columns, on the shard's own thread. */
void features_tick(struct shard *shard);

/* The milliseconds until some feature needs a tick, from DUE_NOW to DUE_NEVER. The caller holds the baton. */
int64_t features_due_ms(struct shard *shard);
