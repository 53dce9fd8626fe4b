/* tier.h: the flash tier's place in the life of a server and in its event loop. tier.c has the path of a value.
 *
 * shard->tier is NULL without flash-dir, and these functions then do nothing. Unless they say otherwise, they run on
 * the shard's own thread. */
#pragma once

#include "shards/runtime/shard.h"

struct tier_restart_context;

/* Opens the flash file if flash-dir is set, and gives each shard its part of the tier. Call it before the shards run or
 * have keys. Returns false after logging the problem and its remedy. Without a `context`, the file must never have
 * been used with one, and there are no warm restarts (tier_restart.h). */
bool tier_open(struct server *server, const struct tier_restart_context *context) ATTR_MUST_USE;

/* Frees a shard's part, after its engine. The last shard closes the file. Call it when no shard runs any more. */
void tier_deinit(struct shard *shard);

void tier__run_completions(struct tier *tier);
void tier__run_background(struct tier *tier);

/* Runs the requests whose values have arrived. Call it after io_dispatch. */
static inline void tier_run_completions(struct shard *shard) {
    if (UNLIKELY(shard->tier != NULL))
        tier__run_completions(shard->tier);
}

/* Spills, starts collections and submits I/O. Call it after the commands and tasks of an iteration. */
static inline void tier_run_background(struct shard *shard) {
    if (UNLIKELY(shard->tier != NULL))
        tier__run_background(shard->tier);
}

void tier_tick(struct shard *shard);

/* When tier_tick is next due (features.def). */
int64_t tier_due_ms(const struct shard *shard);

/* True if there is I/O to submit or to complete, so that the shard's thread must not sleep. For the baton holder. */
bool tier_has_work(const struct shard *shard);

/* Call at the end of a visit. Returns true if the shard's own thread is needed. */
bool tier_end_visit(struct shard *shard);

/* ---- loading ---- */

/* Makes the tier spill and collect the values of an engine that this thread is loading, until tier_detach_engines. The
 * engine's `tier` must have been that of this shard's engine since before its first key. */
void tier_attach_engine(struct shard *shard, struct engine *engine);

/* Undoes all calls of tier_attach_engine. For the baton holder. */
void tier_detach_engines(struct shard *shard);

/* True while loading must only run the event loop, because the disk is behind. The shard is woken in time. */
bool tier_is_behind_load(struct shard *shard);

/* True if memory is over the limit, and this thread has allocated much for a value that it has not finished loading.
 * The shard is then woken in time. */
bool tier_load_needs_turn(struct shard *shard);

/* Stops spilling and collecting, and runs the event loop until all records are on the device. Stubs may then move to
 * other shards. Returns the error if the device fails instead. */
enum err tier_pause(struct shard *shard);
void tier_resume(struct shard *shard);

/* ---- shutdown ---- */

/* Pauses the tier, and runs the event loop until no shard has a collection. */
void tier_stop(struct shard *shard);

/* Once no request is left: runs the event loop until tier_is_drained, or until the device is stalled. */
void tier_drain(struct shard *shard);

/* True if the kernel has none of the tier's buffers. Otherwise the shard's io cannot be closed, and the process must
 * exit without freeing the server. Also for the main thread, after the shard's has ended. */
bool tier_is_drained(const struct shard *shard);
