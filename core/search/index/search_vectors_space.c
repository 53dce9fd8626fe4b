/* search_vectors_space.c: component types and metrics.
 *
 * A vector keeps the components of its blob, padded with zeros. Its `norm` is its dot product with itself, so its
 * cosine distance to itself is exactly 0. All vectors with a component that is not finite are stored alike, as zeros
 * with a norm of NaN. Distances have single precision, except those of FLOAT64.
 *
 * A search of the graph mostly waits for memory. So a FLOAT32 vector of an HNSW field has a *quantized copy*, with one
 * byte for each component, and the length of the rounding error. Two quantized copies give a lower bound of the
 * distance, which rules out about three in four of the vectors that a search meets.
 *
 * Distances may differ from Redis's in the last digits. A zero vector is at cosine distance 1, and one that is not
 * finite is infinitely far. With COSINE and FLOAT32, lengths outside 1e-19 to 1e19 lose precision or count as zero. A
 * VECTOR_RANGE with many matches compares all vectors of an HNSW field, and is then exact whatever EPSILON is.
 *
 * Only fields of 64 to 256 dimensions have quantized copies. They take five bytes per component instead of four, which
 * makes both indexing and KNN faster, and changes no result. */
#include "core/search/index/search_vectors_space.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/optimization.h"
#include "core/search/index/search_vectors.h"

#include <float.h>
#include <math.h>

struct component {
    unsigned bits;
    int fraction_bits;       /* 0 for an integer */
    enum simd_format format; /* unless it has 64 bits */
};

static const struct component components[] = {
    [SEARCH_FLOAT32] = {32, 23, SIMD_FLOAT32},  [SEARCH_FLOAT64] = {.bits = 64, .fraction_bits = 52},
    [SEARCH_BFLOAT16] = {16, 7, SIMD_BFLOAT16}, [SEARCH_FLOAT16] = {16, 10, SIMD_FLOAT16},
    [SEARCH_INT8] = {8, 0, SIMD_INT8},          [SEARCH_UINT8] = {8, 0, SIMD_UINT8},
};

/* ---- components ---- */

static uint64_t sign_bit(const struct component *type) {
    return UINT64_C(1) << (type->bits - 1);
}

static uint64_t infinity_bits(const struct component *type) {
    return sign_bit(type) - (UINT64_C(1) << type->fraction_bits);
}

/* Rounds a finite number to nearest, ties to even. A carry goes from the fraction into the exponent. */
static uint64_t float_bits(const struct component *type, double number) {
    int exponent_min = 1 - (int)(infinity_bits(type) >> type->fraction_bits) / 2;
    int exponent = MAX_OF(ilogb(number), exponent_min);
    uint64_t bits = ((uint64_t)(exponent - exponent_min) << type->fraction_bits) +
                    (uint64_t)rint(ldexp(fabs(number), type->fraction_bits - exponent));
    return MIN_OF(bits, infinity_bits(type)) | (signbit(number) ? sign_bit(type) : 0);
}

bool search_vectors_put_component(const struct search_vector_options *options, double number,
                                  struct buf *blob) {
    const struct component *type = &components[options->component];
    double min = options->component == SEARCH_INT8 ? INT8_MIN : 0;
    bool is_integer = type->fraction_bits == 0;
    if (!isfinite(number) ||
        (is_integer && (number < min || number > min + UINT8_MAX || number != trunc(number))))
        return false;
    uint64_t bits = is_integer ? (uint64_t)(int64_t)number : float_bits(type, number);
    buf_put(blob, &bits, type->bits / 8);
    return true;
}

/* True if no component is infinite or NaN, which would have all exponent bits set. Adding 1 to the exponent carries
 * into the sign bit only in that case, so one addition tests all components of a word. */
static bool is_finite(const struct component *type, const uint8_t *data, size_t len) {
    uint64_t each = UINT64_MAX / (2 * sign_bit(type) - 1), carries = 0, word;
    for (size_t at = 0; type->fraction_bits != 0 && at < len; at += sizeof word) {
        memcpy(&word, data + at, sizeof word);
        carries |= (word & each * infinity_bits(type)) + (each << type->fraction_bits);
    }
    return (carries & each * sign_bit(type)) == 0;
}

/* ---- distances ---- */

static double cosine(double dot, double norm_a, double norm_b) {
    double lengths = sqrt(norm_a * norm_b);
    return lengths != 0 ? dot / lengths : 0;
}

static double distance_of_doubles(const struct search_vector_options *options, const double *a,
                                  const double *b) {
    double sum = 0, norm_a = 0, norm_b = 0;
    for (uint32_t i = 0; i < options->dimension; i++) {
        sum += options->metric == SEARCH_L2 ? (a[i] - b[i]) * (a[i] - b[i]) : a[i] * b[i];
        norm_a += a[i] * a[i];
        norm_b += b[i] * b[i];
    }
    if (options->metric == SEARCH_L2)
        return sum;
    return 1 - (options->metric == SEARCH_IP ? sum : cosine(sum, norm_a, norm_b));
}

static float distance_of_floats(const struct search_space *space, const struct vector *a,
                                const struct vector *b) {
    const struct simd_kernels *kernels = space->graph.space.kernels;
    enum simd_format format = components[space->options->component].format;
    size_t words = space->graph.space.data_bytes / sizeof(uint32_t);
    if (space->options->metric == SEARCH_L2)
        return kernels->squared_distance(format, a->data, b->data, words);
    float dot = kernels->dot_floats(format, a->data, b->data, words);
    return 1 - (space->options->metric == SEARCH_IP ? dot : (float)cosine(dot, a->norm, b->norm));
}

double search_vectors__distance(const struct search_space *space, const struct vector *a,
                                const struct vector *b) {
    double distance = space->options->component == SEARCH_FLOAT64
                          ? distance_of_doubles(space->options, (const void *)a->data, (const void *)b->data)
                          : distance_of_floats(space, a, b);
    return isnan(distance) || isunordered(a->norm, b->norm) ? INFINITY : distance;
}

float search_vectors__rounded(double distance) {
    return (float)(LIKELY(fabs(distance) <= FLT_MAX) ? distance : copysign(FLT_MAX, distance));
}

static float distance_in_graph(const struct vector_space *inner, const struct vector *a,
                               const struct vector *b) {
    const struct search_space *space = CONTAINER_OF(inner, struct search_space, graph.space);
    return search_vectors__rounded(search_vectors__distance(space, a, b));
}

/* ---- quantized copies ---- */

/* A shorter vector takes hardly more cache lines than its quantized copy. For a longer one, the quantized copy takes
 * more memory, and a single large component makes its bound useless. */
enum { QUANTIZED_DIMENSION_MIN = 64, QUANTIZED_DIMENSION_MAX = 256 };

/* Within this range of a vector's length, no product overflows, and underflows do not matter. */
#define QUANTIZED_LENGTH_MIN 1e-12f
#define QUANTIZED_LENGTH_MAX 1e12f
#define ROUNDING_MARGIN 1e-4f /* far more than the relative rounding errors of a distance and of its bound */

/* For COSINE, it describes the vector scaled to length 1. */
struct quantized_copy {
    float length; /* NaN if the quantized copy gives no bound */
    float step;   /* the value of a component of 1 */
    float error;  /* at least the length of the difference from the vector */
    int8_t components[];
};

static void put_quantized(const struct search_space *space, struct vector *vector) {
    struct quantized_copy *quantized = (void *)(vector->data + space->graph.space.data_bytes);
    const float *floats = (const void *)vector->data;
    float length = sqrtf(vector->norm), largest = 0, squares = 0;
    quantized->length = NAN;
    if (!(length >= QUANTIZED_LENGTH_MIN && length <= QUANTIZED_LENGTH_MAX))
        return;
    for (uint32_t i = 0; i < space->options->dimension; i++)
        largest = MAX_OF(fabsf(floats[i]), largest);
    float step = largest / INT8_MAX, unit = space->options->metric == SEARCH_COSINE ? length : 1;
    for (uint32_t i = 0; i < space->options->dimension; i++) {
        quantized->components[i] = (int8_t)(floats[i] / step + copysignf(0.5f, floats[i]));
        float error = floats[i] - (float)quantized->components[i] * step;
        squares += error * error;
    }
    quantized->length = length / unit;
    quantized->step = step / unit;
    quantized->error = (sqrtf(squares) + ROUNDING_MARGIN * length) / unit;
}

/* With the rounded vectors a' and b', a.b = a'.b' + (a - a').b + a'.(b - b'). By the Cauchy-Schwarz inequality, each of
 * the last two terms is at most the product of its lengths. */
static float distance_min(const struct hnsw *graph, const void *quantized, const void *other) {
    const struct search_vector_options *options = CONTAINER_OF(graph, struct search_space, graph)->options;
    const struct quantized_copy *a = quantized, *b = other;
    float dot = (float)graph->space.kernels->dot_bytes(a->components, b->components, options->dimension);
    float dot_max = dot * (a->step * b->step) + (a->error * b->length + (a->length + a->error) * b->error);
    if (options->metric != SEARCH_L2)
        return 1 - dot_max;
    return (a->length * a->length + b->length * b->length) * (1 - ROUNDING_MARGIN) - 2 * dot_max;
}

/* ---- vectors ---- */

void search_vectors__init_space(struct search_space *space, const struct search_vector_options *options) {
    struct vector_space inner = {
        .distance = distance_in_graph, .kernels = simd(), .data_bytes = (options->blob_bytes + 7) / 8 * 8};
    hnsw_init(&space->graph, inner, MAX_OF(options->degree, HNSW_DEGREE_MIN));
    space->graph.choices_max = space->graph.degree;
    space->options = options;
    if (OPTIMIZATION(quantized_vectors) && options->is_hnsw && options->component == SEARCH_FLOAT32 &&
        options->dimension >= QUANTIZED_DIMENSION_MIN && options->dimension <= QUANTIZED_DIMENSION_MAX) {
        space->graph.quantized_bytes =
            ((uint32_t)sizeof(struct quantized_copy) + options->dimension + 7) / 8 * 8;
        space->graph.distance_min = distance_min;
    }
}

struct vector *search_vectors__from_blob(const struct search_space *space, const char *blob,
                                         size_t extra_bytes) {
    const struct component *type = &components[space->options->component];
    size_t bytes = search_vectors__size(space) + extra_bytes, len = space->graph.space.data_bytes;
    struct vector *vector = memset(mem_alloc_tight(bytes), 0, bytes);
    memcpy(vector->data, blob, space->options->blob_bytes);
    if (!is_finite(type, vector->data, len)) {
        memset(vector->data, 0, len);
        vector->norm = NAN;
    } else if (space->options->component != SEARCH_FLOAT64) {
        vector->norm = simd()->dot_floats(type->format, vector->data, vector->data, len / sizeof(uint32_t));
    }
    if (space->graph.quantized_bytes != 0)
        put_quantized(space, vector);
    return vector;
}
