/* vector_space.c: quantization and distances.
 *
 * The order of the floating-point operations is the one that reproduces the replies of Redis 8.8.0 to VEMB. */
#include "core/vector/vector_space.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"

#include <math.h>

enum { INT8_LIMIT = 127 };

static const float *floats_of(const struct vector *vector) {
    return (const float *)(const void *)vector->data;
}

/* ---- distances ---- */

static float distance_of_cosine(float cosine) {
    float distance = 1 - cosine;
    distance = MIN_OF(distance, 2); /* NaN becomes 2 */
    return MAX_OF(distance, 0);
}

static float distance_of_floats(const struct vector_space *space, const struct vector *a,
                                const struct vector *b) {
    return distance_of_cosine(space->kernels->dot_floats(SIMD_FLOAT32, a->data, b->data, space->dimension));
}

static float distance_of_int8(const struct vector_space *space, const struct vector *a,
                              const struct vector *b) {
    int32_t dot =
        space->kernels->dot_bytes((const int8_t *)a->data, (const int8_t *)b->data, space->dimension);
    return distance_of_cosine((float)dot * ((a->range / INT8_LIMIT) * (b->range / INT8_LIMIT)));
}

static float distance_of_signs(const struct vector_space *space, const struct vector *a,
                               const struct vector *b) {
    uint32_t differences = (uint32_t)space->kernels->count_differences(a->data, b->data, space->data_bytes);
    return (float)(2 * differences) / (float)space->dimension;
}

struct vector_space vector_space_of(enum vector_kind kind, uint32_t dimension) {
    const struct vector_space spaces[VECTOR_KIND_COUNT] = {
        [VECTOR_FLOATS] = {distance_of_floats, simd(), kind, dimension, dimension * 4},
        [VECTOR_INT8] = {distance_of_int8, simd(), kind, dimension, dimension},
        [VECTOR_SIGNS] = {distance_of_signs, simd(), kind, dimension, (dimension + 63) / 64 * 8},
    };
    return spaces[kind];
}

/* ---- vectors ---- */

static struct vector *allocate(const struct vector_space *space, float norm, float range) {
    struct vector *vector = mem_alloc_tight(sizeof *vector + space->data_bytes);
    *vector = (struct vector){norm, range};
    return vector;
}

static float norm_of(const float *v, uint32_t count) {
    float sum = 0;
    uint32_t i = 0;
    for (; i + 4 <= count; i += 4)
        sum += v[i] * v[i] + v[i + 1] * v[i + 1] + v[i + 2] * v[i + 2] + v[i + 3] * v[i + 3];
    for (; i < count; i++)
        sum += v[i] * v[i];
    return sum == 0 ? 1 : sqrtf(sum);
}

static void put_int8(struct vector *vector, const float *components, uint32_t count) {
    float largest = 0;
    for (uint32_t i = 0; i < count; i++)
        largest = MAX_OF(fabsf(components[i]), largest);
    vector->range = largest / vector->norm;
    float scale = INT8_LIMIT / vector->range;
    for (uint32_t i = 0; i < count; i++) {
        double scaled = components[i] / vector->norm * scale;
        int rounded = fabs(scaled) < INT8_LIMIT + 0.5 ? (int)(scaled + copysign(0.5, scaled)) : 0;
        vector->data[i] = (unsigned char)rounded;
    }
}

struct vector *vector_new(const struct vector_space *space, const float *components) {
    struct vector *vector = allocate(space, norm_of(components, space->dimension), 0);
    if (space->kind == VECTOR_INT8) {
        put_int8(vector, components, space->dimension);
    } else if (space->kind == VECTOR_FLOATS) {
        for (uint32_t i = 0; i < space->dimension; i++)
            ((float *)(void *)vector->data)[i] = components[i] / vector->norm;
    } else {
        memset(vector->data, 0, space->data_bytes);
        for (uint32_t i = 0; i < space->dimension; i++)
            vector->data[i / 8] |= (unsigned char)((components[i] / vector->norm > 0) << i % 8);
    }
    return vector;
}

struct vector *vector_from_data(const struct vector_space *space, const void *data, float norm, float range) {
    struct vector *vector = allocate(space, norm, space->kind == VECTOR_INT8 ? range : 0);
    unsigned char *at = memcpy(vector->data, data, space->data_bytes);
    unsigned char *end = at + space->data_bytes;
    while (space->kind == VECTOR_INT8 && (at = memchr(at, INT8_LIMIT + 1, (size_t)(end - at))) != NULL)
        ++*at; /* -128 becomes -127 */
    for (uint32_t i = space->dimension; space->kind == VECTOR_SIGNS && i < space->data_bytes * 8; i++)
        vector->data[i / 8] &= (unsigned char)~(1u << i % 8);
    return vector;
}

float vector_component(const struct vector_space *space, const struct vector *vector, uint32_t index) {
    if (space->kind == VECTOR_SIGNS)
        return vector->data[index / 8] >> index % 8 & 1 ? 1 : -1;
    if (space->kind == VECTOR_INT8)
        return (float)(int8_t)vector->data[index] * vector->range / INT8_LIMIT * vector->norm;
    return floats_of(vector)[index] * vector->norm;
}
