/* stamp.c: a stamp goes from open to ready to numbered (steps P2, P3 and P5 of test/model/inbox.pml).
 *
 *   I1  The clock is incremented for a stamp only after it has been seen ready. Several threads may do so; the first
 *       compare-and-swap wins, and the other numbers stay unused.
 *   I2  A thread accesses a stamp only while it holds a reference. A late compare-and-swap could otherwise give an old
 *       number to the next multicast at the same address.
 *
 * Memory order. Spin, the simulator and QEMU reorder no accesses, so this table is the evidence for aarch64:
 *
 *   order                                     so that                                         by
 *   last push, then ready                     whoever numbers the stamp publishes all parts   stlr, ldar
 *   ready, then increment                     who sees a later number finds no open stamp     ldaddal
 *   increment, then storing the number        a number implies all earlier increments         casal, ldar
 *   reading the clock, then a single push     its receiver sees all parts up to that number   ldar
 *   reading a stamp, then the second read     the watermark is complete                       ldar
 *   a push, then the next read of the clock   a connection's commands get rising numbers      dmb ish
 *   using a stamp, then freeing it            no late access reaches the next stamp there     ldaddal */
#include "shards/runtime/stamp.h"

#include "core/base/mem.h"
#include "shards/runtime/spin.h"
#include "shards/runtime/yield.h"

/* How long a receiver waits before it numbers a ready stamp itself. The sender is about to do so, and receivers that
 * all did it at once would contend for the clock's cache line. */
enum { STAMP_READY_SPINS = 8 };

struct stamp *stamp_new(unsigned part_count, enum stamp_release release) {
    struct stamp *stamp = mem_zalloc_aligned_uncounted(sizeof *stamp, CACHE_LINE_BYTES);
    atomic_init(&stamp->number, STAMP_OPEN);
    stamp->release = release;
    stamp->sender_refs = part_count + 1;
    atomic_init(&stamp->refs, stamp->sender_refs);
    return stamp;
}

/* Takes the clock's next value for a ready stamp (I1). Returns the stamp's number, which is that of a faster thread if
 * there was one. */
static uint64_t stamp_draw(struct stamp *stamp, struct stamp_clock *clock) {
    YIELD_POINT();
    uint64_t number = atomic_fetch_add(&clock->last, 1) + 1;
    YIELD_POINT();
    uint64_t found = STAMP_READY;
    return atomic_compare_exchange_strong(&stamp->number, &found, number) ? number : found;
}

uint64_t stamp_close(struct stamp *stamp, struct stamp_clock *clock) {
    atomic_store(&stamp->number, STAMP_READY);
    uint64_t number = stamp_draw(stamp, clock);
    stamp_release(stamp); /* I2 */
    return number;
}

uint64_t stamp_read(struct stamp *stamp, struct stamp_clock *clock) {
    uint64_t number = atomic_load(&stamp->number);
    for (unsigned spins = 0; UNLIKELY(number == STAMP_READY) && spins < STAMP_READY_SPINS; spins++) {
        spin_pause();
        number = atomic_load(&stamp->number);
    }
    if (LIKELY(number != STAMP_READY))
        return number;
    return stamp_draw(stamp, clock);
}

void stamp_release(struct stamp *stamp) {
    if (stamp->release == STAMP_RELEASE_ON_RETURN ? --stamp->sender_refs == 0
                                                  : atomic_fetch_sub(&stamp->refs, 1) == 1)
        mem_free(stamp);
}
