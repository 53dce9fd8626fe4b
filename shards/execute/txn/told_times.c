/* told_times.c: an entry only grows, unless the system's clock is set back. */
#include "shards/execute/txn/told_times.h"

#include "core/base/time_units.h"

/* A difference of a second or more is a change of the system's clock. */
static bool told_is_later(int64_t a_us, int64_t b_us) {
    return a_us > b_us && a_us - b_us < US_PER_S;
}

void told_times_record(struct told_times *times, uint64_t hash, int64_t time_us) {
    _Atomic int64_t *entry = &times->of_keys[hash % TOLD_TIMES];
    int64_t old_us = atomic_load_explicit(entry, memory_order_relaxed);
    while (old_us != time_us && !told_is_later(old_us, time_us) &&
           !atomic_compare_exchange_weak(entry, &old_us, time_us))
        continue;
}

bool told_times_allow(struct told_times *times, uint64_t hash, int64_t time_us) {
    if (!told_times_are_recorded(times))
        atomic_store(&times->since_us, time_us + 1);
    return !told_is_later(atomic_load(&times->since_us), time_us) &&
           !told_is_later(atomic_load(&times->of_keys[hash % TOLD_TIMES]), time_us);
}
