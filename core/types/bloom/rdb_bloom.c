/* rdb_bloom.c: the fields of a Bloom filter. Source: the output of DUMP with RedisBloom 8.8.0.
 *
 *   unsigned  items, filters, options, expansion
 * and for each filter
 *   unsigned  capacity
 *   double    error rate
 *   unsigned  hashes
 *   double    bits per item
 *   unsigned  bits, power
 *   string    the bits, lowest of each byte first
 *   unsigned  items */
#include "core/handlers/cmd_sketch.h"
#include "core/rdb/rdb_module.h"
#include "core/rdb/rdb_types.h"
#include "core/types/bloom/bloom.h"

/* Where save_step continues: a filter, and a position in its bits. */
struct cursor {
    size_t filter;
    struct rdb_array_cursor bits;
};

static bool save_step(struct rdb_saver *saver, struct rdb_writer *w, size_t bytes_max) {
    const struct bloom *b = entry_object(saver->entry);
    struct cursor *at = RDB_SAVER_CURSOR(saver, struct cursor);
    const struct bloom_filter *f = bloom_filter_get(b, at->filter);
    if (!saver->is_begun) {
        rdb_module_put_uint(w, b->items);
        rdb_module_put_uint(w, b->sketch.count);
        rdb_module_put_uint(w, b->options);
        rdb_module_put_uint(w, b->expansion);
        saver->is_begun = true;
    }
    if (!at->bits.is_begun) {
        rdb_module_put_uint(w, f->capacity);
        rdb_module_put_double(w, f->error);
        rdb_module_put_uint(w, f->hashes);
        rdb_module_put_double(w, f->bits_per_item);
        rdb_module_put_uint(w, bloom_filter_bits(f));
        rdb_module_put_uint(w, f->power);
    }
    if (!rdb_module_put_array(saver, w, sketch_view(f->bits), &at->bits, bytes_max))
        return false;
    rdb_module_put_uint(w, bloom_filter_items(b, at->filter));
    return ++at->filter == b->sketch.count;
}

static void load_filter(struct rdb_reader *r, struct bloom *b) {
    struct bloom_filter f = {.capacity = rdb_module_get_uint(r, UINT64_MAX)};
    f.error = rdb_module_get_double(r);
    f.hashes = (uint32_t)rdb_module_get_uint(r, UINT32_MAX);
    f.bits_per_item = rdb_module_get_double(r);
    uint64_t bits = rdb_module_get_uint(r, UINT64_MAX);
    f.power = (uint8_t)rdb_module_get_uint(r, UINT8_MAX);
    f.bits = rdb_module_get_array(r, bits / 8);
    uint64_t items = rdb_module_get_uint(r, UINT64_MAX);
    if (f.bits.data != NULL && bits % 8 == 0 && bloom_can_push(b, &f, items)) {
        bloom_push(b, f, items);
        return;
    }
    mem_free(f.bits.data);
    rdb_reader_fail(r);
}

static struct entry *load(struct rdb_reader *r, [[maybe_unused]] enum rdb_type type,
                          const struct rdb_load *how, [[maybe_unused]] enum rdb_loaded *result_out) {
    uint64_t items = rdb_module_get_uint(r, UINT64_MAX);
    uint64_t count = rdb_module_get_uint(r, BLOOM_FILTERS_MAX);
    uint32_t options = (uint32_t)rdb_module_get_uint(r, UINT32_MAX);
    struct bloom *b = bloom_new(options, (uint32_t)rdb_module_get_uint(r, UINT32_MAX));
    while (b->sketch.count < count && !rdb_reader_has_failed(r))
        load_filter(r, b);
    if (count == 0 || b->items != items || !bloom_options_are_valid(options))
        rdb_reader_fail(r);
    return sketch_entry_new(how->key, VALUE_BLOOM, b, how->expire_ms);
}

const struct rdb_type_ops rdb_bloom_ops = {
    .module_versions = {.oldest = 4, .newest = 4, .written = 4},
    .save_step = save_step,
    .load = load,
    .find_excess = cmd_sketch_find_excess,
};
