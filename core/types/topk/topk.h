/* topk.h: the most frequent items of a stream, by HeavyKeeper (Gong et al., 2018): rows of counters that collisions
 * wear down, and a heap of the k leaders. Hashes and ties are those of RedisBloom 8.8.0. Thread: the value's owner. */
#pragma once

#include "core/ds/flat.h"
#include "core/value/sketch.h"

enum { TOPK_CLIENT_K_MAX = 1 << 20 }; /* the largest k that a client may ask for; most operations take O(k) */

/* A counter, and the fingerprint of the item that owns it. A count of 0 means that the cell is free. */
struct topk_cell {
    uint32_t fingerprint, count;
};

/* An element of the heap. */
struct topk_leader {
    struct flat *name; /* never changed in place; NULL if this heap slot is free */
    uint32_t fingerprint, count;
};

/* The parts of the sketch. */
enum { TOPK_CELLS, TOPK_LEADERS };

struct topk {
    struct sketch sketch;
    double decay; /* a collision decrements a count c with probability decay^c; above 0 and at most 1 */
    uint32_t k, width;
    uint32_t draws; /* the random numbers used so far; it seeds the next, so replicas get the same */
};

/* Gives a value that takes both arrays: whole rows of cells, and zeros for k leaders. Neither is empty. */
struct topk *topk_new(struct sketch_array cells, struct sketch_array leaders, uint32_t width, double decay);

/* The k leaders, in the order of the heap. */
static inline const struct topk_leader *topk_leaders(const struct topk *t) {
    return (const void *)sketch_array(&t->sketch, TOPK_LEADERS).data;
}

uint32_t topk_fingerprint(struct bytes item);

/* Copies an item into slot `index` of the heap and frees the name that was there. Does not reorder the heap. */
void topk_put_leader(struct topk *t, uint32_t index, struct bytes item, struct topk_cell cell);

/* Counts an item in the cells. Returns the estimate to be passed to topk_rank. */
uint32_t topk_add(struct topk *t, struct bytes item, uint32_t increment);

/* Updates the heap with the item's estimate `count`. If that expels another item, passes the expelled name to
 * `on_expel` before freeing it, and returns true. Adds the leaders that it has looked at, at most k, to *visits. */
bool topk_rank(struct topk *t, struct bytes item, uint32_t count, int64_t *visits,
               void (*on_expel)(void *ctx, struct bytes item), void *ctx);

/* True if the item is in the heap. O(k). */
bool topk_has(const struct topk *t, struct bytes item);

/* The estimate of an item's count. O(k). */
uint32_t topk_count(const struct topk *t, struct bytes item);
