/* array_leaf.c: changes a leaf in place if the new row fits, and otherwise builds a new one from its elements.
 *
 * Building picks the smaller of the two forms and the narrowest columns. It costs a few nanoseconds per element, and
 * the spare rows make it rare.
 *
 * A full leaf splits at the highest bit in which its indexes differ. Consecutive indexes therefore end up in full,
 * aligned, dense leaves in whatever order they are written.
 *
 *   I1  A leaf has 1 to ARRAY_LEAF_COUNT_MAX elements, and its last row is not empty.
 *   I2  `base` has zeros in the bytes of the offset column, or in the low byte if the leaf is dense.
 *   I3  The spare rows of a dense leaf are empty. */
#include "core/types/array/array_leaf.h"

#include "core/base/min_max.h"

/* A leaf is rebuilt when it has more than count x SHRINK_FACTOR + SHRINK_SLACK rows allocated. A newly built leaf never
 * has that many. */
enum { SHRINK_FACTOR = 8, SHRINK_SLACK = 16 };

struct element {
    uint64_t index;
    uint64_t cell;
};

/* Writes `value` into the `bytes` bytes before `end`, and leaves the bytes before them unchanged. */
static void store(unsigned char *end, unsigned bytes, uint64_t value) {
    uint64_t word;
    memcpy(&word, end - sizeof word, sizeof word);
    word = htole64((le64toh(word) & UINT64_MAX >> 1 >> (8 * bytes - 1)) | value << (64 - 8 * bytes));
    memcpy(end - sizeof word, &word, sizeof word);
}

static void store_cell(struct array_leaf *leaf, int row, uint64_t cell) {
    store(leaf->data + array_leaf_row_at(leaf, row + 1), leaf->cell_bytes, cell);
}

static uint64_t offset_mask(unsigned offset_bytes) {
    return offset_bytes == 0 ? ARRAY_LEAF_COUNT_MAX - 1 : UINT64_MAX >> (64 - 8 * offset_bytes);
}

/* ---- searching ---- */

/* Guesses the row of an index between `base` and `last`. The guess is exact if the leaf is dense. Otherwise it assumes
 * that the indexes are spread evenly. */
static int estimate_row(const struct array_leaf *leaf, uint64_t index) {
    if (leaf->offset_bytes == 0)
        return (int)(index - leaf->base);
    uint64_t first = array_leaf_index(leaf, 0);
    if (index <= first)
        return 0;
    return (int)((double)(index - first) / (double)(leaf->last - first) * (leaf->rows - 1));
}

/* The first row whose index is at least `index`, or `rows`. */
static int lower_bound(const struct array_leaf *leaf, uint64_t index) {
    if (index > leaf->last)
        return leaf->rows;
    if (index < leaf->base)
        return 0;
    int row = estimate_row(leaf, index);
    if (leaf->offset_bytes == 0)
        return row;
    while (array_leaf_index(leaf, row) < index)
        row++;
    while (row > 0 && array_leaf_index(leaf, row - 1) >= index)
        row--;
    return row;
}

uint64_t array_leaf_find(const struct array_leaf *leaf, uint64_t index) {
    int row = lower_bound(leaf, index);
    return row < leaf->rows && array_leaf_index(leaf, row) == index ? array_leaf_cell(leaf, row)
                                                                    : ARRAY_CELL_EMPTY;
}

int array_leaf_seek(const struct array_leaf *leaf, uint64_t index, bool is_backward) {
    int row = lower_bound(leaf, index);
    if (is_backward && (row == leaf->rows || array_leaf_index(leaf, row) != index))
        row--;
    for (; row >= 0 && row < leaf->rows; row += is_backward ? -1 : 1)
        if (array_leaf_cell(leaf, row) != ARRAY_CELL_EMPTY)
            return row;
    return ARRAY_LEAF_NO_ROW;
}

void array_leaf_prefetch(const struct array_leaf *leaf, uint64_t index) {
    if (index >= leaf->base && index <= leaf->last)
        prefetch_line(leaf->data + array_leaf_row_at(leaf, estimate_row(leaf, index)));
}

/* ---- building ---- */

static unsigned min_rows(size_t rows) {
    return (unsigned)MIN_OF(rows, ARRAY_LEAF_COUNT_MAX);
}

/* Chooses the form, the column widths and the capacity of a leaf for these sorted elements. */
static void choose_layout(const struct element *elements, unsigned count, struct array_leaf *header_out) {
    uint64_t last = elements[count - 1].index;
    unsigned cell_bytes = 1;
    for (unsigned i = 0; i < count; i++) {
        unsigned width = array_cell_width(elements[i].cell);
        cell_bytes = MAX_OF(width, cell_bytes);
    }
    unsigned offset_bytes = 8 - (unsigned)__builtin_clzll((elements[0].index ^ last) | 1) / 8;
    unsigned rows = count;
    unsigned row_cap = min_rows(count + count / 4 + 1);
    unsigned dense_rows = (unsigned)(last % ARRAY_LEAF_COUNT_MAX) + 1;
    if (offset_bytes == 1 && dense_rows * cell_bytes <= row_cap * (cell_bytes + 1)) {
        offset_bytes = 0;
        rows = dense_rows;
        row_cap = 2U << (31 - __builtin_clz((rows - 1) | 1));
    }
    size_t row_bytes = offset_bytes + cell_bytes;
    size_t data_bytes =
        mem_tight_size(sizeof(struct array_leaf) + row_cap * row_bytes) - sizeof(struct array_leaf);
    *header_out = (struct array_leaf){.base = last & ~offset_mask(offset_bytes), /* I2 */
                                      .last = last,
                                      .count = (uint16_t)count,
                                      .rows = (uint16_t)rows,
                                      .row_cap = (uint16_t)min_rows(data_bytes / row_bytes),
                                      .offset_bytes = (uint8_t)offset_bytes,
                                      .cell_bytes = (uint8_t)cell_bytes};
}

/* Gives a new leaf with these sorted elements, and takes their cells. */
static struct array_leaf *build(struct array_cell_pool *pool, const struct element *elements,
                                unsigned count) {
    /* Each store spills zeros into the following rows, which avoids reading back what was just written. */
    unsigned char rows[ARRAY_LEAF_COUNT_MAX * sizeof(struct element) + sizeof(uint64_t)];
    struct array_leaf header;
    choose_layout(elements, count, &header);
    size_t data_bytes = array_leaf_row_at(&header, header.row_cap);
    memset(rows, 0, data_bytes); /* I3 */
    for (unsigned i = 0; i < count; i++) {
        uint64_t offset = elements[i].index - header.base;
        unsigned char *at =
            rows + array_leaf_row_at(&header, header.offset_bytes == 0 ? (int)offset : (int)i);
        uint64_t words[2] = {htole64(offset), htole64(elements[i].cell)};
        memcpy(at, &words[0], sizeof words[0]);
        memcpy(at + header.offset_bytes, &words[1], sizeof words[1]);
    }
    struct array_leaf *leaf = array_cell_pool_alloc(pool, sizeof header + data_bytes);
    *leaf = header;
    memcpy(leaf->data, rows, data_bytes);
    return leaf;
}

/* Copies out the elements of the rows from `row` to before `end`, and returns their number. */
static unsigned unpack(const struct array_leaf *leaf, int row, int end, struct element *elements_out) {
    unsigned count = 0;
    for (; row < end; row++) {
        uint64_t cell = array_leaf_cell(leaf, row);
        if (cell != ARRAY_CELL_EMPTY)
            elements_out[count++] = (struct element){array_leaf_index(leaf, row), cell};
    }
    return count;
}

/* ---- changing ---- */

/* The slow path of array_leaf_put: replaces the leaf by one, or after a split by two, that include `added`. */
static ATTR_NOINLINE struct array_leaf_change rebuild_with(struct array_cell_pool *pool,
                                                           struct array_leaf *leaf, struct element added) {
    struct element elements[ARRAY_LEAF_COUNT_MAX + 1];
    int row = lower_bound(leaf, added.index);
    unsigned count = unpack(leaf, 0, row, elements);
    elements[count++] = added;
    if (row < leaf->rows && array_leaf_index(leaf, row) == added.index)
        array_cell_free(pool, array_leaf_cell(leaf, row++));
    count += unpack(leaf, row, leaf->rows, elements + count);
    struct array_leaf_change change = {.count = count - leaf->count};
    array_cell_pool_free(pool, leaf);
    unsigned lower_count = count;
    if (count > ARRAY_LEAF_COUNT_MAX) {
        uint64_t last = elements[count - 1].index;
        int bit = 63 - __builtin_clzll(elements[0].index ^ last);
        change.boundary = last >> bit << bit;
        while (elements[lower_count - 1].index >= change.boundary)
            lower_count--;
        change.upper = build(pool, elements + lower_count, count - lower_count);
    }
    change.leaf = build(pool, elements, lower_count);
    return change;
}

static void insert_row(struct array_leaf *leaf, int row, uint64_t index) {
    unsigned char *at = leaf->data + array_leaf_row_at(leaf, row);
    memmove(at + array_leaf_row_at(leaf, 1), at, array_leaf_row_at(leaf, leaf->rows - row));
    store(at + leaf->offset_bytes, leaf->offset_bytes, index - leaf->base);
    leaf->rows++;
}

struct array_leaf_change array_leaf_put(struct array_cell_pool *pool, struct array_leaf *leaf, uint64_t index,
                                        uint64_t cell) {
    struct element added = {index, cell};
    if (UNLIKELY(leaf == NULL))
        return (struct array_leaf_change){.leaf = build(pool, &added, 1), .count = 1};
    bool is_dense = leaf->offset_bytes == 0;
    if ((index & ~offset_mask(leaf->offset_bytes)) != leaf->base || array_cell_width(cell) > leaf->cell_bytes)
        return rebuild_with(pool, leaf, added);
    int row = is_dense ? (int)(index - leaf->base) : lower_bound(leaf, index);
    bool has_row = is_dense ? row < leaf->row_cap : row < leaf->rows && array_leaf_index(leaf, row) == index;
    if (!has_row && (is_dense || leaf->rows == leaf->row_cap))
        return rebuild_with(pool, leaf, added);
    cow_preserve(&pool->cow, leaf);
    uint64_t old = has_row ? array_leaf_cell(leaf, row) : ARRAY_CELL_EMPTY;
    if (!has_row)
        insert_row(leaf, row, index);
    store_cell(leaf, row, cell);
    if (old != ARRAY_CELL_EMPTY) {
        array_cell_free(pool, old);
        return (struct array_leaf_change){.leaf = leaf};
    }
    leaf->count++;
    if (index > leaf->last) {
        leaf->last = index;
        leaf->rows = (uint16_t)(row + 1);
    }
    return (struct array_leaf_change){.leaf = leaf, .count = 1};
}

static void remove_rows(struct array_leaf *leaf, int row, int end) {
    unsigned char *at = leaf->data + array_leaf_row_at(leaf, row);
    size_t bytes = array_leaf_row_at(leaf, end - row);
    if (leaf->offset_bytes == 0) {
        memset(at, 0, bytes);
    } else {
        memmove(at, at + bytes, array_leaf_row_at(leaf, leaf->rows - end));
        leaf->rows = (uint16_t)(leaf->rows - (end - row));
    }
    while (array_leaf_cell(leaf, leaf->rows - 1) == ARRAY_CELL_EMPTY) /* I1 */
        leaf->rows--;
    leaf->last = array_leaf_index(leaf, leaf->rows - 1);
}

static ATTR_NOINLINE struct array_leaf *shrink(struct array_cell_pool *pool, struct array_leaf *leaf) {
    struct element elements[ARRAY_LEAF_COUNT_MAX];
    unsigned count = unpack(leaf, 0, leaf->rows, elements);
    must(count > 0);
    array_cell_pool_free(pool, leaf);
    return build(pool, elements, count);
}

struct array_leaf_change array_leaf_remove(struct array_cell_pool *pool, struct array_leaf *leaf,
                                           uint64_t low, uint64_t high) {
    struct array_leaf_change change = {.leaf = leaf};
    int first = lower_bound(leaf, low);
    int end = first;
    for (; end < leaf->rows && array_leaf_index(leaf, end) <= high; end++) {
        uint64_t cell = array_leaf_cell(leaf, end);
        change.count += cell != ARRAY_CELL_EMPTY;
        array_cell_free(pool, cell);
    }
    if (change.count == leaf->count) {
        array_cell_pool_free(pool, leaf);
        change.leaf = NULL;
    } else if (change.count != 0) {
        cow_preserve(&pool->cow, leaf);
        leaf->count = (uint16_t)(leaf->count - change.count);
        remove_rows(leaf, first, end);
        if (leaf->count * SHRINK_FACTOR + SHRINK_SLACK < leaf->row_cap)
            change.leaf = shrink(pool, leaf);
    }
    return change;
}

/* ---- whole leaves ---- */

struct array_leaf *array_leaf_dup(struct array_cell_pool *pool, const struct array_leaf *leaf) {
    char scratch[ARRAY_CELL_TEXT_MAX];
    size_t bytes = sizeof *leaf + array_leaf_row_at(leaf, leaf->row_cap);
    struct array_leaf *copy = memcpy(array_cell_pool_alloc(pool, bytes), leaf, bytes);
    for (int row = 0; row < leaf->rows; row++) {
        uint64_t cell = array_leaf_cell(leaf, row);
        if (array_cell_has_block(cell))
            store_cell(copy, row, array_cell_adopt(pool, array_cell_new(array_cell_text(cell, scratch))));
    }
    return copy;
}

struct array_leaf *array_leaf_defrag(struct array_leaf *leaf, struct mem_defrag *defrag) {
    for (int row = 0; row < leaf->rows; row++) {
        uint64_t cell = array_leaf_cell(leaf, row);
        if (array_cell_has_block(cell))
            store_cell(leaf, row, (uintptr_t)mem_defrag(defrag, array_cell_block(cell)));
    }
    return mem_defrag(defrag, leaf);
}

void array_leaf_check(const struct array_leaf *leaf, struct array_cell_pool *seen) {
    unsigned count = 0;
    must(leaf->rows > 0 && leaf->rows <= leaf->row_cap && leaf->row_cap <= ARRAY_LEAF_COUNT_MAX);
    must(sizeof *leaf + array_leaf_row_at(leaf, leaf->row_cap) <= mem_usable(leaf));
    must(array_leaf_cell(leaf, leaf->rows - 1) != ARRAY_CELL_EMPTY); /* I1 */
    must(array_leaf_index(leaf, leaf->rows - 1) == leaf->last);
    must((leaf->base & offset_mask(leaf->offset_bytes)) == 0); /* I2 */
    for (int row = 0; row < (leaf->offset_bytes == 0 ? leaf->row_cap : leaf->rows); row++) {
        uint64_t cell = array_leaf_cell(leaf, row);
        must(row == 0 || array_leaf_index(leaf, row - 1) < array_leaf_index(leaf, row));
        must(cell == ARRAY_CELL_EMPTY ? leaf->offset_bytes == 0 : row < leaf->rows); /* I3 */
        count += cell != ARRAY_CELL_EMPTY;
        seen->blocks += array_cell_has_block(cell);
        seen->bytes += array_cell_has_block(cell) ? mem_usable(array_cell_block(cell)) : 0;
    }
    must(count == leaf->count);
    seen->blocks++;
    seen->bytes += mem_usable(leaf);
}
