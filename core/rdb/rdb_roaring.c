/* rdb_roaring.c: checks and expands a Roaring bitmap in one pass, without allocating.
 *
 * The upper 32 bits of a bit's number select a *bucket*, and the next 16 a *container* in it. All numbers are little
 * endian, with these widths in bytes:
 *
 *   bitmap      8 count, (4 upper bits, bucket)
 *   bucket      either 4 COOKIE_PLAIN, 4 containers; or 2 COOKIE_RUNS, 2 containers - 1, a flag bit for each container;
 *               for each container: 2 next bits, 2 set bits - 1;
 *               for each container: 4 offset, unless there are flags and fewer than OFFSETS_FROM containers;
 *               the containers
 *   container   if flagged: 2 count, (2 first bit, 2 length - 1)
 *               else, up to LISTED_MAX set bits: 2 for each
 *               else: CONTAINER_BYTES of bits, the lowest first
 *
 *   I1  Containers and their bits ascend, so the work is bounded by the input plus `len`.
 *
 * The CRoaring library would allocate outside the memory account. */
#include "core/rdb/rdb_roaring.h"

enum {
    COOKIE_PLAIN = 12346,
    COOKIE_RUNS = 12347,
    OFFSETS_FROM = 4,
    LISTED_MAX = 4096,
    CONTAINER_BYTES = 8192
};

struct roaring {
    struct rdb_reader r;
    struct rdb_meter *meter;
    unsigned char *bits; /* may be NULL */
    uint64_t len;
    uint64_t begin, end; /* the bytes of the current container that are within `len` */
};

static uint32_t roaring_u16(struct rdb_reader *r) {
    const unsigned char *at = rdb_reader_raw(r, 2);
    return at != NULL ? at[0] | (uint32_t)at[1] << 8 : 0;
}

static uint32_t roaring_u32(struct rdb_reader *r) {
    uint32_t low = roaring_u16(r);
    return low | roaring_u16(r) << 16;
}

static void roaring_fill(unsigned char *bits, uint32_t first, uint32_t last) {
    unsigned char head = (unsigned char)(0xff >> first % 8), tail = (unsigned char)(0xff80 >> last % 8);
    if (first / 8 == last / 8) {
        bits[first / 8] |= head & tail;
        return;
    }
    bits[first / 8] |= head;
    memset(bits + first / 8 + 1, 0xff, last / 8 - first / 8 - 1);
    bits[last / 8] = tail;
}

/* Reads `count` runs, or single bits. Returns the number of set bits, or 0 if they are invalid. */
static uint32_t roaring_read_list(struct roaring *b, uint32_t count, bool has_lengths) {
    uint32_t total = 0;
    for (uint32_t next = 0; count != 0; count--) {
        uint32_t first = roaring_u16(&b->r);
        uint32_t last = first + (has_lengths ? roaring_u16(&b->r) : 0);
        if (first < next /* I1 */ || last / 8 >= b->end - b->begin)
            return 0;
        if (b->bits != NULL)
            roaring_fill(b->bits + b->begin, first, last);
        next = last + 1;
        total += next - first;
    }
    return total;
}

/* Reads a container of plain bits. Returns the number of set bits, or 0 if they are invalid. */
static uint32_t roaring_read_bits(struct roaring *b) {
    static const unsigned char mirrored[16] = {0, 8, 4, 12, 2, 10, 6, 14, 1, 9, 5, 13, 3, 11, 7, 15};
    const unsigned char *from = rdb_reader_raw(&b->r, CONTAINER_BYTES);
    uint32_t total = 0;
    for (size_t i = 0; from != NULL && i < CONTAINER_BYTES; i++) {
        if (from[i] == 0)
            continue;
        if (i >= b->end - b->begin)
            return 0;
        if (b->bits != NULL)
            b->bits[b->begin + i] = (unsigned char)(mirrored[from[i] % 16] << 4 | mirrored[from[i] / 16]);
        total += (uint32_t)__builtin_popcount(from[i]);
    }
    return total;
}

static bool roaring_read_container(struct roaring *b, uint64_t number, uint32_t set_count, bool has_runs) {
    b->begin = number * CONTAINER_BYTES;
    if (b->begin < b->end /* I1 */ || b->begin >= b->len)
        return false;
    b->end = MIN_OF(b->begin + CONTAINER_BYTES, b->len);
    uint32_t found = has_runs                  ? roaring_read_list(b, roaring_u16(&b->r), true)
                     : set_count <= LISTED_MAX ? roaring_read_list(b, set_count, false)
                                               : roaring_read_bits(b);
    return found == set_count && rdb_meter_spend(b->meter, CONTAINER_BYTES, 0);
}

static bool roaring_read_bucket(struct roaring *b) {
    uint64_t upper = roaring_u32(&b->r);
    uint32_t cookie = roaring_u32(&b->r);
    bool has_flags = (uint16_t)cookie == COOKIE_RUNS;
    size_t count = has_flags ? (cookie >> 16) + 1 : roaring_u32(&b->r);
    const unsigned char *flags = has_flags ? rdb_reader_raw(&b->r, (count + 7) / 8) : NULL;
    struct rdb_reader heads = b->r;
    (void)rdb_reader_raw(&b->r, count * (has_flags && count < OFFSETS_FROM ? 4 : 8));
    if (!has_flags && cookie != COOKIE_PLAIN)
        return false;
    for (size_t i = 0; i < count && !rdb_reader_has_failed(&b->r); i++) {
        uint64_t number = upper << 16 | roaring_u16(&heads);
        if (!roaring_read_container(b, number, roaring_u16(&heads) + 1,
                                    flags != NULL && (flags[i / 8] >> i % 8 & 1) != 0))
            return false;
    }
    return !rdb_reader_has_failed(&b->r);
}

bool rdb_roaring_expand(struct bytes bitmap, char *bits, uint64_t len, struct rdb_meter *meter) {
    struct roaring b = {.meter = meter, .bits = (unsigned char *)bits, .len = len};
    rdb_reader_init(&b.r, bitmap);
    for (uint64_t left = rdb_reader_u64(&b.r); left != 0; left--)
        if (!roaring_read_bucket(&b))
            return false;
    return !rdb_reader_has_failed(&b.r) && rdb_reader_left(&b.r) == 0;
}
