/* rdb_topk.c: the fields of a top-k value. Source: the output of DUMP with RedisBloom 8.8.0.
 *
 *   unsigned  k, width, depth
 *   double    decay
 *   string    the cells, row by row
 *   string    k times struct stored_leader
 *   string    k times: a name and a NUL; only the NUL for a free heap slot
 *
 * Numbers in strings are little-endian. */
#include "core/handlers/cmd_sketch.h"
#include "core/rdb/rdb_module.h"
#include "core/rdb/rdb_types.h"
#include "core/types/topk/topk.h"

#include <stdckdint.h>

struct stored_leader {
    uint32_t fingerprint, len;
    uint64_t ignored; /* written as 0 and never read */
    uint32_t count;
    uint32_t draws; /* padding to Redis; the first leader has topk.draws here */
};

struct cursor {
    struct rdb_array_cursor cells;
    uint64_t next;  /* 0 to k - 1: the next stored_leader; k to 2k - 1: the next name */
    bool has_cells; /* all cells have been written */
};

static void save_leader(struct rdb_writer *w, const struct topk *t, const struct topk_leader *leader,
                        bool is_first) {
    struct stored_leader stored = {.fingerprint = leader->fingerprint,
                                   .len = leader->name != NULL ? (uint32_t)leader->name->len : 0,
                                   .count = leader->count,
                                   .draws = is_first ? t->draws : 0};
    if (is_first)
        rdb_module_begin_string(w, t->k * sizeof stored);
    rdb_writer_raw(w, &stored, sizeof stored);
}

static size_t save_name(struct rdb_writer *w, const struct flat *name) {
    struct bytes text = name != NULL ? flat_view(name) : BYTES_LIT("");
    rdb_module_begin_string(w, text.len + 1);
    rdb_writer_raw(w, text.ptr, text.len);
    rdb_writer_byte(w, 0);
    return text.len;
}

static bool save_step(struct rdb_saver *saver, struct rdb_writer *w, size_t bytes_max) {
    const struct topk *t = entry_object(saver->entry);
    struct cursor *at = RDB_SAVER_CURSOR(saver, struct cursor);
    if (!saver->is_begun) {
        rdb_module_put_uint(w, t->k);
        rdb_module_put_uint(w, t->width);
        rdb_module_put_uint(w, t->sketch.depth);
        rdb_module_put_double(w, t->decay);
        saver->is_begun = true;
    }
    if (!at->has_cells) {
        at->has_cells = rdb_module_put_array(saver, w, sketch_view(sketch_array(&t->sketch, TOPK_CELLS)),
                                             &at->cells, bytes_max);
        return false;
    }
    size_t bytes = 0;
    do {
        const struct topk_leader *leader =
            sketch_read(saver->cow, sketch_array(&t->sketch, TOPK_LEADERS), at->next % t->k * sizeof *leader);
        if (at->next < t->k)
            save_leader(w, t, leader, at->next == 0);
        else
            bytes += save_name(w, leader->name);
        bytes += sizeof(struct stored_leader);
    } while (++at->next < 2 * (uint64_t)t->k && bytes < bytes_max);
    return at->next == 2 * (uint64_t)t->k;
}

/* Reads the name of leader `index` and combines it with its record in `heap`. A free slot and the empty item both have
 * an empty name, so the count and the fingerprint decide which it is. */
static void load_leader(struct rdb_reader *r, struct topk *t, uint32_t index, struct bytes heap) {
    struct stored_leader stored;
    struct rdb_string name;
    memcpy(&stored, heap.ptr + index * sizeof stored, sizeof stored);
    rdb_module_get_string(r, &name);
    if (index == 0)
        t->draws = stored.draws;
    if (name.bytes.len == 0 || name.bytes.ptr[name.bytes.len - 1] != '\0')
        rdb_reader_fail(r);
    else if (name.bytes.len > 1 || stored.count != 0 || stored.fingerprint == topk_fingerprint(BYTES_NONE))
        topk_put_leader(t, index, bytes_of(name.bytes.ptr, name.bytes.len - 1),
                        (struct topk_cell){stored.fingerprint, stored.count});
    rdb_string_deinit(&name);
}

static struct entry *load(struct rdb_reader *r, [[maybe_unused]] enum rdb_type type,
                          const struct rdb_load *how, [[maybe_unused]] enum rdb_loaded *result_out) {
    uint64_t k = rdb_module_get_uint(r, UINT32_MAX);
    uint64_t width = rdb_module_get_uint(r, UINT32_MAX);
    uint64_t depth = rdb_module_get_uint(r, UINT32_MAX), len;
    double decay = rdb_module_get_double(r);
    if (ckd_mul(&len, width * depth, sizeof(struct topk_cell)) || len == 0 || k == 0 ||
        !(decay > 0 && decay <= 1))
        rdb_reader_fail(r);
    struct sketch_array cells = rdb_module_get_array(r, len);
    struct sketch_array heap = rdb_module_get_array(r, k * sizeof(struct stored_leader));
    struct sketch_array leaders = {0};
    if (heap.data != NULL)
        leaders = sketch_try_new_array(k * sizeof(struct topk_leader));
    struct topk *t = NULL;
    if (leaders.data != NULL) {
        t = topk_new(cells, leaders, (uint32_t)width, decay);
        for (uint32_t i = 0; i < k && !rdb_reader_has_failed(r); i++)
            load_leader(r, t, i, sketch_view(heap));
    } else {
        r->is_out_of_memory |= heap.data != NULL;
        rdb_reader_fail(r);
        mem_free(cells.data);
    }
    mem_free(heap.data);
    return sketch_entry_new(how->key, VALUE_TOPK, t, how->expire_ms);
}

static const char *find_excess(const void *object, const struct config *config) {
    const struct topk *t = object;
    return t->k > TOPK_CLIENT_K_MAX ? "k" : cmd_sketch_find_excess(object, config);
}

const struct rdb_type_ops rdb_topk_ops = {.save_step = save_step, .load = load, .find_excess = find_excess};
