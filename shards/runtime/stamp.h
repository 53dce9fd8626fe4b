/* stamp.h: numbers a multicast (delivery.h) after all its parts have been pushed.
 *
 * The parts of a multicast point to one *stamp*. The stamp is *open* while they are pushed, and then gets the next
 * value of the server's *stamp clock*, a shared counter:
 *
 *   open ---(the sender has pushed all parts)---> ready ---(any thread increments the clock)---> numbered
 *
 * So whoever sees that the clock has reached n, or sees any stamp with the number n, knows:
 *
 *   - Every multicast with a number up to n has been pushed to all its inboxes.
 *   - Every stamp that is still open will get a number above n.
 *
 * The second fact would be false if a sender incremented the clock and were preempted before storing the number. The
 * sender therefore first marks the stamp as ready, and any thread that finds it ready numbers it. Nobody waits for a
 * sender.
 *
 * Any thread may call these functions. All accesses are sequentially consistent. */
#pragma once

#include "core/base/attr.h"

#include <stdatomic.h>

/* The values of a stamp without a number. Numbers are higher. */
enum { STAMP_OPEN, STAMP_READY };

struct stamp_clock {
    alignas(CACHE_LINE_BYTES) _Atomic uint64_t last; /* the highest number issued */
};

/* Who releases the reference that each part of a multicast has to its stamp. */
enum stamp_release {
    STAMP_RELEASE_ON_RECEIPT, /* the part's receiver, after reading the number */
    STAMP_RELEASE_ON_RETURN,  /* the sender, when the part has come back, which needs no atomic operation */
};

struct stamp {
    alignas(CACHE_LINE_BYTES) _Atomic uint64_t number;
    enum stamp_release release;
    alignas(CACHE_LINE_BYTES) atomic_uint refs; /* with STAMP_RELEASE_ON_RECEIPT */
    unsigned sender_refs;                       /* with STAMP_RELEASE_ON_RETURN; under the sender's baton */
};

static inline void stamp_clock_init(struct stamp_clock *clock) {
    atomic_init(&clock->last, STAMP_READY);
}

static inline uint64_t stamp_clock_read(const struct stamp_clock *clock) {
    return atomic_load(&clock->last);
}

/* Gives an open stamp with a reference for each of `part_count` parts and one for stamp_close. */
struct stamp *stamp_new(unsigned part_count, enum stamp_release release);

/* Numbers the stamp and returns the number. The sender calls it once, after its last push. */
uint64_t stamp_close(struct stamp *stamp, struct stamp_clock *clock);

static inline bool stamp_is_open(const struct stamp *stamp) {
    return atomic_load(&stamp->number) == STAMP_OPEN;
}

/* Returns the number, which never changes, or STAMP_OPEN if the sender is still pushing. Wait-free. */
uint64_t stamp_read(struct stamp *stamp, struct stamp_clock *clock);

/* Drops one reference; the last one frees the stamp. */
void stamp_release(struct stamp *stamp);
