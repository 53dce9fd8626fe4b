/* tdigest.h: a t-digest (Dunning and Ertl, 2019): a distribution as a sorted list of centroids, which are smallest near
 * its ends. Reading never changes it. Thread: the value's owner. */
#pragma once

#include "core/value/sketch.h"

#define TDIGEST_WEIGHT_MAX (UINT64_C(1) << 53) /* the RDB form has weights as doubles */

enum {
    TDIGEST_COMPRESSION_MAX = (INT32_MAX - 10) / 6, /* as in Redis */
    /* The most that a client may ask for; adding takes O(compression). */
    TDIGEST_CLIENT_COMPRESSION_MAX = 100000,
};

struct tdigest_centroid {
    double mean;     /* finite */
    uint64_t weight; /* observations; at least 1 */
};

struct tdigest {
    struct sketch sketch;  /* one array of centroids, which grows up to the capacity */
    double min, max;       /* DBL_MAX and -DBL_MAX while it is empty */
    uint64_t weight;       /* at most TDIGEST_WEIGHT_MAX */
    uint64_t compressions; /* how often it was compressed; for TDIGEST.INFO */
    uint32_t compression;  /* the COMPRESSION option: higher is more accurate */
    uint32_t count;        /* of centroids */
};

/* Gives an empty digest. `compression` is 1 to TDIGEST_COMPRESSION_MAX. */
struct tdigest *tdigest_new(uint32_t compression);

/* Empties the digest, but keeps its array. */
void tdigest_reset(struct tdigest *t);

/* The most centroids that the digest may have. */
static inline uint64_t tdigest_capacity(const struct tdigest *t) {
    return 6 * (uint64_t)t->compression + 10;
}

static inline const struct tdigest_centroid *tdigest_centroids(const struct tdigest *t) {
    return (const void *)sketch_array(&t->sketch, 0).data;
}

/* The size, in centroids, of the new array that the digest needs before `more` centroids are added. Returns 0 if the
 * current array is large enough. */
uint64_t tdigest_room_needed(const struct tdigest *t, uint64_t more);

/* Takes an array of the size that tdigest_room_needed returned, and moves the centroids into it. */
void tdigest_grow(struct tdigest *t, struct sketch_array array);

/* Adds centroids and compresses, in O(centroids). Reorders `added`. The caller must have made room with tdigest_grow,
 * and checked that the total weight stays within TDIGEST_WEIGHT_MAX. */
void tdigest_add(struct tdigest *t, struct tdigest_centroid *added, size_t count);

/* Orders centroids by mean, and equal means by weight. */
void tdigest_sort(struct tdigest_centroid *centroids, size_t count);

/* The number of sorted centroids whose mean is at most `value`. */
static inline size_t tdigest_count_up_to(const struct tdigest_centroid *list, size_t count, double value) {
    size_t base = 0;
    for (; count > 1; count -= count / 2) /* without a branch that depends on the data */
        base += list[base + count / 2 - 1].mean <= value ? count / 2 : 0;
    return base + (count == 1 && list[base].mean <= value);
}
