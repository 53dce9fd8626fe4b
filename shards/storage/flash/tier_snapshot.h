/* tier_snapshot.h: supplies one shard's cold values to a snapshot, without promoting them.
 *
 * Before the tables are scanned, the shard's regions are read in order. Each record whose stub the snapshot still needs
 * is decoded, saved and freed. A stub that is about to change or leave is *kept*: copied, with its record pinned, so
 * that the command need not wait for the disk. Whatever stubs remain for the table scan are kept too, and all kept
 * stubs are finally read one by one. So the snapshot is complete even if the pass over the regions has skipped
 * something.
 *
 * The caller holds the shard's baton. */
#pragma once

#include "core/base/err.h"
#include "core/exec/engine_snapshot.h"

struct shard;
struct slot_set;
struct tier_snapshot;
struct tier_walk;

struct tier_snapshot_options {
    struct engine_snapshot *scan; /* has just begun; borrowed */
    const struct slot_set *slots; /* only these slots are saved; borrowed. NULL: all */
    /* Called when tier_snapshot_step can go on after TIER_SNAPSHOT_WAITING, and at other times. */
    void (*on_progress)(void *ctx);
};

/* Gives the state for a snapshot, or NULL if the shard has no cold values. Values go to the callbacks of the scan: to
 * `visit` within tier_snapshot_step, and to `save` at other times. on_progress gets their `ctx` too. */
struct tier_snapshot *tier_snapshot_begin(struct shard *shard, const struct tier_snapshot_options *options);

/* Takes the state, at any stage. Returns ERR_OK, or why some value was not saved: ERR_NOMEM, ERR_FLASH, or
 * ERR_FLASH_EVICTED if all such keys are gone now. */
enum err tier_snapshot_end(struct tier_snapshot *snapshot);

/* Keeps a stub that the scan has passed to one of its callbacks. */
void tier_snapshot_keep(struct tier_snapshot *snapshot, int db, const struct entry *stub);

/* engine_skip_mark for an entry that a callback of the scan is saving. A kept stub has its mark from when it was
 * kept. */
uint32_t tier_snapshot_skip_mark(const struct tier_snapshot *snapshot, const struct entry *e);

enum tier_snapshot_state {
    TIER_SNAPSHOT_WORKING, /* call again */
    TIER_SNAPSHOT_WAITING, /* for the disk */
    TIER_SNAPSHOT_IDLE,    /* the table scan may go on; if that is complete, so is the snapshot */
};

/* Saves at most one value, and charges its work to `budget`. */
enum tier_snapshot_state tier_snapshot_step(struct tier_snapshot *snapshot, struct budget *budget);

/* The memory of the kept stubs. */
size_t tier_snapshot_bytes(const struct tier_snapshot *snapshot);

/* ---- private to shards/storage/flash ---- */

/* Saves the walk's record if the snapshot needs it. A collection calls this before it moves the record. */
void tier_snapshot__offer(struct tier_snapshot *snapshot, const struct tier_walk *walk,
                          struct budget *budget);

void tier_snapshot__wake(struct tier_snapshot *snapshot);
