/* tdigest.c: adding observations to a t-digest, and compressing its centroids.
 *
 * A t-digest estimates quantiles of a stream of numbers in bounded memory. It replaces neighbouring observations by a
 * *centroid*: their mean and their number, called the weight. Centroids may be heavy in the middle of the distribution,
 * but must be light near its ends. That keeps extreme quantiles, such as the 99.9th percentile of a latency, accurate.
 *
 * Example: TDIGEST.CREATE latency COMPRESSION 100 allows up to 610 centroids. With 10,000 observations, a centroid at
 * quantile q may weigh about 5,787 x q (1 - q):
 *
 *     quantile         0    0.001   0.01   0.5     0.99   0.999   1
 *     largest weight   1    5       57     1,446   57     5       1
 *
 * Every addition ends with a compression. Observations do not wait in a buffer, because a read would have to compress
 * that buffer and so change the value, and because the RDB form has no place for it. Estimates need compressed
 * centroids: uncompressed ones overlap.
 *
 *   I1  The means do not decrease.
 *   I2  After a compression, count is below capacity - 1, so at least one more centroid can be inserted.
 *   I3  `weight` is the sum of the centroids' weights, and at most TDIGEST_WEIGHT_MAX.
 *
 * An addition takes time in proportion to the compression, so it pays to add several values at once. */
#include "core/types/tdigest/tdigest.h"

#include "core/base/min_max.h"

#include <float.h>
#include <math.h>
#include <stdlib.h>

enum { ROOM_MIN = 8 };

struct tdigest *tdigest_new(uint32_t compression) {
    struct sketch_array array = {mem_alloc_tight(1), 0};
    struct tdigest init = {.sketch.part_bytes = sizeof array, .compression = compression};
    struct tdigest *t = sketch_new(&init, sizeof init);
    sketch_push(&t->sketch, &array);
    tdigest_reset(t);
    return t;
}

void tdigest_reset(struct tdigest *t) {
    *t =
        (struct tdigest){.sketch = t->sketch, .min = DBL_MAX, .max = -DBL_MAX, .compression = t->compression};
}

/* The number of centroids that the current array can hold. */
static size_t room_of(const struct tdigest *t) {
    return sketch_array(&t->sketch, 0).len / sizeof(struct tdigest_centroid);
}

uint64_t tdigest_room_needed(const struct tdigest *t, uint64_t more) {
    uint64_t room = room_of(t), needed = t->count + more, capacity = tdigest_capacity(t);
    if (needed <= room || room == capacity)
        return 0;
    room = MAX_OF(2 * room + ROOM_MIN, needed);
    return MIN_OF(room, capacity);
}

void tdigest_grow(struct tdigest *t, struct sketch_array array) {
    memcpy(array.data, tdigest_centroids(t), t->count * sizeof(struct tdigest_centroid));
    sketch_pop(&t->sketch);
    sketch_push(&t->sketch, &array);
}

static struct tdigest_centroid *edit(struct tdigest *t, size_t count) {
    return sketch_edit(&t->sketch, sketch_array(&t->sketch, 0), 0, count * sizeof(struct tdigest_centroid));
}

/* Merges two neighbours. The mean is clamped between theirs, because rounding could otherwise break the order. */
static struct tdigest_centroid combine(struct tdigest_centroid low, struct tdigest_centroid high) {
    uint64_t weight = low.weight + high.weight;
    double mean = low.mean + (high.mean - low.mean) * (double)high.weight / (double)weight;
    if (!isfinite(mean))
        mean =
            low.mean / (double)weight * (double)low.weight + high.mean / (double)weight * (double)high.weight;
    return (struct tdigest_centroid){MAX_OF(low.mean, MIN_OF(high.mean, mean)), weight}; /* I1 */
}

/* Merges neighbours as long as weight x scale <= q (1 - q), where q is the quantile at either end of the merged
 * centroid. The first and the last centroid never merge, because q (1 - q) is 0 there. */
static void merge_neighbours(struct tdigest *t, double scale) {
    struct tdigest_centroid *list = edit(t, t->count);
    double total = (double)t->weight, begin = 0;
    uint64_t before = 0;
    uint32_t last = 0;
    for (uint32_t i = 1; i < t->count; i++) {
        uint64_t weight = list[last].weight + list[i].weight;
        double size = (double)weight * scale, end = (double)(before + weight) / total;
        if (size <= begin * (1 - begin) && size <= end * (1 - end)) {
            list[last] = combine(list[last], list[i]);
            continue;
        }
        before += list[last].weight;
        begin = (double)before / total;
        list[++last] = list[i];
    }
    t->count = last + 1;
}

/* Merges centroids until I2 holds. One pass is enough, except with a tiny compression and an immense weight. The loop
 * ends, because a scale near 0 leaves three centroids. */
static void compress(struct tdigest *t) {
    double total = (double)t->weight, scale = t->compression / (2 * M_PI * total * log(total));
    do {
        merge_neighbours(t, scale);
        scale /= 2;
    } while (t->count >= tdigest_capacity(t) - 1); /* I2 */
    t->compressions++;
}

/* A total order, down to the sign of zero, so that the result does not depend on the library's algorithm. */
static int compare(const void *left, const void *right) {
    const struct tdigest_centroid *a = left, *b = right;
    if (a->mean != b->mean)
        return a->mean < b->mean ? -1 : 1;
    if (a->weight != b->weight)
        return a->weight < b->weight ? -1 : 1;
    return !signbit(a->mean) - !signbit(b->mean);
}

void tdigest_sort(struct tdigest_centroid *centroids, size_t count) {
    if (count > 1)
        qsort(centroids, count, sizeof *centroids, compare);
}

/* Inserts sorted centroids into the list. It works from the end, so that no centroid moves twice. */
static void insert_sorted(struct tdigest *t, const struct tdigest_centroid *added, size_t count) {
    struct tdigest_centroid *list = edit(t, t->count + count);
    size_t end = t->count;
    t->count += (uint32_t)count;
    t->min = MIN_OF(added[0].mean, t->min);
    t->max = MAX_OF(added[count - 1].mean, t->max);
    for (; count > 0; count--) {
        size_t at = tdigest_count_up_to(list, end, added[count - 1].mean);
        memmove(list + at + count, list + at, (end - at) * sizeof *list);
        list[at + count - 1] = added[count - 1];
        t->weight += added[count - 1].weight;
        end = at;
    }
}

/* Inserts in batches that fit, and compresses in between. As in Redis, the last slot of the array stays free. */
void tdigest_add(struct tdigest *t, struct tdigest_centroid *added, size_t count) {
    size_t full = tdigest_capacity(t) - 1;
    for (size_t batch; count > 0; added += batch, count -= batch) {
        if (t->count >= full)
            compress(t);
        batch = MIN_OF(count, full - t->count);
        dcheck(batch > 0); /* I2 */
        tdigest_sort(added, batch);
        insert_sorted(t, added, batch);
    }
    if (t->count > 1)
        compress(t);
}

static void check(const void *object, [[maybe_unused]] uint8_t encoding) {
    const struct tdigest *t = object;
    const struct tdigest_centroid *list = tdigest_centroids(t);
    uint64_t weight = 0;
    sketch_check(&t->sketch, 0);
    must(t->count <= room_of(t) && room_of(t) <= tdigest_capacity(t));
    for (size_t i = 0; i < t->count; i++) {
        must(isfinite(list[i].mean) && list[i].weight != 0);
        must(i == 0 || list[i - 1].mean <= list[i].mean); /* I1 */
        weight += list[i].weight;
    }
    must(weight == t->weight && weight <= TDIGEST_WEIGHT_MAX); /* I3 */
}

const struct value_ops tdigest_value_ops = SKETCH_VALUE_OPS(check);
