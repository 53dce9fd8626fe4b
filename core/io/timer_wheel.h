/* timer_wheel.h: intrusive timers with O(1) add and remove.
 *
 * Deadlines are absolute ticks; the server uses monotonic milliseconds. timer_wheel_advance fires timers in deadline
 * order, with ties in insertion order. Reads no clock and allocates nothing. Not thread-safe. */
#pragma once

#include "core/base/link.h"

#include <stdint.h>

#define TIMER_WHEEL_LEVELS 8
#define TIMER_WHEEL_SLOTS  64

/* No timer is set. */
#define TIMER_WHEEL_NEVER UINT64_MAX

struct timer_node {
    struct link link;
    uint64_t deadline;
    uint8_t level; /* private: position in the wheel */
    uint8_t slot;
};

struct timer_wheel {
    uint64_t now;
    uint64_t count;                        /* timers set */
    uint64_t occupied[TIMER_WHEEL_LEVELS]; /* bit s: slots[level][s] is not empty */
    struct link slots[TIMER_WHEEL_LEVELS][TIMER_WHEEL_SLOTS];
};

/* Initializes an empty wheel at time `now`. It must not move in memory afterwards. */
void timer_wheel_init(struct timer_wheel *wheel, uint64_t now);

/* Initializes an unset timer. */
void timer_node_init(struct timer_node *node);
bool timer_node_is_set(const struct timer_node *node);

/* Sets an unset timer. The deadline is clamped to between the next tick and 2^48 - 1. Borrows node until it fires or
 * is removed. */
void timer_wheel_add(struct timer_wheel *wheel, struct timer_node *node, uint64_t deadline);

/* Unsets a timer; harmless if it is not set. */
void timer_wheel_remove(struct timer_wheel *wheel, struct timer_node *node);

/* Advances to `now`, which must not decrease. Unsets each due timer and calls `fire`, which may add and remove any
 * timer. An added timer can fire in the same call, but only at a later tick. */
void timer_wheel_advance(struct timer_wheel *wheel, uint64_t now,
                         void (*fire)(void *ctx, struct timer_node *node), void *ctx);

/* Returns a lower bound on the earliest deadline, or TIMER_WHEEL_NEVER if no timer is set. */
uint64_t timer_wheel_next(const struct timer_wheel *wheel);

/* Verifies the invariants; aborts on a broken one. O(number of timers). */
void timer_wheel_check(const struct timer_wheel *wheel);
