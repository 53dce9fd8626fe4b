/* tier_promoted.h: decides which cold values return to RAM, and remembers their records. Private to
 * shards/storage/flash.
 *
 * A promoted value that leaves RAM unchanged gets its old record back, so reads do not wear the device. */
#pragma once

#include "shards/storage/flash/tier_state.h"

/* Counts a use of a cold value, and returns true if a read should bring it back. `record` is that of the stub, or NULL
 * if it is no longer at hand. `value_bytes` is the value's entry_bytes. */
bool tier_promoted__note_hit(struct tier *tier, const struct entry *stub, const struct tier_record *record,
                             enum cold_use use, size_t value_bytes);

/* Forgets a value that is about to spill as `record`. If the file still has an equal record, the result is its
 * location, with a pin that the caller must release. Otherwise it is 0. */
uint64_t tier_promoted__take_record(struct tier *tier, const struct evict_victim *victim,
                                    struct bytes record);

/* Like tier_promoted__take_record in two steps, for a move that may be given up. The first returns the location of the
 * value's old pieces, equal or not. The second returns the value's tier_split.returns. */
uint64_t tier_promoted__take_split(struct tier *tier, const struct evict_victim *victim);
unsigned tier_promoted__forget(struct tier *tier, const struct evict_victim *victim);

/* True if the value with this hash is *held*: it changes too often to move. */
bool tier_promoted__is_held(const struct tier *tier, uint64_t hash);

/* The entry_bytes of the held values of an engine that belong to a limit. */
size_t tier_promoted__held_bytes(const struct tier *tier, const struct engine *engine,
                                 const struct eviction *limit);

/* Why a value is in RAM. */
enum tier_past {
    TIER_PAST_NONE, /* it has not been on flash, as far as is known */
    TIER_PAST_PROMOTED,
    TIER_PAST_STAYING, /* it is a large collection, or has come back for a write twice within a short time */
};

/* Also updates promoted.staying_bytes with the present size of the value. */
enum tier_past tier_promoted__past(struct tier *tier, int db, const struct entry *e);

/* Gives up the record at `location`, whose key has this database and hash, if it is remembered. With a piece, the
 * other pieces go too. */
void tier_promoted__release(struct tier *tier, int db, uint64_t hash, uint64_t location);

/* Ends the holds that are over, and forgets some values that have left RAM in another way. */
void tier_promoted__tick(struct tier *tier);

/* Forgets everything, and frees all memory. */
void tier_promoted__clear(struct tier *tier);

size_t tier_promoted__bytes(const struct tier *tier);
