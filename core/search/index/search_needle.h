/* search_needle.h: searches a slot of a record (search_record.h) for terms, without decoding it.
 *
 * A slot stores each term as its *code*: the term's number + 1, as a varint. A *needle* is the code of one term, or
 * of two adjacent ones. It is compared at 16 positions at a time, without branches on the contents. The search runs
 * from the end of the slot to its start. So the bytes that a load reads outside the slot lie before it, in the same
 * record. */
#pragma once

#include "core/search/index/search_record.h"

enum { SEARCH_NEEDLE_BYTES_MAX = 10, SEARCH_NEEDLE_LANES = 16 };

static_assert(offsetof(struct search_record, data) >= SEARCH_NEEDLE_LANES + SEARCH_NEEDLE_BYTES_MAX,
              "reads stay in the record");

typedef int8_t search_lanes __attribute__((vector_size(SEARCH_NEEDLE_LANES)));

/* A zeroed needle is empty. */
struct search_needle {
    size_t len;
    char code[SEARCH_NEEDLE_BYTES_MAX][SEARCH_NEEDLE_LANES]; /* each byte in all lanes */
};

static inline void search_needle_append(struct search_needle *needle, uint32_t term_number) {
    uint8_t code[SEARCH_VARINT_BYTES_MAX];
    for (const uint8_t *at = code, *end = search_varint_write(code, term_number + 1); at < end; at++)
        memset(needle->code[needle->len++], *at, SEARCH_NEEDLE_LANES);
}

static inline search_lanes search_needle__load(const char *at) {
    search_lanes lanes;
    memcpy(&lanes, at, sizeof lanes);
    return lanes;
}

/* Counts the positions at + i at which the needle begins, for each lane i that is 1 in `ones`. Most needles have one
 * or two bytes. */
static inline uint32_t search_needle__count_at(const struct search_needle *needle, const char *at,
                                               search_lanes ones) {
    size_t last = needle->len - 1;
    ones &= (search_lanes)(search_needle__load(at - 1) >= 0); /* a varint ends before it */
    ones &= (search_lanes)(search_needle__load(at) == search_needle__load(needle->code[0]));
    ones &= (search_lanes)(search_needle__load(at + last) == search_needle__load(needle->code[last]));
    for (size_t i = 1; UNLIKELY(i < last); i++)
        ones &= (search_lanes)(search_needle__load(at + i) == search_needle__load(needle->code[i]));
    uint64_t halves[2];
    memcpy(halves, &ones, sizeof halves);
    return (uint32_t)((halves[0] + halves[1]) * UINT64_C(0x0101010101010101) >> 56);
}

/* Counts the occurrences of the needle in a slot. Neither the needle nor the slot may be empty. */
static inline uint32_t search_needle_count(const struct search_needle *needle, struct bytes slot) {
    const search_lanes from_end = {15, 14, 13, 12, 11, 10, 9, 8, 7, 6, 5, 4, 3, 2, 1, 0};
    const search_lanes ones = (search_lanes){0} + 1;
    ptrdiff_t end = (ptrdiff_t)slot.len - (ptrdiff_t)needle->len + 1;
    uint32_t count = 0;
    for (; end > SEARCH_NEEDLE_LANES; end -= SEARCH_NEEDLE_LANES)
        count += search_needle__count_at(needle, slot.ptr + end - SEARCH_NEEDLE_LANES, ones);
    search_lanes inside = (search_lanes)(from_end < (int8_t)end) & ones;
    return count + search_needle__count_at(needle, slot.ptr + end - SEARCH_NEEDLE_LANES, inside);
}

/* ---- many terms ---- */

/* A set of codes to find in TEXT slots, with few false positives. A zeroed filter is empty. */
struct search_code_filter {
    uint64_t endings[(1 << 16) / 64]; /* one bit per pair of bytes that can end a code */
    uint64_t codes[(1 << 16) / 64];   /* one bit for the low 16 bits of each code */
};

static inline void search_code_filter_add(struct search_code_filter *filter, uint32_t code) {
    uint32_t ending = (code & 0x7f) << 8;
    filter->codes[(uint16_t)code / 64] |= UINT64_C(1) << code % 64;
    if (code < SEARCH_VARINT_MORE) { /* one byte, which may follow the last byte of any varint */
        filter->endings[ending / 64] = filter->endings[ending / 64 + 1] = UINT64_MAX;
    } else {
        ending |= SEARCH_VARINT_MORE | (code >> 7 & 0x7f);
        filter->endings[ending / 64] |= UINT64_C(1) << ending % 64;
    }
}

/* Finds the next code of the set without decoding the others, and moves *at past it. False at the end of the slot. */
static inline bool search_code_filter_next(const struct search_code_filter *filter, const uint8_t **at,
                                           const uint8_t *end, uint32_t *code_out) {
    *code_out = 0;
    for (const uint8_t *pair = *at - 1; pair < end - 1; pair++) {
        size_t ending = (uint16_t)(pair[0] | pair[1] << 8);
        if (LIKELY(!(filter->endings[ending / 64] >> ending % 64 & 1)))
            continue;
        for (*at = pair + 1; (*at)[-1] & SEARCH_VARINT_MORE;)
            --*at;
        *code_out = (uint32_t)search_varint_read(at);
        if (filter->codes[(uint16_t)*code_out / 64] >> *code_out % 64 & 1)
            return true;
    }
    *at = end;
    return false;
}
