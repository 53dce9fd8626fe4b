/* rdb_cuckoo.c: the fields of a cuckoo filter. Source: the output of DUMP with RedisBloom 8.8.0.
 *
 *   unsigned  tables, buckets of the first, items, deletes, bucket size, iterations, expansion
 * and for each table
 *   unsigned  buckets
 *   string    the slots */
#include "core/handlers/cmd_sketch.h"
#include "core/rdb/rdb_module.h"
#include "core/rdb/rdb_types.h"
#include "core/types/cuckoo/config.h"
#include "core/types/cuckoo/cuckoo.h"

/* Where save_step continues: a table, and a position in its slots. */
struct cursor {
    size_t table;
    struct rdb_array_cursor slots;
};

static bool save_step(struct rdb_saver *saver, struct rdb_writer *w, size_t bytes_max) {
    const struct cuckoo *c = entry_object(saver->entry);
    struct cursor *at = RDB_SAVER_CURSOR(saver, struct cursor);
    const uint64_t header[] = {c->sketch.count,      cuckoo_buckets(c, 0), c->items,          c->deletes,
                               c->shape.bucket_size, c->shape.iterations,  c->shape.expansion};
    for (size_t i = 0; !saver->is_begun && i < COUNT_OF(header); i++)
        rdb_module_put_uint(w, header[i]);
    saver->is_begun = true;
    if (!at->slots.is_begun)
        rdb_module_put_uint(w, cuckoo_buckets(c, at->table));
    return rdb_module_put_array(saver, w, sketch_view(sketch_array(&c->sketch, at->table)), &at->slots,
                                bytes_max) &&
           ++at->table == c->sketch.count;
}

static struct entry *load(struct rdb_reader *r, [[maybe_unused]] enum rdb_type type,
                          const struct rdb_load *how, [[maybe_unused]] enum rdb_loaded *result_out) {
    uint64_t count = rdb_module_get_uint(r, CUCKOO_TABLES_MAX);
    uint64_t buckets = rdb_module_get_uint(r, UINT64_MAX);
    uint64_t items = rdb_module_get_uint(r, UINT64_MAX);
    uint64_t deletes = rdb_module_get_uint(r, UINT64_MAX);
    struct cuckoo_shape shape = {.bucket_size = (uint16_t)rdb_module_get_uint(r, UINT16_MAX)};
    shape.iterations = (uint16_t)rdb_module_get_uint(r, UINT16_MAX);
    shape.expansion = (uint16_t)rdb_module_get_uint(r, UINT16_MAX);
    if (count == 0 || !cuckoo_shape_is_valid(shape, buckets))
        rdb_reader_fail(r);
    struct cuckoo *c = cuckoo_new(shape, items, deletes);
    while (c->sketch.count < count && !rdb_reader_has_failed(r)) {
        if (buckets == 0 || rdb_module_get_uint(r, UINT64_MAX) != buckets)
            rdb_reader_fail(r);
        struct sketch_array slots = rdb_module_get_array(r, buckets * shape.bucket_size);
        if (slots.data == NULL)
            break;
        cuckoo_push(c, slots);
        buckets = cuckoo_next_buckets(c);
    }
    return sketch_entry_new(how->key, VALUE_CUCKOO, c, how->expire_ms);
}

static const char *find_excess(const void *object, const struct config *config) {
    const struct cuckoo *c = object;
    return c->sketch.count > cuckoo_client_tables_max(config_cuckoo(config)->cf_max_expansions)
               ? "cf-max-expansions"
               : cmd_sketch_find_excess(object, config);
}

const struct rdb_type_ops rdb_cuckoo_ops = {
    .module_versions = {.oldest = 4, .newest = 4, .written = 4},
    .save_step = save_step,
    .load = load,
    .find_excess = find_excess,
};
