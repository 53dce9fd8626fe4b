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

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

_Static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "numbers are copied in native byte order");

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

static int64_t read_number(const unsigned char *is, size_t width, size_t index) {
    const unsigned char *at = is + INTSET_HEADER_BYTES + index * width;
    int64_t wide;
    int32_t middle;
    int16_t narrow;
    if (width == 2) {
        memcpy(&narrow, at, sizeof(narrow));
        return narrow;
    }
    if (width == 4) {
        memcpy(&middle, at, sizeof(middle));
        return middle;
    }
    memcpy(&wide, at, sizeof(wide));
    return wide;
}

static void write_number(unsigned char *is, size_t width, size_t index, int64_t value) {
    memcpy(is + INTSET_HEADER_BYTES + index * width, &value,
           width); /* little endian: the low bytes come first */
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
    size_t first = 0;
    if (width_needed(value) > width) { /* I2: beyond one of the ends */
        *index_out = value < 0 ? 0 : count;
        return false;
    }
    /* Appending in ascending order is common: ids, days. */
    if (count > 0 && value > read_number(is, width, count - 1)) {
        *index_out = count;
        return false;
    }
    for (size_t left = count; left > 0;) { /* branchless binary search */
        size_t half = left / 2;
        bool is_greater = read_number(is, width, first + half) < value;
        first = is_greater ? first + half + 1 : first;
        left = is_greater ? left - half - 1 : half;
    }
    *index_out = first;
    return first < count && read_number(is, width, first) == value;
}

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
    is = open_gap(is, needed > width ? needed : width, index);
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

void intset_dump(const unsigned char *is) {
    fprintf(stderr, "intset %p: %zu numbers of %zu bytes:", (const void *)is, intset_count(is), width_of(is));
    for (size_t i = 0; i < intset_count(is); i++)
        fprintf(stderr, " %" PRId64, intset_at(is, i));
    fputc('\n', stderr);
}
