/* timer_wheel.c: a hierarchical timer wheel (Varghese and Lauck, 1987).
 *
 * Deadlines are treated as base-64 numbers; level L has one slot per value of digit L. A timer is stored at the
 * highest digit in which its deadline differs from `now`. With now = (2, 17, 63), deadline (2, 20, 5) goes to level
 * 1, slot 20.
 *
 * When time enters a slot, its timers fire or cascade to a lower level, so a timer moves at most 7 times. A bitmap
 * per level lets timer_wheel_advance skip empty slots.
 *   I1  Every deadline is greater than now, except while timer_wheel_advance handles the tick `now`.
 *   I2  Timers are placed as described above. So only slots above now's digit are occupied, and all timers of level
 *       L are due before those of level L+1.
 *   I3  Bit s of occupied[L] is set exactly if slots[L][s] is not empty.
 *   I4  Timers with equal deadlines share a slot and stay in insertion order.
 *
 * A heap would need O(log n) to add and remove, and nearly all timers are removed before they fire. */
#include "core/io/timer_wheel.h"

#include "core/base/min_max.h"

#define DIGIT_BITS 6
#define AHEAD_MAX  ((UINT64_C(1) << (DIGIT_BITS * TIMER_WHEEL_LEVELS)) - 1)

static unsigned digit_of(uint64_t tick, unsigned level) {
    return (unsigned)(tick >> (level * DIGIT_BITS)) & (TIMER_WHEEL_SLOTS - 1);
}

void timer_wheel_init(struct timer_wheel *wheel, uint64_t now) {
    wheel->now = now;
    wheel->count = 0;
    for (unsigned level = 0; level < TIMER_WHEEL_LEVELS; level++) {
        wheel->occupied[level] = 0;
        for (unsigned slot = 0; slot < TIMER_WHEEL_SLOTS; slot++)
            link_init_head(&wheel->slots[level][slot]);
    }
}

void timer_node_init(struct timer_node *node) {
    *node = (struct timer_node){.link = {NULL, NULL}};
}

bool timer_node_is_set(const struct timer_node *node) {
    return link_is_linked(&node->link);
}

/* Inserts a node with a future deadline into its slot (I2). */
static void insert_node(struct timer_wheel *wheel, struct timer_node *node) {
    uint64_t differs = node->deadline ^ wheel->now;
    dcheck(differs != 0);
    unsigned level = (63 - (unsigned)__builtin_clzll(differs)) / DIGIT_BITS;
    unsigned slot = digit_of(node->deadline, level);
    must(level < TIMER_WHEEL_LEVELS);
    node->level = (uint8_t)level;
    node->slot = (uint8_t)slot;
    link_push_back(&wheel->slots[level][slot], &node->link); /* I4 */
    wheel->occupied[level] |= UINT64_C(1) << slot;           /* I3 */
}

static void remove_node(struct timer_wheel *wheel, struct timer_node *node) {
    link_remove(&node->link);
    if (link_is_empty(&wheel->slots[node->level][node->slot]))
        wheel->occupied[node->level] &= ~(UINT64_C(1) << node->slot); /* I3 */
}

/* The latest deadline that the wheel can represent. */
static uint64_t last_deadline(const struct timer_wheel *wheel) {
    return wheel->now | AHEAD_MAX;
}

void timer_wheel_add(struct timer_wheel *wheel, struct timer_node *node, uint64_t deadline) {
    must(!timer_node_is_set(node));
    node->deadline = CLAMP(deadline, wheel->now + 1, last_deadline(wheel)); /* I1 */
    wheel->count++;
    insert_node(wheel, node);
}

void timer_wheel_remove(struct timer_wheel *wheel, struct timer_node *node) {
    if (!timer_node_is_set(node))
        return;
    remove_node(wheel, node);
    wheel->count--;
}

/* The first tick of the earliest occupied slot; false if the wheel is empty. */
static bool earliest_slot(const struct timer_wheel *wheel, uint64_t *tick_out, unsigned *level_out) {
    for (unsigned level = 0; level < TIMER_WHEEL_LEVELS; level++) {
        if (wheel->occupied[level] == 0)
            continue;
        unsigned slot = (unsigned)__builtin_ctzll(wheel->occupied[level]); /* I2: none lies behind now */
        unsigned shift = level * DIGIT_BITS;
        uint64_t above = wheel->now >> shift >> DIGIT_BITS << DIGIT_BITS;
        *tick_out = (above | slot) << shift;
        *level_out = level;
        return true;
    }
    return false;
}

/* Fires or cascades the timers of the slot that time has just entered. */
static void enter_slot(struct timer_wheel *wheel, unsigned level,
                       void (*fire)(void *ctx, struct timer_node *node), void *ctx) {
    unsigned slot = digit_of(wheel->now, level);
    struct link *head = &wheel->slots[level][slot];
    for (struct timer_node *node; (node = LINK_FIRST(struct timer_node, head, link)) != NULL;) {
        remove_node(wheel, node);
        if (node->deadline > wheel->now) {
            /* To a lower level: its digits from `level` up now equal those of `now`. */
            insert_node(wheel, node);
        } else {
            wheel->count--;
            fire(ctx, node);
        }
    }
}

void timer_wheel_advance(struct timer_wheel *wheel, uint64_t now,
                         void (*fire)(void *ctx, struct timer_node *node), void *ctx) {
    must(now >= wheel->now);
    uint64_t tick;
    unsigned level;
    while (earliest_slot(wheel, &tick, &level) && tick <= now) {
        wheel->now = tick;
        enter_slot(wheel, level, fire, ctx);
    }
    wheel->now = now;
}

uint64_t timer_wheel_next(const struct timer_wheel *wheel) {
    uint64_t tick;
    unsigned level;
    return earliest_slot(wheel, &tick, &level) ? tick : TIMER_WHEEL_NEVER;
}

void timer_wheel_check(const struct timer_wheel *wheel) {
    uint64_t count = 0;
    for (unsigned level = 0; level < TIMER_WHEEL_LEVELS; level++) {
        for (unsigned slot = 0; slot < TIMER_WHEEL_SLOTS; slot++) {
            const struct link *head = &wheel->slots[level][slot];
            must(link_is_empty(head) == !(wheel->occupied[level] >> slot & 1)); /* I3 */
            LINK_FOR_EACH (const struct timer_node, node, head, link) {
                count++;
                uint64_t differs = node->deadline ^ wheel->now;
                must(node->link.next->prev == &node->link);
                must(node->deadline > wheel->now);                                     /* I1 */
                must((63 - (unsigned)__builtin_clzll(differs)) / DIGIT_BITS == level); /* I2 */
                must(digit_of(node->deadline, level) == slot);
                must(node->level == level && node->slot == slot);
            }
        }
    }
    must(count == wheel->count);
}
