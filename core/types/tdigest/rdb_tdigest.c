/* rdb_tdigest.c: the fields of a t-digest. Source: the output of DUMP with RedisBloom 8.8.0.
 *
 *   double    compression, minimum, maximum
 *   unsigned  capacity, centroids, unmerged centroids (0), compressions
 *   double    weight, unmerged weight (0)
 *   double    the mean of each centroid
 *   double    the weight of each centroid
 *
 * The loader accepts two quirks of Redis. A digest with a single observation is saved with one unmerged centroid and no
 * data; the observation is then taken from the minimum. After Redis itself has loaded such a digest, it saves a
 * centroid of weight 0 and a total that is too high by 1; so the total is recomputed. */
#include "core/handlers/cmd_sketch.h"
#include "core/rdb/rdb_module.h"
#include "core/rdb/rdb_types.h"
#include "core/types/tdigest/tdigest.h"

#include <math.h>

enum { DOUBLE_FIELD_BYTES = 9 };

static bool save_step(struct rdb_saver *saver, struct rdb_writer *w, size_t bytes_max) {
    const struct tdigest *t = entry_object(saver->entry);
    size_t *next = RDB_SAVER_CURSOR(saver, size_t), end = 2 * (size_t)t->count;
    if (*next == 0) {
        rdb_module_put_double(w, t->compression);
        rdb_module_put_double(w, t->min);
        rdb_module_put_double(w, t->max);
        rdb_module_put_uint(w, tdigest_capacity(t));
        rdb_module_put_uint(w, t->count);
        rdb_module_put_uint(w, 0);
        rdb_module_put_uint(w, t->compressions);
        rdb_module_put_double(w, (double)t->weight);
        rdb_module_put_double(w, 0);
    }
    for (size_t bytes = 0; *next < end && bytes <= bytes_max; ++*next, bytes += DOUBLE_FIELD_BYTES) {
        const struct tdigest_centroid *centroid =
            sketch_read(saver->cow, sketch_array(&t->sketch, 0), *next % t->count * sizeof *centroid);
        rdb_module_put_double(w, *next < t->count ? centroid->mean : (double)centroid->weight);
    }
    return *next == end;
}

/* Reads a double that must be a whole number in this range. Returns `min` on failure. */
static uint64_t get_whole(struct rdb_reader *r, uint64_t min, uint64_t max) {
    double value = rdb_module_get_double(r);
    if (value >= (double)min && value <= (double)max && value == floor(value))
        return (uint64_t)value;
    rdb_reader_fail(r);
    return min;
}

/* Appends a centroid of weight 1. The array grows as the input arrives, because the stored count is untrusted. Redis
 * can store a mean that has overflowed, which is replaced by the minimum or the maximum. */
static void push_mean(struct rdb_reader *r, struct tdigest *t, double mean) {
    uint64_t room = tdigest_room_needed(t, 1);
    if (room != 0) {
        struct sketch_array array = sketch_try_new_array(room * sizeof(struct tdigest_centroid));
        if (array.data == NULL) {
            r->is_out_of_memory = true;
            rdb_reader_fail(r);
            return;
        }
        tdigest_grow(t, array);
    }
    struct tdigest_centroid *list = (void *)sketch_array(&t->sketch, 0).data;
    list[t->count++] = (struct tdigest_centroid){isfinite(mean) ? mean : mean > 0 ? t->max : t->min, 1};
}

/* Reads the weights and drops centroids of weight 0. Sorts only if rounding in Redis has left the means out of order,
 * so that centroids with equal means normally keep their order. */
static void load_weights(struct rdb_reader *r, struct tdigest *t) {
    struct tdigest_centroid *list = (void *)sketch_array(&t->sketch, 0).data;
    uint32_t kept = 0;
    bool is_sorted = true;
    for (size_t i = 0; i < t->count && !rdb_reader_has_failed(r); i++) {
        list[i].weight = get_whole(r, 0, TDIGEST_WEIGHT_MAX - t->weight);
        if (list[i].weight == 0)
            continue;
        t->weight += list[i].weight;
        is_sorted &= kept == 0 || list[kept - 1].mean <= list[i].mean;
        list[kept++] = list[i];
    }
    t->count = kept;
    if (!is_sorted)
        tdigest_sort(list, kept);
}

static struct entry *load(struct rdb_reader *r, [[maybe_unused]] enum rdb_type type,
                          const struct rdb_load *how, [[maybe_unused]] enum rdb_loaded *result_out) {
    struct tdigest *t = tdigest_new((uint32_t)get_whole(r, 1, TDIGEST_COMPRESSION_MAX));
    t->min = rdb_module_get_double(r);
    t->max = rdb_module_get_double(r);
    if (rdb_module_get_uint(r, UINT64_MAX) != tdigest_capacity(t) || !isfinite(t->min) || !isfinite(t->max))
        rdb_reader_fail(r);
    uint64_t count = rdb_module_get_uint(r, tdigest_capacity(t));
    bool is_single = rdb_module_get_uint(r, count == 0) == 1;
    t->compressions = rdb_module_get_uint(r, UINT64_MAX);
    (void)get_whole(r, 0, TDIGEST_WEIGHT_MAX);
    (void)get_whole(r, 0, 1);
    while (t->count < count && !rdb_reader_has_failed(r))
        push_mean(r, t, rdb_module_get_double(r));
    load_weights(r, t);
    if (is_single) {
        push_mean(r, t, t->min);
        t->weight = 1;
    }
    if (t->count != 0 && t->min > t->max)
        rdb_reader_fail(r);
    return sketch_entry_new(how->key, VALUE_TDIGEST, t, how->expire_ms);
}

static const char *find_excess(const void *object, const struct config *config) {
    const struct tdigest *t = object;
    return t->compression > TDIGEST_CLIENT_COMPRESSION_MAX ? "compression"
                                                           : cmd_sketch_find_excess(object, config);
}

const struct rdb_type_ops rdb_tdigest_ops = {
    .save_step = save_step, .load = load, .find_excess = find_excess};
