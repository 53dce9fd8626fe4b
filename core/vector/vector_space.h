/* vector_space.h: how vectors are stored, and the distance between two of them.
 *
 * A vector is stored with length 1, beside its original length. All results are the same on every CPU, and stored
 * vectors are those of Redis 8.8, bit for bit. Functions are pure. Thread: any.
 *
 * The graph (hnsw.h) needs only `distance` and `data_bytes` of a space, and accepts any floats as distances. So its
 * owner may supply another metric. */
#pragma once

#include "core/base/bytes.h"
#include "core/base/simd.h"

enum { VECTOR_DIMENSION_MAX = 1 << 16 };

enum vector_kind {
    VECTOR_FLOATS, /* 32 bits each */
    VECTOR_INT8,   /* -127 to 127, where 127 stands for `range` */
    VECTOR_SIGNS,  /* one bit each, set if positive; lowest first, and padded with zeros to 64 bits */
    VECTOR_KIND_COUNT,
};

/* A block from mem.h. */
struct vector {
    float norm;  /* the original length; 1 if that was 0 */
    float range; /* VECTOR_INT8: the largest magnitude of a component; else 0 */
    alignas(8) unsigned char data[];
};

struct vector_space {
    /* From 0 for the same direction to 2 for the opposite one: 1 minus the cosine, or twice the share of different
     * signs. Symmetric, and never NaN. */
    float (*distance)(const struct vector_space *space, const struct vector *a, const struct vector *b);
    const struct simd_kernels *kernels;
    enum vector_kind kind;
    uint32_t dimension;  /* 1 to VECTOR_DIMENSION_MAX */
    uint32_t data_bytes; /* of a vector */
};

struct vector_space vector_space_of(enum vector_kind kind, uint32_t dimension);

/* Gives the vector with these components, which may be any floats. If one of them is not finite, neither is its
 * norm. */
struct vector *vector_new(const struct vector_space *space, const float *components);

/* Gives a vector with a copy of `data`, which has data_bytes of any content. The byte -128 becomes -127, and padding
 * bits are cleared. */
struct vector *vector_from_data(const struct vector_space *space, const void *data, float norm, float range);

/* Component `index`, as far as it can be restored; 1 or -1 for VECTOR_SIGNS. */
float vector_component(const struct vector_space *space, const struct vector *vector, uint32_t index);
