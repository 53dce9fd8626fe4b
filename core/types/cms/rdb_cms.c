/* rdb_cms.c: the fields of a count-min sketch. Source: the output of DUMP with RedisBloom 8.8.0, and for version 1
 * the source of RedisBloom after it gained CELL_SIZE.
 *
 *   unsigned  width, depth, total
 *   unsigned  bytes of a counter; only in version 1
 *   string    the counters, row by row, little-endian */
#include "core/handlers/cmd_sketch.h"
#include "core/rdb/rdb_module.h"
#include "core/rdb/rdb_types.h"
#include "core/types/cms/cms.h"

#include <stdckdint.h>

static bool needs_newest(const void *object) {
    const struct cms *s = object;
    return s->cell_bytes != CMS_CELL_BYTES_DEFAULT;
}

static bool save_step(struct rdb_saver *saver, struct rdb_writer *w, size_t bytes_max) {
    const struct cms *s = entry_object(saver->entry);
    struct rdb_array_cursor *at = RDB_SAVER_CURSOR(saver, struct rdb_array_cursor);
    if (!at->is_begun) {
        rdb_module_put_uint(w, cms_width(s));
        rdb_module_put_uint(w, s->sketch.depth);
        rdb_module_put_uint(w, s->total);
        if (needs_newest(s))
            rdb_module_put_uint(w, s->cell_bytes);
    }
    return rdb_module_put_array(saver, w, sketch_view(sketch_array(&s->sketch, 0)), at, bytes_max);
}

static struct entry *load(struct rdb_reader *r, [[maybe_unused]] enum rdb_type type,
                          const struct rdb_load *how, [[maybe_unused]] enum rdb_loaded *result_out) {
    uint64_t width = rdb_module_get_uint(r, UINT64_MAX);
    uint64_t depth = rdb_module_get_uint(r, UINT32_MAX);
    uint64_t total = rdb_module_get_uint(r, UINT64_MAX), len;
    uint64_t cell_bytes =
        how->module_version != 0 ? rdb_module_get_uint(r, UINT8_MAX) : CMS_CELL_BYTES_DEFAULT;
    if (ckd_mul(&len, width, depth * cell_bytes) || len == 0 || !cms_is_cell_size(cell_bytes))
        rdb_reader_fail(r);
    struct sketch_array counters = rdb_module_get_array(r, len);
    if (counters.data == NULL)
        return NULL;
    struct cms *s = cms_new(counters, (uint32_t)depth, (unsigned)cell_bytes, total);
    if (!cms_has_valid_counters(s))
        rdb_reader_fail(r);
    return sketch_entry_new(how->key, VALUE_CMS, s, how->expire_ms);
}

const struct rdb_type_ops rdb_cms_ops = {
    .module_versions = {.newest = 1, .needs_newest = needs_newest},
    .save_step = save_step,
    .load = load,
    .find_excess = cmd_sketch_find_excess,
};
