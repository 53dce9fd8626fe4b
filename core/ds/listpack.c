/* listpack.c: the listpack element encoding.
 *
 * For a small collection, a linear scan is cheaper than a cache miss, and pointers would dominate the memory. Elements
 * are therefore contiguous, each with a variable-length header (V: value bits, L: length bits):
 *
 *   first byte   what follows                      element
 *   0VVVVVVV     nothing                           integer 0..127
 *   10LLLLLL     L bytes                           string of 0..63 bytes
 *   110VVVVV     1 byte, the low bits              integer of 13 bits, two's complement
 *   1110LLLL     1 byte, the low bits; L bytes     string of up to 4095 bytes
 *   0xf0         4 bytes little endian; L bytes    string
 *   0xf1..0xf4   2, 3, 4, 8 bytes little endian    integer of that width, two's complement
 *   0xff         nothing                           the end of the listpack
 *
 * The header and data form the element's body. It is followed by the backlen: the body's length in 1 to 5 groups of 7
 * bits, most significant first, with the high bit set on all but the first, so that it can be decoded backwards. Its
 * size depends only on the body's length, so forward iteration need not read it:
 *
 *   body shorter than    128   16383   2097151   268435455
 *   length takes           1       2         3           4      else 5 bytes
 *
 * All thresholds but the first are one lower than necessary. This is the legacy format (core/rdb/rdb_listpack.h).
 *
 *   I1  The header's total is the offset of the end byte plus one, and the block is at least that large.
 *   I2  The header's count is exact or LISTPACK_COUNT_UNKNOWN. After a mutation, it is exact if the listpack is too
 *       small to overflow it.
 *   I3  This code stores integers as integers, in the narrowest encoding. Loaded listpacks may not, so comparisons
 *       never rely on it.
 *   I4  Each element's header and backlen agree. Iteration does no checks, so untrusted data must pass
 *       listpack_is_valid first.
 *
 * For example, the elements "a" and "7" take 12 bytes:
 *
 *   0c 00 00 00   02 00   81 61 02   07 01   ff
 *   total         count   "a"        7       end
 *
 * Cost: reading either end is O(1); indexing, searching and edits other than at the end are O(bytes). There is no
 * preallocation: an append reallocates only when the block's size class is used up. The block shrinks when more than
 * half of it is unused. */
#include "core/ds/listpack.h"

#include "core/base/keyhash.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"

#include <stdio.h>

enum {
    LISTPACK_COUNT_UNKNOWN = 65535,
    LISTPACK_SHRINK_MIN = 64, /* smaller blocks are left as they are */
    FINDER_ELEMENTS_MIN = 12, /* with fewer elements, searching is faster than hashing */
    INLINE_OFFSETS = 128,

    STRING_6 = LISTPACK_SHORT_STRING,
    INT_13 = 0xc0,
    STRING_12 = 0xe0,
    STRING_32 = 0xf0,
    INT_16,
    INT_24,
    INT_32,
    INT_64 = LISTPACK_INT_64,
};

/* ---- header ---- */

static uint64_t load_le(const unsigned char *from, size_t bytes) {
    uint64_t value = 0;
    for (size_t i = 0; i < bytes; i++)
        value |= (uint64_t)from[i] << (8 * i);
    return value;
}

static void store_le(unsigned char *to, uint64_t value, size_t bytes) {
    for (size_t i = 0; i < bytes; i++)
        to[i] = (unsigned char)(value >> (8 * i));
}

/* The header fields are hot. Unrolled, each access compiles to one load or store; the loops above do not. */

size_t listpack_bytes(const unsigned char *lp) {
    return (size_t)lp[0] | (size_t)lp[1] << 8 | (size_t)lp[2] << 16 | (size_t)lp[3] << 24;
}

static void set_bytes(unsigned char *lp, size_t bytes) {
    lp[0] = (unsigned char)bytes;
    lp[1] = (unsigned char)(bytes >> 8);
    lp[2] = (unsigned char)(bytes >> 16);
    lp[3] = (unsigned char)(bytes >> 24);
}

static size_t stored_count(const unsigned char *lp) {
    return (size_t)lp[4] | (size_t)lp[5] << 8;
}

static void set_count(unsigned char *lp, size_t count) {
    size_t stored = MIN_OF(count, LISTPACK_COUNT_UNKNOWN);
    lp[4] = (unsigned char)stored;
    lp[5] = (unsigned char)(stored >> 8);
}

/* ---- reading an element ---- */

/* Header size in bytes, including the value for an integer; 0 for an invalid first byte. */
static inline size_t head_bytes(unsigned char first) {
    static const uint8_t wide[16] = {5, 3, 4, 5, 9}; /* from STRING_32 on */
    if (first < INT_13)
        return 1;
    return first < STRING_32 ? 2 : wide[first - STRING_32];
}

static inline bool is_string(unsigned char first) {
    return (first & 0xc0) == STRING_6 || (first & 0xf0) == STRING_12 || first == STRING_32;
}

/* Size of the header and data. */
static inline size_t body_bytes(const unsigned char *at) {
    unsigned char first = at[0];
    if (LIKELY(first < INT_13))
        return first < STRING_6 ? 1 : 1 + (size_t)(first & 63);
    if ((first & 0xf0) == STRING_12)
        return 2 + ((size_t)(first & 15) << 8 | at[1]);
    if (first == STRING_32)
        return 5 + (size_t)load_le(at + 1, 4);
    return head_bytes(first);
}

/* Size of the backlen for a body of `body` bytes. */
static inline size_t backlen_bytes(size_t body) {
    if (LIKELY(body < 128))
        return 1;
    return 2 + (size_t)(body >= 16383) + (size_t)(body >= 2097151) + (size_t)(body >= 268435455);
}

static inline size_t element_bytes(const unsigned char *at) {
    if (LIKELY((at[0] & 0xc0) == STRING_6))
        return (size_t)at[0] - STRING_6 + 2;
    if (at[0] < STRING_12)
        return at[0] < STRING_6 ? 2 : 3;
    size_t body = body_bytes(at);
    return body + backlen_bytes(body);
}

size_t listpack__element_bytes(const unsigned char *at) {
    return element_bytes(at);
}

/* Decodes the backlen that ends just before `end`; *bytes_out is its size. */
static size_t read_backlen(const unsigned char *end, size_t *bytes_out) {
    size_t body = 0;
    size_t bytes = 0;
    do {
        bytes++;
        body |= (size_t)(end[-(ptrdiff_t)bytes] & 127) << (7 * (bytes - 1));
    } while (bytes < 5 && end[-(ptrdiff_t)bytes] & 128);
    *bytes_out = bytes;
    return body;
}

/* An integer element's value. */
static int64_t read_int(const unsigned char *at) {
    unsigned char first = at[0];
    if (first < STRING_6)
        return first;
    uint64_t raw;
    unsigned bits;
    if (first < STRING_12) {
        raw = (uint64_t)(first & 31) << 8 | at[1];
        bits = 13;
    } else {
        size_t bytes = head_bytes(first) - 1;
        dcheck(bytes >= 1 && bytes <= sizeof raw);
        raw = load_le(at + 1, bytes);
        bits = (unsigned)bytes * 8;
    }
    uint64_t sign = UINT64_C(1) << (bits - 1);
    return (int64_t)((raw ^ sign) - sign);
}

struct bytes listpack_get(const unsigned char *at, char scratch[NUM_INT_TEXT_MAX]) {
    if (LIKELY((at[0] & 0xc0) == STRING_6))
        return bytes_of(at + 1, at[0] & 63);
    if (is_string(at[0])) {
        size_t head = head_bytes(at[0]);
        return bytes_of(at + head, body_bytes(at) - head);
    }
    return bytes_of(scratch, num_from_int(scratch, read_int(at)));
}

bool listpack_get_int(const unsigned char *at, int64_t *value_out) {
    *value_out = 0;
    if (is_string(at[0]))
        return false;
    *value_out = read_int(at);
    return true;
}

/* ---- iteration ---- */

/* Returns lp + offset without const. */
static inline unsigned char *mutable_at(const unsigned char *lp, size_t offset) {
    union {
        const unsigned char *in;
        unsigned char *out;
    } pun = {.in = lp};
    return pun.out + offset;
}

unsigned char *listpack_first(const unsigned char *lp) {
    return lp[LISTPACK_HEADER_BYTES] == LISTPACK_END ? NULL : mutable_at(lp, LISTPACK_HEADER_BYTES);
}

unsigned char *listpack_next(const unsigned char *lp, const unsigned char *at) {
    dcheck(at >= lp + LISTPACK_HEADER_BYTES && at < lp + listpack_bytes(lp) - 1);
    const unsigned char *next = at + element_bytes(at);
    return *next == LISTPACK_END ? NULL : mutable_at(lp, (size_t)(next - lp));
}

unsigned char *listpack_prev(const unsigned char *lp, const unsigned char *at) {
    dcheck(at >= lp + LISTPACK_HEADER_BYTES && at < lp + listpack_bytes(lp));
    if (at == lp + LISTPACK_HEADER_BYTES)
        return NULL;
    size_t back;
    size_t body = read_backlen(at, &back);
    return mutable_at(lp, (size_t)(at - lp) - back - body);
}

unsigned char *listpack_last(const unsigned char *lp) {
    return listpack_prev(lp, lp + listpack_bytes(lp) - 1);
}

size_t listpack_count(const unsigned char *lp) {
    size_t count = stored_count(lp);
    if (LIKELY(count != LISTPACK_COUNT_UNKNOWN))
        return count;
    count = 0;
    for (const unsigned char *at = lp + LISTPACK_HEADER_BYTES; *at != LISTPACK_END; at += element_bytes(at))
        count++;
    return count;
}

unsigned char *listpack_at(const unsigned char *lp, int64_t index) {
    size_t stored = stored_count(lp);
    if (LIKELY(stored != LISTPACK_COUNT_UNKNOWN)) {
        int64_t count = (int64_t)stored;
        if (index >= count || index < -count)
            return NULL;
        if (index >= 0 && index > count / 2)
            index -= count;
        else if (index < -(count / 2))
            index += count;
    }
    if (index < 0) {
        unsigned char *at = listpack_last(lp);
        for (; at != NULL && index < -1; index++)
            at = listpack_prev(lp, at);
        return at;
    }
    const unsigned char *at = lp + LISTPACK_HEADER_BYTES;
    for (; *at != LISTPACK_END && index > 0; index--)
        at += element_bytes(at);
    return *at == LISTPACK_END ? NULL : mutable_at(lp, (size_t)(at - lp));
}

bool listpack_has_ambiguous(const unsigned char *lp) {
    size_t bytes = listpack_bytes(lp);
    for (size_t at = LISTPACK_HEADER_BYTES; at + LISTPACK_AMBIGUOUS_MIN < bytes; at += element_bytes(lp + at))
        if (lp[at] == STRING_32 && listpack_is_ambiguous_length(load_le(lp + at + 1, 4)))
            return true;
    return false;
}

/* ---- searching ---- */

/* A search value, parsed once as an integer if possible. */
struct needle {
    struct bytes text;
    int short_head;     /* the first byte of a STRING_6 of this length, or -1 */
    unsigned char last; /* the last byte of the body of such a STRING_6 */
    bool is_int;
    int64_t number;
};

static inline struct needle needle_of(struct bytes text) {
    int64_t number = 0;
    bool is_int = text.len < NUM_INT_TEXT_MAX && num_parse_int(text, &number);
    return (struct needle){text, text.len < 64 ? STRING_6 | (int)text.len : -1,
                           text.len > 0 ? (unsigned char)text.ptr[text.len - 1] : STRING_6, is_int, number};
}

/* True if the element equals the needle. It first compares the bytes in which most elements differ: the first byte, the
 * last byte of a short string, and the lowest byte of an integer. */
ATTR_HOT_INLINE bool is_match(const unsigned char *at, const struct needle *n) {
    unsigned char first = at[0];
    if (first == n->short_head)
        return at[n->text.len] == n->last && bytes_equal(bytes_of(at + 1, n->text.len), n->text);
    if (first < INT_13)
        return first < STRING_6 && n->is_int && first == n->number;
    if (!is_string(first))
        return n->is_int && at[1] == (unsigned char)n->number && read_int(at) == n->number;
    size_t head = head_bytes(first);
    return bytes_equal(bytes_of(at + head, body_bytes(at) - head), n->text);
}

bool listpack_equals(const unsigned char *at, struct bytes value) {
    struct needle n = needle_of(value);
    return is_match(at, &n);
}

/* The position 1 + `skip` elements on, or the end byte. */
ATTR_HOT_INLINE const unsigned char *step_over(const unsigned char *at, size_t skip) {
    for (at += element_bytes(at); skip > 0 && *at != LISTPACK_END; skip--)
        at += element_bytes(at);
    return at;
}

/* Returns the first match from `at` on, which may be the end byte, or NULL. Compares at most *left elements, and
 * subtracts the number compared from *left. */
ATTR_HOT_INLINE const unsigned char *search(const unsigned char *at, const struct needle *n, size_t skip,
                                            size_t *left) {
    for (; *at != LISTPACK_END && *left > 0; at = step_over(at, skip)) {
        --*left;
        if (is_match(at, n))
            return at;
    }
    return NULL;
}

unsigned char *listpack_seek(const unsigned char *lp, const unsigned char *from, struct bytes value, int step,
                             size_t *left) {
    struct needle n = needle_of(value);
    size_t rest = *left;
    const unsigned char *at = from;
    dcheck(step == -1 || step > 0);
    if (at != NULL && step > 0) {
        at = step == 1 ? search(at, &n, 0, &rest) : search(at, &n, (size_t)step - 1, &rest);
    } else {
        while (at != NULL && rest > 0 && !is_match(at, &n))
            at = listpack_prev(lp, at), rest--;
        at = rest > 0 ? at : NULL;
        rest -= at != NULL;
    }
    *left = rest;
    return at == NULL ? NULL : mutable_at(at, 0);
}

unsigned char *listpack_find(const unsigned char *lp, const unsigned char *from, struct bytes value,
                             size_t skip) {
    return listpack_seek(lp, from, value, (int)skip + 1, &(size_t){SIZE_MAX});
}

/* A finder is a hash table with linear probing, at most half full. Its hash is not secret: colliding elements only make
 * it as slow as a search. */

static size_t hash_number(int64_t number) {
    return (size_t)((uint64_t)number * UINT64_C(0x9e3779b97f4a7c15) >> 48);
}

static size_t hash_element(const unsigned char *at) {
    char unused[NUM_INT_TEXT_MAX];
    return is_string(at[0]) ? keyhash_hash(listpack_get(at, unused), 0) : hash_number(read_int(at));
}

ATTR_HOT_INLINE unsigned char *finder_probe(const struct listpack_finder *f, const unsigned char *lp,
                                            size_t hash, const struct needle *n) {
    for (; f->offsets[hash & f->mask] != 0; hash++)
        if (is_match(lp + f->offsets[hash & f->mask], n))
            return mutable_at(lp, f->offsets[hash & f->mask]);
    return NULL;
}

static void finder_begin(struct listpack_finder *f, size_t elements) {
    size_t slots = 64;
    while (slots < LISTPACK_FINDER_SLOTS && slots < 4 * (elements + f->lookups))
        slots *= 2;
    memset(f->offsets, 0, slots * sizeof *f->offsets);
    f->mask = slots - 1;
    f->room = slots / 2;
    f->next = LISTPACK_HEADER_BYTES;
}

unsigned char *listpack_finder_find(struct listpack_finder *f, const unsigned char *lp, struct bytes value,
                                    size_t skip) {
    if (f == NULL || stored_count(lp) < FINDER_ELEMENTS_MIN * (skip + 1))
        return listpack_find(lp, lp + LISTPACK_HEADER_BYTES, value, skip);
    if (f->mask == 0)
        finder_begin(f, stored_count(lp) / (skip + 1));
    struct needle n = needle_of(value);
    unsigned char *found = n.is_int ? finder_probe(f, lp, hash_number(n.number), &n) : NULL;
    if (found == NULL) /* an integer may be stored as a string (I3) */
        found = finder_probe(f, lp, keyhash_hash(value, 0), &n);
    for (; found == NULL && lp[f->next] != LISTPACK_END; f->room--) {
        const unsigned char *at = lp + f->next;
        if (f->room == 0 || f->next > UINT16_MAX)
            return listpack_find(lp, at, value, skip);
        size_t hash = hash_element(at);
        while (f->offsets[hash & f->mask] != 0)
            hash++;
        f->offsets[hash & f->mask] = (uint16_t)f->next;
        found = is_match(at, &n) ? mutable_at(at, 0) : NULL;
        f->next = (size_t)(step_over(at, skip) - lp);
    }
    return found;
}

/* ---- allocation ---- */

unsigned char *listpack_new(size_t capacity) {
    must(capacity <= LISTPACK_BYTES_MAX);
    unsigned char *lp = mem_alloc(MAX_OF(capacity, LISTPACK_EMPTY_BYTES));
    set_bytes(lp, LISTPACK_EMPTY_BYTES);
    set_count(lp, 0);
    lp[LISTPACK_HEADER_BYTES] = LISTPACK_END;
    return lp;
}

unsigned char *listpack_dup(const unsigned char *lp) {
    size_t bytes = listpack_bytes(lp);
    unsigned char *copy = mem_alloc(bytes);
    memcpy(copy, lp, bytes);
    return copy;
}

void listpack_free(unsigned char *lp) {
    mem_free(lp);
}

bool listpack_fits(const unsigned char *lp, size_t bytes, size_t elements) {
    size_t left = LISTPACK_BYTES_MAX - listpack_bytes(lp);
    return bytes <= left && elements <= (left - bytes) / LISTPACK_ELEMENT_OVERHEAD_MAX;
}

unsigned char *listpack_shrink(unsigned char *lp) {
    size_t bytes = listpack_bytes(lp);
    return mem_good_size(bytes) < mem_usable(lp) ? mem_realloc(lp, bytes) : lp;
}

/* Resizes the region at `offset` from `old` to `new` bytes. The caller fills it. */
static unsigned char *resize_at(unsigned char *lp, size_t offset, size_t old, size_t new) {
    size_t before = listpack_bytes(lp);
    size_t after = before - old + new;
    size_t tail = before - offset - old;
    if (new > old) {
        must(after <= LISTPACK_BYTES_MAX);
        if (after > mem_usable(lp))
            lp = mem_realloc(lp, after);
        memmove(lp + offset + new, lp + offset + old, tail);
    } else if (new < old) {
        memmove(lp + offset + new, lp + offset + old, tail);
        size_t usable = mem_usable(lp);
        if (usable > LISTPACK_SHRINK_MIN && after < usable / 2)
            lp = mem_realloc(lp, after);
    }
    set_bytes(lp, after); /* I1 */
    return lp;
}

/* Updates the count. An element has at least two bytes, so an unknown count is recomputed once the listpack is small
 * enough. */
static void change_count(unsigned char *lp, size_t added, size_t removed) {
    size_t count = stored_count(lp);
    if (LIKELY(count != LISTPACK_COUNT_UNKNOWN))
        set_count(lp, count + added - removed);
    else if (listpack_bytes(lp) < LISTPACK_EMPTY_BYTES + 2 * LISTPACK_COUNT_UNKNOWN)
        set_count(lp, listpack_count(lp)); /* I2 */
}

/* ---- writing an element ---- */

/* The encoding chosen for a value. */
struct encoded {
    unsigned char kind; /* the first byte without bits of value or length; 0: an integer of 7 bits */
    int64_t number;
    struct bytes text;
    size_t body;
    size_t total; /* size including the backlen */
};

static struct encoded encode_int(int64_t value) {
    struct encoded f = {.number = value};
    if (value >= 0 && value <= 127)
        f.body = 1;
    else if (value >= -4096 && value <= 4095)
        f.kind = INT_13, f.body = 2;
    else if (value >= INT16_MIN && value <= INT16_MAX)
        f.kind = INT_16, f.body = 3;
    else if (value >= -(1 << 23) && value < 1 << 23)
        f.kind = INT_24, f.body = 4;
    else if (value >= INT32_MIN && value <= INT32_MAX)
        f.kind = INT_32, f.body = 5;
    else
        f.kind = INT_64, f.body = 9;
    f.total = f.body + 1;
    return f;
}

static struct encoded encode(struct bytes value) {
    int64_t number;
    if (value.len < NUM_INT_TEXT_MAX && num_parse_int(value, &number))
        return encode_int(number); /* I3 */
    must(value.len < LISTPACK_BYTES_MAX);
    struct encoded f = {.text = value};
    if (value.len < 64)
        f.kind = STRING_6, f.body = value.len + 1;
    else if (value.len < 4096)
        f.kind = STRING_12, f.body = value.len + 2;
    else
        f.kind = STRING_32, f.body = value.len + 5;
    f.total = f.body + backlen_bytes(f.body);
    return f;
}

/* Writes the header, including the value for an integer, and returns its size. */
static size_t write_head(unsigned char *at, const struct encoded *f) {
    switch (f->kind) {
    case 0: at[0] = (unsigned char)f->number; return 1;
    case STRING_6: at[0] = (unsigned char)(STRING_6 | f->text.len); return 1;
    case INT_13:
        at[0] = (unsigned char)(INT_13 | (f->number >> 8 & 31));
        at[1] = (unsigned char)(f->number & 255);
        return 2;
    case STRING_12:
        at[0] = (unsigned char)(STRING_12 | f->text.len >> 8);
        at[1] = (unsigned char)(f->text.len & 255);
        return 2;
    case STRING_32:
        at[0] = STRING_32;
        store_le(at + 1, f->text.len, 4);
        return 5;
    default:
        at[0] = f->kind;
        store_le(at + 1, (uint64_t)f->number, f->body - 1);
        return f->body;
    }
}

static void write_element(unsigned char *at, const struct encoded *f) {
    size_t head = write_head(at, f);
    if (f->text.len > 0)
        memcpy(at + head, f->text.ptr, f->text.len);
    size_t back = f->total - f->body;
    unsigned char *to = at + f->body;
    if (LIKELY(back == 1)) {
        to[0] = (unsigned char)f->body;
        return;
    }
    for (size_t i = 0; i < back; i++) { /* I4 */
        size_t bits = f->body >> (7 * (back - 1 - i)) & 127;
        to[i] = (unsigned char)(i == 0 ? bits : bits | 128);
    }
}

size_t listpack__element_write(unsigned char *to, struct bytes value) {
    struct encoded f = encode(value);
    write_element(to, &f);
    return f.total;
}

size_t listpack_element_write_int(unsigned char *to, int64_t value) {
    struct encoded f = encode_int(value);
    write_element(to, &f);
    return f.total;
}

void listpack_finish(unsigned char *lp, unsigned char *end, size_t count) {
    must(end - lp < LISTPACK_BYTES_MAX);
    *end = LISTPACK_END;
    set_bytes(lp, (size_t)(end - lp) + 1); /* I1 */
    set_count(lp, count);
}

static unsigned char *insert_encoded(unsigned char *lp, size_t offset, const struct encoded *f) {
    lp = resize_at(lp, offset, 0, f->total);
    write_element(lp + offset, f);
    change_count(lp, 1, 0);
    return lp;
}

static unsigned char *insert_at(unsigned char *lp, unsigned char **at, const struct encoded *f) {
    size_t offset = *at == NULL ? listpack_bytes(lp) - 1 : (size_t)(*at - lp);
    lp = insert_encoded(lp, offset, f);
    *at = lp + offset;
    return lp;
}

static unsigned char *replace_at(unsigned char *lp, unsigned char **at, const struct encoded *f) {
    size_t offset = (size_t)(*at - lp);
    lp = resize_at(lp, offset, element_bytes(*at), f->total);
    write_element(lp + offset, f);
    *at = lp + offset;
    return lp;
}

unsigned char *listpack_append(unsigned char *lp, struct bytes value) {
    struct encoded f = encode(value);
    return insert_encoded(lp, listpack_bytes(lp) - 1, &f);
}

unsigned char *listpack_append_int(unsigned char *lp, int64_t value) {
    struct encoded f = encode_int(value);
    return insert_encoded(lp, listpack_bytes(lp) - 1, &f);
}

unsigned char *listpack_prepend(unsigned char *lp, struct bytes value) {
    struct encoded f = encode(value);
    return insert_encoded(lp, LISTPACK_HEADER_BYTES, &f);
}

unsigned char *listpack_insert(unsigned char *lp, unsigned char **at, struct bytes value) {
    struct encoded f = encode(value);
    return insert_at(lp, at, &f);
}

unsigned char *listpack_insert_int(unsigned char *lp, unsigned char **at, int64_t value) {
    struct encoded f = encode_int(value);
    return insert_at(lp, at, &f);
}

unsigned char *listpack_replace(unsigned char *lp, unsigned char **at, struct bytes value) {
    struct encoded f = encode(value);
    return replace_at(lp, at, &f);
}

unsigned char *listpack_replace_int(unsigned char *lp, unsigned char **at, int64_t value) {
    struct encoded f = encode_int(value);
    return replace_at(lp, at, &f);
}

unsigned char *listpack_remove(unsigned char *lp, unsigned char **at, size_t count) {
    size_t offset = (size_t)(*at - lp);
    const unsigned char *end = *at;
    size_t removed = 0;
    for (; removed < count && *end != LISTPACK_END; removed++)
        end += element_bytes(end);
    lp = resize_at(lp, offset, (size_t)(end - *at), 0);
    change_count(lp, 0, removed);
    *at = lp[offset] == LISTPACK_END ? NULL : lp + offset;
    return lp;
}

/* Adds to an ascending array. Returns false if the offset is already there. */
static bool add_offset(uint32_t *offsets, size_t count, uint32_t offset) {
    size_t i = count;
    while (i > 0 && offsets[i - 1] > offset)
        i--;
    if (i > 0 && offsets[i - 1] == offset)
        return false;
    if (i < count)
        memmove(offsets + i + 1, offsets + i, (count - i) * sizeof *offsets);
    offsets[i] = offset;
    return true;
}

/* Removes 1 + `skip` elements at each of the ascending offsets, of which there is at least one. */
static unsigned char *remove_groups(unsigned char *lp, const uint32_t *offsets, size_t count, size_t skip) {
    size_t to = offsets[0];
    size_t from = (size_t)(step_over(lp + to, skip) - lp);
    for (size_t i = 1; i < count; i++) {
        memmove(lp + to, lp + from, offsets[i] - from);
        to += offsets[i] - from;
        from = (size_t)(step_over(lp + offsets[i], skip) - lp);
    }
    lp = resize_at(lp, to, from - to, 0);
    change_count(lp, 0, count * (skip + 1));
    return lp;
}

unsigned char *listpack_remove_values(unsigned char *lp, const struct bytes *values, size_t count,
                                      size_t skip, size_t *removed_out) {
    struct listpack_finder room;
    struct listpack_finder *finder = listpack_finder_init(&room, count);
    uint32_t inline_offsets[INLINE_OFFSETS];
    uint32_t *offsets = count <= INLINE_OFFSETS ? inline_offsets : mem_alloc(count * sizeof *offsets);
    size_t found = 0;
    const unsigned char *next = lp + LISTPACK_HEADER_BYTES; /* clients often pass values in stored order */
    for (size_t i = 0; i < count; i++) {
        bool is_next = finder != NULL && *next != LISTPACK_END && listpack_equals(next, values[i]);
        const unsigned char *at = is_next ? next : listpack_finder_find(finder, lp, values[i], skip);
        if (at == NULL)
            continue;
        found += add_offset(offsets, found, (uint32_t)(at - lp));
        next = step_over(at, skip);
    }
    if (found > 0)
        lp = remove_groups(lp, offsets, found, skip);
    if (offsets != inline_offsets)
        mem_free(offsets);
    *removed_out = found;
    return lp;
}

unsigned char *listpack_remove_range(unsigned char *lp, int64_t index, size_t count) {
    unsigned char *at = listpack_at(lp, index);
    return at == NULL || count == 0 ? lp : listpack_remove(lp, &at, count);
}

/* ---- in-place push and pop ---- */

unsigned char *listpack_extend_front(unsigned char *lp, size_t room, struct bytes value) {
    struct encoded f = encode(value);
    if (f.total > room)
        return NULL;
    size_t bytes = listpack_bytes(lp) + f.total;
    must(bytes <= LISTPACK_BYTES_MAX);
    memmove(lp - f.total, lp, LISTPACK_HEADER_BYTES);
    lp -= f.total;
    write_element(lp + LISTPACK_HEADER_BYTES, &f);
    set_bytes(lp, bytes);
    change_count(lp, 1, 0);
    return lp;
}

bool listpack_extend_back(unsigned char *lp, size_t room, struct bytes value) {
    struct encoded f = encode(value);
    if (f.total > room)
        return false;
    size_t bytes = listpack_bytes(lp);
    must(bytes + f.total <= LISTPACK_BYTES_MAX);
    write_element(lp + bytes - 1, &f);
    lp[bytes + f.total - 1] = LISTPACK_END;
    set_bytes(lp, bytes + f.total);
    change_count(lp, 1, 0);
    return true;
}

unsigned char *listpack_cut_front(unsigned char *lp) {
    dcheck(lp[LISTPACK_HEADER_BYTES] != LISTPACK_END);
    size_t bytes = listpack_bytes(lp);
    size_t cut = element_bytes(lp + LISTPACK_HEADER_BYTES);
    memmove(lp + cut, lp, LISTPACK_HEADER_BYTES);
    lp += cut;
    set_bytes(lp, bytes - cut);
    change_count(lp, 0, 1);
    return lp;
}

void listpack_cut_back(unsigned char *lp) {
    dcheck(lp[LISTPACK_HEADER_BYTES] != LISTPACK_END);
    size_t end = listpack_bytes(lp) - 1;
    size_t back;
    size_t body = read_backlen(lp + end, &back);
    end -= body + back;
    lp[end] = LISTPACK_END;
    set_bytes(lp, end + 1);
    change_count(lp, 0, 1);
}

/* ---- validation and debugging ---- */

bool listpack_is_valid(const unsigned char *lp, size_t size) {
    if (size < LISTPACK_EMPTY_BYTES || size > LISTPACK_BYTES_MAX || listpack_bytes(lp) != size)
        return false;
    if (lp[size - 1] != LISTPACK_END)
        return false;
    size_t count = 0;
    for (size_t at = LISTPACK_HEADER_BYTES; at < size - 1; count++) {
        size_t left = size - 1 - at;
        size_t head = head_bytes(lp[at]);
        if (head == 0 || head > left)
            return false;
        size_t body = body_bytes(lp + at);
        if (body > left || backlen_bytes(body) > left - body)
            return false;
        at += body + backlen_bytes(body);
        size_t back;
        if (read_backlen(lp + at, &back) != body || back != backlen_bytes(body))
            return false;
    }
    return stored_count(lp) == LISTPACK_COUNT_UNKNOWN || stored_count(lp) == count;
}

void listpack_check(const unsigned char *lp) {
    must(listpack_is_valid(lp, listpack_bytes(lp)));
}

void listpack_dump(const unsigned char *lp) {
    fprintf(stderr, "listpack of %zu bytes, %zu elements\n", listpack_bytes(lp), listpack_count(lp));
    size_t index = 0;
    for (const unsigned char *at = listpack_first(lp); at != NULL; at = listpack_next(lp, at)) {
        char scratch[NUM_INT_TEXT_MAX];
        struct bytes value = listpack_get(at, scratch);
        fprintf(stderr, "  %zu at %td, %s: %.*s\n", index++, at - lp, is_string(at[0]) ? "string" : "integer",
                (int)value.len, value.ptr);
    }
}
