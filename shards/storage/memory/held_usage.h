/* held_usage.h: the memory usage of the shards that a request holds: its own, and those that it has stopped.
 *
 * An EXEC or script is checked against its memory limits before each write. Adding up 64 stopped shards each time would
 * cost more than the write. So the coordinator of a global transaction keeps the sum, and measures a shard again only
 * if a command has used it. Opening a key records its owner in engine.used_shards. Code that changes a stopped shard in
 * any other way calls held_usage_note_all or held_usage_note.
 *
 * The caller holds the batons of all these shards. */
#pragma once

#include <stdint.h>

struct shard;

struct held_usage {
    int64_t used_bytes;        /* eviction_used_bytes */
    int64_t unpublished_bytes; /* the part of used_bytes that the server's total does not have yet */
    int64_t garbage_bytes;     /* deleted values that are not yet freed */
    int64_t effect_bytes;      /* effects that have not been passed to the AOF */
};

/* Call on the coordinator whenever a global transaction has taken its batons. */
void held_usage_begin(struct shard *shard);

/* Record on the coordinator that one held shard, or any, may change until the next held_usage_update. */
void held_usage_note(struct shard *shard, unsigned index);
void held_usage_note_all(struct shard *shard);

/* Returns the usage. In a global transaction, `shard` may be any of the held shards. */
struct held_usage held_usage_get(const struct shard *shard);

/* Like held_usage_get, but later calls skip the shards that have been used so far. Only between two commands, on the
 * shard that runs the request. */
struct held_usage held_usage_update(struct shard *shard);
