/* intset.c: a sorted integer array with a common element width.
 *
 * I1  Values are strictly ascending.
 * I2  The width is 2, 4 or 8 bytes and fits every value. A value that needs more upgrades the whole array, and is
 *     necessarily the new minimum or maximum.
 *
 * A tree or hash table would add at least a pointer per value. Inserting among 512 8-byte values moves 2 KiB on
 * average, about 50 ns. */
#include "core/ds/intset.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/simd.h"

#include <string.h>

static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "numbers are copied in native byte order");

static size_t width_of(const unsigned char *is) {
    uint32_t width;
    memcpy(&width, is, sizeof(width));
    return width;
}

size_t intset_count(const unsigned char *is) {
    uint32_t count;
    memcpy(&count, is + 4, sizeof(count));
    return count;
}

static void set_header(unsigned char *is, size_t width, size_t count) {
    uint32_t header[2] = {(uint32_t)width, (uint32_t)count};
    memcpy(is, header, sizeof(header));
}

static size_t width_needed(int64_t value) {
    if (value >= INT16_MIN && value <= INT16_MAX)
        return 2;
    return value >= INT32_MIN && value <= INT32_MAX ? 4 : 8;
}

static struct simd_sorted sorted_of(const unsigned char *is) {
    return (struct simd_sorted){is + INTSET_HEADER_BYTES, (uint32_t)intset_count(is), (uint32_t)width_of(is)};
}

static int64_t read_number(const unsigned char *is, size_t width, size_t index) {
    return simd_sorted_at((struct simd_sorted){is + INTSET_HEADER_BYTES, 0, (uint32_t)width}, index);
}

static void write_number(unsigned char *is, size_t width, size_t index, int64_t value) {
    unsigned char *at = is + INTSET_HEADER_BYTES + index * width;
    if (width == 2) /* little endian: the low bytes come first */
        memcpy(at, &value, 2);
    else if (width == 4)
        memcpy(at, &value, 4);
    else
        memcpy(at, &value, 8);
}

unsigned char *intset_new(void) {
    unsigned char *is = mem_alloc(INTSET_HEADER_BYTES);
    set_header(is, 2, 0);
    return is;
}

unsigned char *intset_dup(const unsigned char *is) {
    unsigned char *copy = mem_alloc(intset_bytes(is));
    memcpy(copy, is, intset_bytes(is));
    return copy;
}

void intset_free(unsigned char *is) {
    mem_free(is);
}

size_t intset_bytes(const unsigned char *is) {
    return INTSET_HEADER_BYTES + intset_count(is) * width_of(is);
}

int64_t intset_at(const unsigned char *is, size_t index) {
    dcheck(index < intset_count(is));
    return read_number(is, width_of(is), index);
}

bool intset_find(const unsigned char *is, int64_t value, size_t *index_out) {
    size_t width = width_of(is);
    size_t count = intset_count(is);
    if (width_needed(value) > width) { /* I2: beyond one of the ends */
        *index_out = value < 0 ? 0 : count;
        return false;
    }
    *index_out = simd()->rank(sorted_of(is), value);
    return *index_out < count && read_number(is, width, *index_out) == value;
}

/* ---- arrays of values ---- */

size_t intset_filter(const unsigned char *is, int64_t *values, size_t count, bool is_present) {
    size_t width = width_of(is);
    size_t from = 0; /* the values that fit the width; the others are absent (I2) */
    size_t to = count;
    while (from < to && width_needed(values[from]) > width && values[from] < 0)
        from++;
    while (from < to && width_needed(values[to - 1]) > width)
        to--;
    size_t kept = simd()->filter(sorted_of(is), values + from, to - from, is_present);
    if (is_present) {
        memmove(values, values + from, kept * sizeof *values);
        return kept;
    }
    memmove(values + from + kept, values + to, (count - to) * sizeof *values);
    return from + kept + count - to;
}

size_t intset_merge(const unsigned char *is, const int64_t *values, size_t count, int64_t *merged_out) {
    struct simd_sorted sorted = sorted_of(is);
    size_t i = 0;
    size_t j = 0;
    size_t total = 0;
    while (i < count && j < sorted.count) { /* branchless */
        int64_t a = values[i];
        int64_t b = simd_sorted_at(sorted, j);
        merged_out[total++] = MIN_OF(a, b);
        i += a <= b;
        j += b <= a;
    }
    while (i < count)
        merged_out[total++] = values[i++];
    while (j < sorted.count)
        merged_out[total++] = simd_sorted_at(sorted, j++);
    return total;
}

unsigned char *intset_new_of(const int64_t *values, size_t count) {
    must(count > 0 && count <= INTSET_COUNT_MAX);
    size_t low = width_needed(values[0]);
    size_t high = width_needed(values[count - 1]);
    size_t width = MAX_OF(low, high); /* I2 */
    unsigned char *is = mem_alloc(INTSET_HEADER_BYTES + count * width);
    set_header(is, width, count);
    for (size_t i = 0; i < count; i++)
        write_number(is, width, i, values[i]);
    return is;
}

/* ---- modifying ---- */

/* Opens a gap at `index`, upgrading the array to `width` if necessary. */
static unsigned char *open_gap(unsigned char *is, size_t width, size_t index) {
    size_t count = intset_count(is);
    size_t old_width = width_of(is);
    must(count < INTSET_COUNT_MAX);
    is = mem_realloc(is, INTSET_HEADER_BYTES + (count + 1) * width);
    if (width == old_width) {
        unsigned char *at = is + INTSET_HEADER_BYTES + index * width;
        memmove(at + width, at, (count - index) * width);
    } else {
        for (size_t i = count; i-- > 0;) /* backwards, so that unread values are not overwritten */
            write_number(is, width, i < index ? i : i + 1, read_number(is, old_width, i));
    }
    set_header(is, width, count + 1);
    return is;
}

unsigned char *intset_add(unsigned char *is, int64_t value, bool *is_added_out) {
    size_t index;
    *is_added_out = !intset_find(is, value, &index);
    if (!*is_added_out)
        return is;
    size_t width = width_of(is);
    size_t needed = width_needed(value);
    is = open_gap(is, MAX_OF(needed, width), index);
    write_number(is, width_of(is), index, value);
    return is;
}

unsigned char *intset_remove_at(unsigned char *is, size_t index) {
    size_t width = width_of(is);
    size_t count = intset_count(is);
    dcheck(index < count);
    unsigned char *at = is + INTSET_HEADER_BYTES + index * width;
    memmove(at, at + width, (count - index - 1) * width);
    set_header(is, width, count - 1);
    return mem_realloc(is, INTSET_HEADER_BYTES + (count - 1) * width);
}

bool intset_is_valid(const unsigned char *is, size_t size) {
    if (size < INTSET_HEADER_BYTES)
        return false;
    size_t width = width_of(is);
    size_t count = intset_count(is);
    if ((width != 2 && width != 4 && width != 8) || count > INTSET_COUNT_MAX ||
        size != INTSET_HEADER_BYTES + count * width)
        return false;
    for (size_t i = 1; i < count; i++)
        if (read_number(is, width, i - 1) >= read_number(is, width, i))
            return false;
    return true;
}

void intset_check(const unsigned char *is) {
    must(intset_is_valid(is, intset_bytes(is))); /* I1 I2 */
    must(mem_usable(is) >= intset_bytes(is));
}
