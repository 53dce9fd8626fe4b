/* tier_fetch.h: reads the cold values of a request before it runs, and supplies them to the engine (core/exec/cold.h).
 * The caller holds the shard's baton. */
#pragma once

#include "core/exec/cold.h"

struct entry;
struct key_claim;
struct request;
struct shard;
struct tier;
struct tier_fetch;

/* True if the request needs a cold value of a key that it declares. The shard must have a tier. */
bool tier_fetch_is_needed(struct shard *shard, const struct request *request);

/* True if a command that opened this key now would block the thread while the value is read. */
bool tier_fetch_would_block(const struct shard *shard, const struct request *request, int db,
                            struct bytes name);

/* True if a transaction or script may bring values of this shard into RAM, although RAM is far above its limit and no
 * value can leave it. */
bool tier_fetch_refuses_writes(struct shard *shard, const struct request *request);

/* True if no fetch has this stub's record, and any shard can read it from the device. */
bool tier_fetch_is_left_out(const struct shard *shard, const struct entry *stub);

/* Reads the cold values of a claim, once the budget allows. The charge includes `expanded_bytes`, for its compressed
 * values. Returns NULL if there is nothing to charge. Otherwise it gives the fetch, and the shard's event loop calls
 * on_done when all reads have ended, with or without success, and then key_locks_run_ready. The claim is borrowed until
 * then.
 *
 * A whole pipeline may have queued up behind one read. So that it does not run all at once, a request without cold
 * values also gets a fetch when those before it have used up a slice (turn.h). That fetch is *postponed*. */
struct tier_fetch *tier_fetch_begin(struct shard *shard, struct key_claim *claim, size_t expanded_bytes,
                                    void (*on_done)(struct shard *shard, struct key_claim *claim));

/* Makes the fetch independent of the request's connection. */
void tier_fetch_forget_client(struct tier_fetch *fetch);

/* Takes a fetch whose on_done has been called, and frees its values. */
void tier_fetch_end(struct shard *shard, struct tier_fetch *fetch);

/* ---- private to shards/storage/flash ---- */

extern const struct cold_tier_ops tier_fetch__ops;

void tier_fetch__init(struct tier *tier);
void tier_fetch__deinit(struct tier *tier);

/* The memory that a read of the stub's value takes. That of a split value includes the decoded value. */
size_t tier_fetch__read_bytes(const struct tier *tier, const struct entry *stub);

/* Completes the oldest postponed fetch. Returns false if there is none. */
bool tier_fetch__resume(struct tier *tier);

/* Frees the decoded values. Only between two commands, or while tier__is_interrupting, which keeps that command's. */
void tier_fetch__drop_copies(struct tier *tier);

/* Tells a fetch that a collection has moved its record. */
void tier_fetch__note_move(struct tier *tier, uint64_t from, uint64_t to);
