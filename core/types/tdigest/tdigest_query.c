/* tdigest_query.c: converting between values and positions by linear interpolation.
 *
 * Think of all observations in sorted order. A centroid's mean is the value at the middle of its weight, and the value
 * rises evenly from there to the middle of the next centroid. For example, if the centroids (mean 10, weight 4) and
 * (mean 20, weight 4) follow 100 observations, position 102 has the value 10, position 104 has 15, and 106 has 20.
 *
 * A centroid of weight 1 is an exact observation, so the value is constant across it. The first and the last centroid
 * are the minimum and the maximum.
 *
 * The centroids must be compressed. Uncompressed ones overlap, which makes the errors about ten times as large. */
#include "core/types/tdigest/tdigest_query.h"

#include "core/base/min_max.h"

#include <math.h>

void tdigest_query_init(struct tdigest_query *q, const struct tdigest *t) {
    const struct tdigest_centroid *list = tdigest_centroids(t);
    uint64_t *before = mem_alloc(((size_t)t->count + 1) * sizeof *before), sum = 0;
    for (size_t i = 0, count = t->count; i < count; sum += list[i++].weight)
        before[i] = sum;
    before[t->count] = sum;
    *q = (struct tdigest_query){t, before};
}

void tdigest_query_deinit(struct tdigest_query *q) {
    mem_free(q->before);
}

/* The position of the middle of a centroid. */
static double center(const struct tdigest_query *q, size_t index) {
    return (double)(q->before[index] + q->before[index + 1]) / 2;
}

/* The positions over which the value rises from the mean of a centroid to that of the next. */
struct slope {
    double begin, end;
};

static struct slope slope_after(const struct tdigest_query *q, size_t index) {
    const struct tdigest_centroid *list = tdigest_centroids(q->digest);
    return (struct slope){center(q, index) + (list[index].weight == 1 ? 0.5 : 0),
                          center(q, index + 1) - (list[index + 1].weight == 1 ? 0.5 : 0)};
}

double tdigest_query_value(const struct tdigest_query *q, double position) {
    const struct tdigest *t = q->digest;
    if (position < 1 || position < center(q, 0))
        return t->min;
    if (position > (double)t->weight - 1 || position >= center(q, t->count - 1))
        return t->max;
    size_t low = 0, high = t->count - 1;
    while (high - low > 1) {
        size_t middle = (low + high) / 2;
        *(center(q, middle) <= position ? &low : &high) = middle;
    }
    double left = tdigest_centroids(t)[low].mean, right = tdigest_centroids(t)[high].mean;
    struct slope slope = slope_after(q, low);
    if (position < slope.begin)
        return left;
    if (position >= slope.end)
        return right;
    double behind = position - slope.begin, ahead = slope.end - position, span = ahead + behind;
    double value = (left * ahead + right * behind) / span;
    if (!isfinite(value))
        value = left * (ahead / span) + right * (behind / span);
    return fmax(left, fmin(value, right));
}

double tdigest_query_position(const struct tdigest_query *q, double value) {
    const struct tdigest *t = q->digest;
    const struct tdigest_centroid *list = tdigest_centroids(t);
    size_t below = tdigest_count_up_to(list, t->count, nextafter(value, -INFINITY));
    size_t end = tdigest_count_up_to(list, t->count, value);
    if (below != 0 && below + 1 == t->count && end == t->count)
        return (double)t->weight - 0.5; /* the last observation, even if its centroid has more */
    if (below < end || end == 0 || end == t->count)
        return (double)(q->before[below] + q->before[end]) / 2;
    struct slope slope = slope_after(q, end - 1);
    double left = list[end - 1].mean, right = list[end].mean, span = slope.end - slope.begin;
    double rise = span * (value - left) / (right - left);
    if (!isfinite(rise) || !isfinite(right - left))
        rise = span * ((value / 2 - left / 2) / (right / 2 - left / 2));
    return slope.begin + rise;
}

double tdigest_query_trimmed_mean(const struct tdigest *t, double low, double high) {
    const struct tdigest_centroid *list = tdigest_centroids(t);
    uint64_t begin = (uint64_t)floor((double)t->weight * low), end = (uint64_t)ceil((double)t->weight * high);
    double sum = 0, scaled_sum = 0, count = (double)(end - begin);
    for (uint64_t i = 0, at = 0; at < end; at += list[i++].weight) {
        uint64_t from = MAX_OF(at, begin), to = MIN_OF(at + list[i].weight, end);
        if (from >= to)
            continue;
        sum += list[i].mean * (double)(to - from);
        scaled_sum += list[i].mean * ((double)(to - from) / count);
    }
    return isfinite(sum) ? sum / count : scaled_sum;
}
