/* tier_write.h: appends records to the flash file. Private to shards/storage/flash.
 *
 * Records gather in a *block* in memory, which is sealed and written when it is full. Until the write has succeeded,
 * the block serves the reads of its records. So a failed write loses nothing, and is repeated. */
#pragma once

#include "shards/storage/flash/tier_state.h"

void tier_write__init(struct tier *tier);
void tier_write__deinit(struct tier *tier);

/* False while the stream must wait for its writes, or for a free region. Survivors may find a spare, so only
 * tier_write__append tells whether they lack a region. */
bool tier_write__has_room(const struct tier *tier, enum tier_stream_id id);

/* Copies a record of at most record_bytes_max, seals it, and returns its location. The caller makes it live before the
 * event loop goes on. Returns 0 if there is no room. */
uint64_t tier_write__append(struct tier *tier, enum tier_stream_id id, struct bytes record);

/* Like tier_write__append, however far the device is behind. Returns 0 only for lack of a region or of memory. */
uint64_t tier_write__append_now(struct tier *tier, enum tier_stream_id id, struct bytes record);

/* Borrows a record that is not on the device yet, or returns NULL. */
const char *tier_write__find(const struct tier *tier, uint64_t location);

/* The memory of the blocks. */
size_t tier_write__buffer_bytes(const struct tier *tier);

/* Seals the blocks that are being filled. */
void tier_write__flush(struct tier *tier);

/* Makes the region of the survivors, if there is one, a spare (tier_file.h). */
void tier_write__share_region(struct tier *tier);

/* Starts the writes of sealed blocks. On the shard's own thread. */
void tier_write__submit(struct tier *tier);

/* Writes the sealed blocks that have not been started, and blocks the thread meanwhile. One that fails is repeated in
 * the usual way. */
void tier_write__write_now(struct tier *tier);

/* Writes the blocks that a stopped shard has left, and blocks meanwhile. It frees none. Any thread. */
enum err tier_write__finish(struct tier *tier) ATTR_MUST_USE;

/* Repeats failed writes, and renews the credit of flash-write-limit. */
void tier_write__tick(struct tier *tier);

/* True while the writes exceed flash-write-limit. */
bool tier_write__is_over_limit(const struct tier *tier);
