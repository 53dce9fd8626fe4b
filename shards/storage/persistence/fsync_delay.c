/* fsync_delay.c: the heuristic described in fsync_delay.h.
 *
 * Example: ten clients each wait for their reply before they write again, and an fsync takes 4 ms. It covers six
 * writes, and four more arrive while it runs. Starting the next fsync at once would cover only those four. So
 * `expected` becomes 10, and the next fsync waits until nine writes are there, no write has arrived for 1 ms, or 4 ms
 * have passed. */
#include "shards/storage/persistence/fsync_delay.h"

#include "core/base/min_max.h"

void fsync_delay_begin(struct fsync_delay *delay) {
    delay->batch_count = delay->waiting;
    delay->waiting = 0;
    delay->until_ns = 0;
    if (delay->backoff > 0)
        delay->backoff--;
}

void fsync_delay_end(struct fsync_delay *delay, int64_t now_ns, int64_t duration_ns) {
    if (delay->sync_ns)
        duration_ns = MIN_OF(duration_ns, 2 * delay->sync_ns);
    delay->sync_ns = delay->sync_ns ? (3 * delay->sync_ns + duration_ns) / 4 : duration_ns;
    delay->expected = delay->batch_count + delay->waiting;
    delay->seen = delay->waiting;
    delay->end_ns = now_ns;
    delay->until_ns = delay->backoff ? 0 : now_ns + delay->sync_ns / 4;
}

/* Extends the delay if writes have arrived since the last check. */
static void extend_delay(struct fsync_delay *delay, int64_t now_ns) {
    if (delay->waiting == delay->seen)
        return;
    int64_t last_ns = delay->end_ns + delay->sync_ns;
    delay->seen = delay->waiting;
    delay->until_ns = MIN_OF(now_ns + delay->sync_ns / 4, last_ns);
}

bool fsync_delay_must_wait(struct fsync_delay *delay, int64_t now_ns, bool may_wait) {
    delay->is_delaying = false;
    if (!may_wait || delay->until_ns == 0 || delay->waiting == 0)
        return false;
    extend_delay(delay, now_ns);
    bool has_enough = delay->waiting >= delay->expected - delay->expected / 8;
    delay->is_delaying = !has_enough && now_ns < delay->until_ns;
    if (delay->is_delaying)
        return true;
    if (!has_enough)
        delay->backoff = FSYNC_DELAY_BACKOFF;
    delay->until_ns = 0;
    return false;
}
