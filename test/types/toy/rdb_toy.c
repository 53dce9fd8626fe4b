/* rdb_toy.c: the fields of the toy type.
 *
 *   unsigned  the number of counters
 *   double    the total; from version 2 on
 *   string    the unit, always "count"; only in versions 1 and 2
 *   string    the counters
 *
 * Like JSON, it reads a newer version than it writes. */
#include "core/rdb/rdb_module.h"
#include "core/rdb/rdb_types.h"
#include "test/types/toy/toy.h"

#include <math.h>

#define UNIT BYTES_LIT("count")

static bool toy_save_step(struct rdb_saver *saver, struct rdb_writer *w, size_t bytes_max) {
    const struct toy *toy = entry_object(saver->entry);
    if (!saver->is_begun) {
        rdb_module_put_uint(w, toy->counters->len);
        rdb_module_put_double(w, toy->total);
        rdb_module_put_string(w, UNIT);
        saver->is_begun = true;
    }
    return rdb_module_put_array(saver, w, flat_view(toy->counters),
                                RDB_SAVER_CURSOR(saver, struct rdb_array_cursor), bytes_max);
}

static void read_unit(struct rdb_reader *r) {
    struct rdb_string unit;
    rdb_module_get_string(r, &unit);
    if (!bytes_equal(unit.bytes, UNIT))
        rdb_reader_fail(r);
    rdb_string_deinit(&unit);
}

static struct entry *toy_load(struct rdb_reader *r, [[maybe_unused]] enum rdb_type type,
                              const struct rdb_load *how, [[maybe_unused]] enum rdb_loaded *result_out) {
    uint64_t count = rdb_module_get_uint(r, TOY_COUNTERS_MAX);
    double total = how->module_version >= 2 ? rdb_module_get_double(r) : 0;
    if (count == 0 || !isfinite(total) || total < 0)
        rdb_reader_fail(r);
    if (how->module_version <= 2)
        read_unit(r);
    struct flat *counters = rdb_module_get_flat(r, count);
    return counters != NULL ? entry_set_expire(toy_new(how->key, counters, total), how->expire_ms) : NULL;
}

const struct rdb_type_ops rdb_toy_ops = {
    .module_versions = {.oldest = 1, .newest = 3, .written = 2},
    .save_step = toy_save_step,
    .load = toy_load,
};
