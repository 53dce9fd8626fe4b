/* listpack.h: a sequence of strings and integers in one allocation. It is the compact encoding of lists, sets, hashes
 * and sorted sets, and the node format of large lists and streams.
 *
 * The layout is Redis's listpack format, so serialising is usually a copy:
 *
 *   offset  bytes  field
 *        0      4  total bytes, header and end included, little endian
 *        4      2  number of elements; 65535: unknown, count them
 *        6         elements: encoding and data, then the length of both, readable backwards
 *       end     1  0xff
 *
 * A string that is a canonical 64-bit integer is always stored as an integer (1 to 9 bytes).
 *
 * A listpack is one mem_alloc block; mutating functions may reallocate it and return the new pointer. A position (`at`)
 * points to an element, or is NULL past either end; any mutation invalidates it. Indexes start at 0, and negative ones
 * count from the end. String arguments are copied and must not point into the same listpack. Check listpack_fits before
 * adding. Not thread-safe. */
#pragma once

#include "core/base/bytes.h"
#include "core/base/num.h"
#include "core/base/optimization.h"

#include <endian.h>

enum {
    LISTPACK_BYTES_MAX = 1 << 30, /* maximum size of a listpack */
    LISTPACK_HEADER_BYTES = 6,
    LISTPACK_EMPTY_BYTES = 7,
    LISTPACK_ELEMENT_OVERHEAD_MAX = 10, /* encoding bytes per element, worst case */
    LISTPACK_AMBIGUOUS_MIN = 16378,
};

/* True if a string of this length is *ambiguous*: the two formats of listpacks (core/rdb/rdb_listpack.h) give it
 * backlens of different sizes. */
static inline bool listpack_is_ambiguous_length(size_t len) {
    return UNLIKELY(len >= LISTPACK_AMBIGUOUS_MIN) &&
           (len == LISTPACK_AMBIGUOUS_MIN || len == 2097146 || len == 268435450);
}

/* Creates an empty listpack with `capacity` bytes preallocated (0: the minimum). */
unsigned char *listpack_new(size_t capacity);

/* Returns a copy without spare capacity. */
unsigned char *listpack_dup(const unsigned char *lp);

void listpack_free(unsigned char *lp);

/* Total bytes, header and end included. */
size_t listpack_bytes(const unsigned char *lp);

/* Number of elements; O(1) below 65535, otherwise O(n). */
size_t listpack_count(const unsigned char *lp);

/* True if `elements` more elements, totalling `bytes` string bytes, stay within LISTPACK_BYTES_MAX. */
bool listpack_fits(const unsigned char *lp, size_t bytes, size_t elements);

/* True if an element is an ambiguous string. O(1) for a listpack below LISTPACK_AMBIGUOUS_MIN bytes. */
bool listpack_has_ambiguous(const unsigned char *lp);

/* Releases spare capacity. */
unsigned char *listpack_shrink(unsigned char *lp);

/* ---- reading ---- */

unsigned char *listpack_first(const unsigned char *lp);
unsigned char *listpack_last(const unsigned char *lp);
unsigned char *listpack_next(const unsigned char *lp, const unsigned char *at);
unsigned char *listpack_prev(const unsigned char *lp, const unsigned char *at);

/* The element with this index, from whichever end is nearer; NULL when out of range. */
unsigned char *listpack_at(const unsigned char *lp, int64_t index);

/* The element as a string. An integer is formatted into `scratch`; a string is a view into the listpack. */
struct bytes listpack_get(const unsigned char *at, char scratch[NUM_INT_TEXT_MAX]);

/* True if the element is stored as an integer. */
bool listpack_get_int(const unsigned char *at, int64_t *value_out);

/* True if the element is this string. */
bool listpack_equals(const unsigned char *at, struct bytes value);

/* The first element equal to `value` at or after `from`, or NULL. Skips `skip` elements between comparisons. */
unsigned char *listpack_find(const unsigned char *lp, const unsigned char *from, struct bytes value,
                             size_t skip);

/* Like listpack_find, but moves by `step` elements, which is positive or -1, and `from` may be NULL. Compares at most
 * *left elements, and subtracts the number compared from *left. */
unsigned char *listpack_seek(const unsigned char *lp, const unsigned char *from, struct bytes value, int step,
                             size_t *left);

/* ---- many searches in one pass ----
 *
 * Looking up 100 fields one by one would scan a listpack 100 times. A finder remembers the offsets of the elements that
 * it has passed, so all its searches together scan the listpack once. It lives on the stack, needs no cleanup, and
 * serves one listpack whose searched elements are distinct.
 *
 * Appending whole groups of 1 + `skip` elements keeps a finder valid. After any other change it must not be used.
 * Beyond its capacity it searches linearly. */

enum {
    LISTPACK_FINDER_SLOTS = 1024,
    LISTPACK_FINDER_LOOKUPS_MIN = 8, /* fewer lookups do not repay the hashing */
};

struct listpack_finder { /* private */
    size_t lookups;
    size_t mask; /* slots in use - 1; 0 before the first search */
    size_t room; /* how many more elements the table can take */
    size_t next; /* offset of the first element that is not in the table */
    uint16_t offsets[LISTPACK_FINDER_SLOTS];
};

/* Prepares `f` for about `lookups` searches and returns it, or NULL if they are too few. */
static inline struct listpack_finder *listpack_finder_init(struct listpack_finder *f, size_t lookups) {
    if (LIKELY(lookups < LISTPACK_FINDER_LOOKUPS_MIN) || !OPTIMIZATION(listpack_finder))
        return NULL;
    f->lookups = lookups;
    f->mask = 0;
    return f;
}

/* Like listpack_find from the first element; the listpack may be empty. With `f` NULL it searches linearly. `skip` must
 * be the same in all calls with one finder. */
unsigned char *listpack_finder_find(struct listpack_finder *f, const unsigned char *lp, struct bytes value,
                                    size_t skip);

/* ---- modifying ---- */

unsigned char *listpack_append(unsigned char *lp, struct bytes value) ATTR_MUST_USE;
unsigned char *listpack_append_int(unsigned char *lp, int64_t value) ATTR_MUST_USE;
unsigned char *listpack_prepend(unsigned char *lp, struct bytes value) ATTR_MUST_USE;

/* Inserts before *at (NULL: appends) and points *at to the new element. */
unsigned char *listpack_insert(unsigned char *lp, unsigned char **at, struct bytes value) ATTR_MUST_USE;
unsigned char *listpack_insert_int(unsigned char *lp, unsigned char **at, int64_t value) ATTR_MUST_USE;

/* Replaces the element at *at and points *at to the new element. */
unsigned char *listpack_replace(unsigned char *lp, unsigned char **at, struct bytes value) ATTR_MUST_USE;
unsigned char *listpack_replace_int(unsigned char *lp, unsigned char **at, int64_t value) ATTR_MUST_USE;

/* Removes up to `count` elements starting at *at and points *at to the next element, or NULL. */
unsigned char *listpack_remove(unsigned char *lp, unsigned char **at, size_t count) ATTR_MUST_USE;

/* Removes each of `values` that is present, and the `skip` elements after it, in one pass. The searched elements of the
 * listpack must be distinct. `values` may have duplicates; *removed_out is the number of distinct values that were
 * found. */
unsigned char *listpack_remove_values(unsigned char *lp, const struct bytes *values, size_t count,
                                      size_t skip, size_t *removed_out) ATTR_MUST_USE;

/* Removes a range by index. */
unsigned char *listpack_remove_range(unsigned char *lp, int64_t index, size_t count) ATTR_MUST_USE;

/* ---- in-place push and pop ----
 *
 * For a listpack embedded in a larger block. Nothing is allocated and only the 6-byte header moves. The caller tracks
 * the free space on both sides. */

/* Prepends into the `room` free bytes before lp. Returns the new start, or NULL if the element does not fit. */
unsigned char *listpack_extend_front(unsigned char *lp, size_t room, struct bytes value) ATTR_MUST_USE;

/* Appends into the `room` free bytes after the listpack. Returns false if the element does not fit. */
bool listpack_extend_back(unsigned char *lp, size_t room, struct bytes value) ATTR_MUST_USE;

/* Removes the first element of a non-empty listpack and returns the new start. */
unsigned char *listpack_cut_front(unsigned char *lp) ATTR_MUST_USE;

/* Removes the last element of a listpack that is not empty. */
void listpack_cut_back(unsigned char *lp);

/* ---- single elements ----
 *
 * For code that searches or assembles a whole listpack in one pass. The usual cases are inline. No function reads an
 * element's backlen, so they also work on an element that is stored without it. */

enum {
    LISTPACK_END = 0xff,
    LISTPACK_SHORT_STRING = 0x80, /* first byte of a string, plus its length */
    LISTPACK_SHORT_STRING_MAX = 63,
    LISTPACK_INT_64 = 0xf4,
};

size_t listpack__element_bytes(const unsigned char *at) ATTR_PURE;
size_t listpack__element_write(unsigned char *to, struct bytes value);

static inline bool listpack_element_is_short(const unsigned char *at) {
    return (unsigned)at[0] - LISTPACK_SHORT_STRING <= LISTPACK_SHORT_STRING_MAX;
}

/* The element's size, including its backlen. */
static inline size_t listpack_element_bytes(const unsigned char *at) {
    if (LIKELY(listpack_element_is_short(at)))
        return (size_t)at[0] - LISTPACK_SHORT_STRING + 2;
    if (at[0] < LISTPACK_SHORT_STRING)
        return 2;
    return at[0] == LISTPACK_INT_64 ? 10 : listpack__element_bytes(at);
}

/* Like listpack_get, with the usual case inline. */
static inline struct bytes listpack_element_get(const unsigned char *at, char scratch[NUM_INT_TEXT_MAX]) {
    if (LIKELY(listpack_element_is_short(at)))
        return bytes_of(at + 1, (size_t)at[0] - LISTPACK_SHORT_STRING);
    return listpack_get(at, scratch);
}

/* The value of an element that must be an integer. */
static inline int64_t listpack_element_int(const unsigned char *at) {
    if (at[0] == LISTPACK_INT_64) {
        uint64_t stored;
        memcpy(&stored, at + 1, sizeof stored);
        return (int64_t)le64toh(stored);
    }
    int64_t value = at[0];
    must(at[0] < LISTPACK_SHORT_STRING || listpack_get_int(at, &value));
    return value;
}

/* False if `value` is certain to be stored as a string. */
static inline bool listpack_element_may_be_int(struct bytes value) {
    return value.len != 0 && (unsigned char)value.ptr[0] <= '9';
}

/* Writes an element and returns its size, at most value.len + LISTPACK_ELEMENT_OVERHEAD_MAX. */
static inline size_t listpack_element_write(unsigned char *to, struct bytes value) {
    if (value.len - 1 >= LISTPACK_SHORT_STRING_MAX || listpack_element_may_be_int(value))
        return listpack__element_write(to, value);
    to[0] = (unsigned char)(LISTPACK_SHORT_STRING + value.len);
    *bytes_copy_short((char *)to + 1, value) = (char)(value.len + 1);
    return value.len + 2;
}

size_t listpack_element_write_int(unsigned char *to, int64_t value);

/* Completes a listpack whose `count` elements were written from lp + LISTPACK_HEADER_BYTES to `end`, by writing the
 * header and the end byte. */
void listpack_finish(unsigned char *lp, unsigned char *end, size_t count);

/* ---- validation and debugging ---- */

/* Validates `size` untrusted bytes as a listpack, checking every element. */
bool listpack_is_valid(const unsigned char *lp, size_t size);

/* Asserts all invariants. */
void listpack_check(const unsigned char *lp);

/* Prints the elements to stderr, for debugging. */
void listpack_dump(const unsigned char *lp);
