/* top_k.h: finds the heaviest items of a stream in bounded memory.
 *
 * An item's reported weight is never too high. It is too low by at most 2 / capacity of the stream's total weight, and
 * exact while there are no more than `capacity` distinct items. Not thread-safe. */
#pragma once

#include "core/base/bytes.h"

enum { TOP_K_NAME_BYTES_MAX = 1024 }; /* longer names are stored truncated */

struct top_k;

struct top_k_item {
    uint64_t id; /* identifies the item: a well-mixed hash of its whole name */
    uint64_t weight;
    struct bytes name;
};

/* Gives an empty summary of at most `capacity` items, which must be at least 2. */
struct top_k *top_k_new(unsigned capacity);

/* Takes the summary, which may be NULL. */
void top_k_free(struct top_k *top);

/* Adds to an item's weight, and copies its name if it is new. Amortized O(log capacity). */
void top_k_add(struct top_k *top, struct top_k_item item);

/* Writes the heaviest items, at most `count_max` and the heaviest first, and returns their number. The names are valid
 * until the next top_k_add. */
unsigned top_k_list(const struct top_k *top, unsigned count_max, struct top_k_item *items_out);
