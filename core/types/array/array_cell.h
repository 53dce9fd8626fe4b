/* array_cell.h: one element of a sparse array, as a non-zero 64-bit word whose high bytes are zero where possible.
 *
 *   low bits  the bits above them
 *        xx1  a canonical integer of up to 63 bits, in zigzag encoding
 *        110  a decimal such as -19.90: digits after the point minus one (4 bits), sign (1), all digits (56)
 *        100  1 to 8 ASCII characters of 7 bits each; the last is not NUL
 *        010  length (3 bits), then up to 7 bytes
 *        000  the address of an immutable block: the length in groups of 7 bits, low group first, then the bytes
 *
 * A text has one encoding, the first that fits, and decoding gives that text back. Not thread-safe. */
#pragma once

#include "core/base/bytes.h"
#include "core/ds/cow.h"

enum {
    ARRAY_CELL_EMPTY = 0,
    ARRAY_CELL_TEXT_MAX = 24,     /* bytes of scratch space for array_cell_text */
    ARRAY_CELL_ADDRESS_BYTES = 6, /* user-space addresses have 48 bits */
};

/* Counts the memory of one array: its tree nodes and the blocks of its long texts. */
struct array_cell_pool {
    size_t bytes;
    size_t blocks;
    struct cow *cow;
};

/* array_cell_pool_add counts an existing block in the pool, and array_cell_pool_alloc allocates and counts one.
 * array_cell_pool_free frees one, unless a snapshot still needs it. */
void array_cell_pool_add(struct array_cell_pool *pool, const void *block);
void *array_cell_pool_alloc(struct array_cell_pool *pool, size_t bytes);
void array_cell_pool_free(struct array_cell_pool *pool, void *block);

/* These copy `text` and give a cell that is in no pool yet. If there is no memory for a long text, array_cell_try_new
 * returns ARRAY_CELL_EMPTY, whereas array_cell_new aborts. */
uint64_t array_cell_new(struct bytes text);
uint64_t array_cell_try_new(struct bytes text) ATTR_MUST_USE;

static inline bool array_cell_has_block(uint64_t cell) {
    return (cell & 7) == 0 && cell != ARRAY_CELL_EMPTY;
}

static inline void *array_cell_block(uint64_t cell) {
    return (void *)(uintptr_t)cell;
}

/* Moves a new cell into the pool, and returns it. */
static inline uint64_t array_cell_adopt(struct array_cell_pool *pool, uint64_t cell) {
    if (array_cell_has_block(cell))
        array_cell_pool_add(pool, array_cell_block(cell));
    return cell;
}

/* Frees a cell that is in no pool. */
static inline void array_cell_discard(uint64_t cell) {
    if (array_cell_has_block(cell))
        mem_free(array_cell_block(cell));
}

/* Frees a cell of the pool; ARRAY_CELL_EMPTY is allowed. */
static inline void array_cell_free(struct array_cell_pool *pool, uint64_t cell) {
    if (array_cell_has_block(cell))
        array_cell_pool_free(pool, array_cell_block(cell));
}

/* How many low bytes of the cell must be stored: 1 to 8. It stays the same when the block moves. */
static inline unsigned array_cell_width(uint64_t cell) {
    return (cell & 7) == 0 ? ARRAY_CELL_ADDRESS_BYTES : 8 - (unsigned)__builtin_clzll(cell) / 8;
}

/* The text, which points into `scratch` or the cell's block. */
struct bytes array_cell_text(uint64_t cell, char scratch[ARRAY_CELL_TEXT_MAX]);

/* True if the cell holds an integer in binary form; *value_out is meaningful only then. */
static inline bool array_cell_is_int(uint64_t cell, int64_t *value_out) {
    *value_out = (int64_t)(cell >> 2) ^ -(int64_t)(cell >> 1 & 1);
    return (cell & 1) != 0;
}

/* Parses the cell's text as num_parse_longdouble would. Returns false if it is not a number. */
bool array_cell_number(uint64_t cell, long double *value_out);
