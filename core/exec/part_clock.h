/* part_clock.h: gives the parts of a multi-shard command one time for expiry.
 *
 * Shards run their parts at different moments, and go on to later commands. **The first part that meets a TTL fixes the
 * command's time.** No earlier time is safe, since the client may have waited for a TTL to end. No later one is either:
 *
 *   owner of a   MGET finds a, which expires at 100     PEXPIRE renews it at 90
 *   owner of b   is held up                                                         runs its part at 110
 *
 * So a late part takes a key as live if it was at the command's time. It cannot if an earlier command of its shard has
 * found that key expired. The command's time then moves up to the key's deadline, and the coordinator removes the keys
 * that have expired by then from the replies of all parts (shards/request/inflight/fanout_clock.h). */
#pragma once

#include "core/exec/exec.h"

enum { PART_CLOCK_SLOTS = 128 };

/* engine.seen_expiries: the latest deadlines of the keys that commands have found expired. Keys share slots. Initially
 * all zero. */
struct seen_expiries {
    int64_t of_all_ms;
    int64_t of_keys_ms[PART_CLOCK_SLOTS];
};

/* Records that the key with this hash has been deleted or hidden, because its TTL ended at `deadline_ms`. */
void part_clock_note_expiry(const struct engine *engine, uint64_t hash, int64_t deadline_ms);

/* Counts a key that the part has looked up, and makes part->now_ms the time at which to judge it. `e` is its entry, or
 * NULL. May advance the engine's clock. */
void part_clock_open_key(struct exec_part *part, struct engine *engine, const struct entry *e, uint64_t hash);

/* Makes part->now_ms the time at which to judge all keys of the shard. May advance the engine's clock. */
void part_clock_open_all(struct exec_part *part, struct engine *engine);

/* After part_clock_open_all: counts a key that the part has listed. */
void part_clock_list_key(struct exec_part *part, const struct entry *e);
