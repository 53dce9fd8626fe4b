/* tier_spill.h: moves the values that the ranking chooses to the file. Private to shards/storage/flash. */
#pragma once

#include "shards/storage/flash/tier_state.h"
#include "shards/storage/memory/eviction_victim.h"
#include "shards/storage/memory/ranking.h"

extern const struct ranking_store tier_spill__store;

/* Keeps values moving while memory is over a limit, and holds back writes while the disk is behind. Once per event
 * loop iteration. */
void tier_spill__run(struct tier *tier);

/* Records a value that the running request has promoted, although no fetch has waited for its memory. */
void tier_spill__note_unplanned(struct tier *tier, const struct keyspace *ks, const struct entry *value);

/* Between two commands of a request: if those values take too much memory, moves them back, and blocks until they are
 * on the device. */
void tier_spill__within_request(struct tier *tier);

/* After a visit: true if tier_spill__run should not wait for the shard's next tick. */
bool tier_spill__needs_owner(struct tier *tier);

/* Gives up a search for values to move that has held writes for too long, and tries again after that. */
void tier_spill__tick(struct tier *tier);

/* Gives up the read of a value that a borrower is taking back into RAM, if there is one. */
void tier_spill__drop_recall(struct tier *tier);

/* True if evictions can make room in a full file for a value of this database. */
bool tier_spill__can_make_room(struct tier *tier, int db);

/* True if loading must pause until more values have left RAM. */
bool tier_spill__is_behind_load(struct tier *tier);

/* Implements tier_load_needs_turn. */
bool tier_spill__load_needs_turn(struct tier *tier);

/* True if a value that is being read should return to RAM. `is_wanted`: it is worth spilling another one for it. */
bool tier_spill__may_promote(struct tier *tier, bool is_wanted);

/* True if the device has failed, and the memory exceeds maxmemory by half. Then not even a write may promote. */
bool tier_spill__is_overrun(const struct tier *tier);

/* For flash-spill-all: keyspace_tier.on_movable, and the function that spills the keys that it has recorded. */
void tier_spill__note_change(struct keyspace_tier *observer, const struct keyspace *ks,
                             const struct entry *e);
void tier_spill__changed(struct tier *tier);
