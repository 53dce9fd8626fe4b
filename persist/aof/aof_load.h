/* aof_load.h: replays the effects in an AOF segment into an engine.
 *
 * An effect is the deterministic command that was logged for a change. Effects run through the normal command handlers
 * with engine->is_replaying set: keys do not expire during the replay, and no new effects are produced. Thread: the
 * engine's. */
#pragma once

#include "core/exec/exec.h"
#include "persist/aof/aof_command.h"
#include "persist/aof/segment_reader.h"

struct aof_load_stats {
    uint64_t frames;
    uint64_t effects;
    uint64_t bytes;
};

/* The callbacks may be NULL. */
struct aof_load_host {
    /* Called after every few effects and after each slow one. It may run the event loop. */
    void (*on_progress)(void *ctx, uint64_t offset);
    void *ctx;
    struct aof_skipper skipper;
    /* Called while the reader is at a SEGMENT_RECEIVED frame, or at one with the field `applied`. */
    void (*on_replica_frame)(void *ctx);
};

/* Replays all frames before offset `end`, a frame boundary. Returns ERR_CORRUPT if an effect cannot be replayed and is
 * not skipped, or a read error. After a failure `why` is set and the engine must be discarded. */
enum err aof_load(struct segment_reader *r, uint64_t end, struct engine *engine, struct aof_load_host host,
                  struct aof_load_stats *stats_out, char *why, size_t why_size) ATTR_MUST_USE;
