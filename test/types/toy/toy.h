/* toy.h: the toy type: an array of one-byte counters, which wrap around, and a total of the increments. */
#pragma once

#include "core/ds/flat.h"
#include "core/value/entry.h"

enum { TOY_COUNTERS_MAX = 1 << 28 };

struct toy {
    struct cow *cow;
    struct flat *counters; /* 1 to TOY_COUNTERS_MAX */
    double total;          /* finite, not negative */
};

/* Gives an entry that takes `counters`. */
struct entry *toy_new(struct bytes key, struct flat *counters, double total);
