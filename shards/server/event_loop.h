/* event_loop.h: the turn of a shard's loop (docs/internals/ARCHITECTURE.md, "One turn"). */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct shard;

/* Opens the shard's io on the calling thread, which becomes its own. False: `why` says what failed. */
bool event_loop_open(struct shard *shard, char *why, size_t why_size);

/* Runs one turn; may sleep if `may_sleep`. */
void event_loop_run_once(struct shard *shard, bool may_sleep);

/* Closes all connections and turns until they are gone, their commands on other shards answered. */
void event_loop_close_conns(struct shard *shard);

/* Closes the io; nobody may wake or visit this shard any more. */
void event_loop_close(struct shard *shard);
