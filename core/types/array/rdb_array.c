/* rdb_array.c: the RDB form of arrays. Source: the output of DUMP in Redis 8.8.0.
 *
 *   length   number of elements
 *   length   1 if there is a most recent element, else 0
 *   length   its index, if there is one
 *   for each element, in ascending order:
 *     length   index
 *     length   enum rdb_element
 *              the value
 *
 * Basalt writes decimals as strings, which Redis reads back as the same text. */
#include "core/rdb/rdb_skip.h"
#include "core/rdb/rdb_types.h"
#include "core/types/array/array.h"

#include <math.h>

enum { SHORT_BYTES_MAX = 7, ELEMENT_BYTES_MIN = 3 };

/* How an element of RDB_ARRAY is written. */
enum rdb_element {
    RDB_ELEMENT_STRING,
    RDB_ELEMENT_INT,    /* 8 bytes, little endian; Redis uses it for 62 bits */
    RDB_ELEMENT_DOUBLE, /* stands for its shortest text, with ".0" after a whole number */
    RDB_ELEMENT_SHORT,  /* a string of up to 7 bytes */
};

#define ELEMENT_INT_END (INT64_C(1) << 61)

/* ---- saving ---- */

static enum rdb_type array_type_of(const struct entry *e, enum rdb_target target) {
    (void)e, (void)target;
    return RDB_ARRAY;
}

static void write_cell(struct rdb_writer *w, uint64_t cell) {
    char scratch[ARRAY_CELL_TEXT_MAX];
    int64_t value;
    if (array_cell_is_int(cell, &value) && value >= -ELEMENT_INT_END && value < ELEMENT_INT_END) {
        rdb_writer_length(w, RDB_ELEMENT_INT);
        rdb_writer_u64(w, (uint64_t)value);
        return;
    }
    struct bytes text = array_cell_text(cell, scratch);
    rdb_writer_length(w, text.len <= SHORT_BYTES_MAX ? RDB_ELEMENT_SHORT : RDB_ELEMENT_STRING);
    rdb_writer_string(w, text);
}

static bool array_save_step(struct rdb_saver *saver, struct rdb_writer *w, size_t bytes_max) {
    const struct array *a = array_of(saver->entry);
    uint64_t *next_index = RDB_SAVER_CURSOR(saver, uint64_t);
    size_t before = w->out->len;
    if (!saver->is_begun) {
        rdb_writer_length(w, a->elements.count);
        rdb_writer_length(w, a->next != 0);
        if (a->next != 0)
            rdb_writer_length(w, a->next - 1);
        saver->is_begun = true;
    }
    struct sparse_array_iter it;
    sparse_array_iter_init(&it, &a->elements, saver->cow, *next_index, UINT64_MAX);
    while (sparse_array_iter_next(&it)) {
        if (w->out->len - before >= bytes_max) {
            *next_index = it.index;
            return false;
        }
        rdb_writer_length(w, it.index);
        write_cell(w, it.cell);
    }
    return true;
}

/* ---- loading ---- */

static uint64_t read_double(struct rdb_reader *r) {
    char text[NUM_DOUBLE_SHORT_MAX + 2];
    double value = rdb_reader_double(r);
    if (!isfinite(value))
        rdb_reader_fail(r);
    size_t len = num_from_double(text, value);
    if (memchr(text, '.', len) == NULL && memchr(text, 'e', len) == NULL) {
        text[len++] = '.';
        text[len++] = '0';
    }
    return array_cell_new(bytes_of(text, len));
}

static uint64_t read_string(struct rdb_reader *r, size_t bytes_max) {
    struct rdb_string text;
    rdb_reader_string(r, &text);
    if (text.bytes.len > bytes_max)
        rdb_reader_fail(r);
    uint64_t cell = array_cell_try_new(text.bytes);
    rdb_string_deinit(&text);
    return cell;
}

/* Reads one element and gives its cell. ARRAY_CELL_EMPTY means that the reader has failed or, if it has not, that there
 * is no memory. */
static uint64_t read_cell(struct rdb_reader *r) {
    char text[NUM_INT_TEXT_MAX];
    switch (rdb_reader_length(r)) {
    case RDB_ELEMENT_STRING: return read_string(r, SIZE_MAX);
    case RDB_ELEMENT_SHORT: return read_string(r, SHORT_BYTES_MAX);
    case RDB_ELEMENT_DOUBLE: return read_double(r);
    case RDB_ELEMENT_INT:
        return array_cell_new(bytes_of(text, num_from_int(text, (int64_t)rdb_reader_u64(r))));
    default: rdb_reader_fail(r); return ARRAY_CELL_EMPTY;
    }
}

/* Reads an index of at least `least`. */
static uint64_t read_index(struct rdb_reader *r, uint64_t least) {
    uint64_t index = rdb_reader_length(r);
    if (index >= least && index <= SPARSE_ARRAY_INDEX_MAX)
        return index;
    rdb_reader_fail(r);
    return 0;
}

static struct entry *array_load(struct rdb_reader *r, enum rdb_type type, const struct rdb_load *how,
                                enum rdb_loaded *result_out) {
    struct entry *e = entry_set_expire(array_new(how->key), how->expire_ms);
    struct array *a = array_of(e);
    (void)type;
    uint64_t count = rdb_reader_count(r, ELEMENT_BYTES_MIN);
    uint64_t has_recent = rdb_reader_length(r);
    if (has_recent > 1)
        rdb_reader_fail(r);
    a->next = has_recent ? read_index(r, 0) + 1 : 0;
    uint64_t least = 0;
    for (uint64_t i = 0; i < count && !rdb_reader_has_failed(r); i++) {
        uint64_t index = read_index(r, least);
        uint64_t cell = read_cell(r);
        if (cell == ARRAY_CELL_EMPTY) {
            *result_out = rdb_reader_has_failed(r) ? RDB_LOAD_CORRUPT : RDB_LOAD_NO_MEMORY;
            break;
        }
        sparse_array_put_cell(&a->elements, index, cell);
        least = index + 1;
    }
    if (count == 0)
        *result_out = RDB_LOAD_EMPTY;
    return e;
}

static void array_skip(struct rdb_window *w) {
    uint64_t count = rdb_reader_length(&w->reader);
    if (rdb_reader_length(&w->reader) != 0)
        rdb_skip(w, "l");
    for (uint64_t i = 0; i < count && !rdb_reader_has_failed(&w->reader); i++) {
        rdb_skip(w, "l");
        switch (rdb_reader_length(&w->reader)) {
        case RDB_ELEMENT_STRING:
        case RDB_ELEMENT_SHORT: rdb_skip(w, "s"); break;
        case RDB_ELEMENT_INT:
        case RDB_ELEMENT_DOUBLE: rdb_skip(w, "8"); break;
        default: rdb_reader_fail(&w->reader); return;
        }
    }
}

static const struct rdb_form forms[] = {
    {RDB_ARRAY, 14, NULL, "Array"},
    {0},
};

const struct rdb_type_ops rdb_array_ops = {
    .forms = forms,
    .type_of = array_type_of,
    .save_step = array_save_step,
    .load = array_load,
    .skip = array_skip,
};
