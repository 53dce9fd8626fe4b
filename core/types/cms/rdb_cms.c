/* rdb_cms.c: the fields of a count-min sketch. Source: the output of DUMP with RedisBloom 8.8.0.
 *
 *   unsigned  width, depth, total
 *   string    the counters, row by row, little-endian */
#include "core/handlers/cmd_sketch.h"
#include "core/rdb/rdb_module.h"
#include "core/rdb/rdb_types.h"
#include "core/types/cms/cms.h"

static bool save_step(struct rdb_saver *saver, struct rdb_writer *w, size_t bytes_max) {
    const struct cms *s = entry_object(saver->entry);
    struct rdb_array_cursor *at = RDB_SAVER_CURSOR(saver, struct rdb_array_cursor);
    if (!at->is_begun) {
        rdb_module_put_uint(w, cms_width(s));
        rdb_module_put_uint(w, s->sketch.depth);
        rdb_module_put_uint(w, s->total);
    }
    return rdb_module_put_array(saver, w, sketch_view(sketch_array(&s->sketch, 0)), at, bytes_max);
}

static struct entry *load(struct rdb_reader *r, ATTR_UNUSED enum rdb_type type, const struct rdb_load *how,
                          ATTR_UNUSED enum rdb_loaded *result_out) {
    uint64_t width = rdb_module_get_uint(r, UINT64_MAX);
    uint64_t depth = rdb_module_get_uint(r, UINT32_MAX);
    uint64_t total = rdb_module_get_uint(r, UINT64_MAX), len;
    if (__builtin_mul_overflow(width, depth * sizeof(uint32_t), &len) || len == 0)
        rdb_reader_fail(r);
    struct sketch_array counters = rdb_module_get_array(r, len);
    if (counters.data == NULL)
        return NULL;
    return sketch_entry_new(how->key, VALUE_CMS, cms_new(counters, (uint32_t)depth, total), how->expire_ms);
}

const struct rdb_type_ops rdb_cms_ops = {
    .save_step = save_step, .load = load, .find_excess = cmd_sketch_find_excess};
