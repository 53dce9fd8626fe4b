/* told_times.h: what TIME has told the latest user of each key, so that time never goes back for the scripts on a key.
 *
 * A script that has all its keys from the start reads the clock after their previous users. A borrower may read it
 * first, and get a key later (txn_borrow.h). It is retried if the key has been used with a later time meanwhile.
 *
 * Nothing is recorded until a borrower has called TIME. Keys share entries, which only causes needless retries. Any
 * shard may call these functions, for a key that its request holds. The key's lock orders a record before a check. */
#pragma once

#include <stdatomic.h>
#include <stdint.h>

enum { TOLD_TIMES = 2048 };

/* Initially all zero. Times are Unix microseconds. */
struct told_times {
    _Atomic int64_t since_us; /* earlier times may be missing; 0: nothing is recorded */
    _Atomic int64_t of_keys[TOLD_TIMES];
};

static inline bool told_times_are_recorded(const struct told_times *times) {
    return atomic_load_explicit(&times->since_us, memory_order_relaxed) != 0;
}

/* Records that a request which knows `time_us` has used the key with this hash. */
void told_times_record(struct told_times *times, uint64_t hash, int64_t time_us);

/* False if an earlier user of the key may have been told a later time. The first call starts the recording. */
bool told_times_allow(struct told_times *times, uint64_t hash, int64_t time_us);
