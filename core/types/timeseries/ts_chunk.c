/* ts_chunk.c: encodes and decodes samples. A code is built in a scratch area first, so that its length is known before
 * the chunk changes.
 *
 * Deltas wrap around at 64 bits, so no input makes the arithmetic undefined. */
#include "core/types/timeseries/ts_chunk.h"

#include "core/base/min_max.h"

#include <string.h>

enum {
    LEADING_BITS = 5,
    LENGTH_BITS = 6,
    LEADING_MAX = (1 << LEADING_BITS) - 1,
    FIRST_TRAILING = 32,
    FIRST_WORD_BYTES = 24,
    HEADER_COUNTS_FROM = 1024,
};

static const uint8_t time_widths[] = {0, 5, 8, 11, 15, 32, 64};

enum { TIME_KIND_MAX = sizeof time_widths - 1 };

static uint64_t low_bits(uint64_t value, unsigned width) {
    return width < 64 ? value & ((UINT64_C(1) << width) - 1) : value;
}

/* Writes `width` bits, 1 to 64, at bit *at and advances it. `value` must have no higher bits. The bits from *at to the
 * end of its word must be zero, unless *at begins a word. */
static inline void put_bits(uint64_t *words, uint32_t *at, uint64_t value, unsigned width) {
    uint64_t *word = words + *at / 64;
    unsigned shift = *at % 64;
    *word = shift != 0 ? *word | value << shift : value;
    if (shift + width > 64)
        word[1] = value >> (64 - shift);
    *at += width;
}

static inline uint64_t get_bits(const uint64_t *words, uint32_t *at, unsigned width) {
    if (width == 0)
        return 0;
    const uint64_t *word = words + *at / 64;
    unsigned shift = *at % 64;
    uint64_t value = *word >> shift;
    if (shift + width > 64)
        value |= word[1] << (64 - shift);
    *at += width;
    return low_bits(value, width);
}

static uint64_t sign_extend(uint64_t value, unsigned width) {
    uint64_t sign = width != 0 ? UINT64_C(1) << (width - 1) : 0;
    return (low_bits(value, width) ^ sign) - sign;
}

struct ts_coder ts_chunk_first_coder(struct ts_sample first) {
    struct ts_coder coder = {.time = first.time, .trailing = FIRST_TRAILING};
    memcpy(&coder.value, &first.value, sizeof coder.value);
    return coder;
}

struct ts_sample ts_chunk_sample(const struct ts_coder *coder) {
    struct ts_sample sample = {.time = coder->time};
    memcpy(&sample.value, &coder->value, sizeof sample.value);
    return sample;
}

struct ts_chunk *ts_chunk_new(struct ts_sample first, uint32_t size) {
    struct ts_chunk *chunk = mem_alloc(sizeof *chunk + FIRST_WORD_BYTES);
    *chunk = (struct ts_chunk){.count = 1, .size = size, .first = first, .last = ts_chunk_first_coder(first)};
    return chunk;
}

size_t ts_chunk_capacity_bits(uint32_t size) {
    return 8 * (size >= HEADER_COUNTS_FROM ? size - sizeof(struct ts_chunk) : size);
}

/* ---- encoding ---- */

static inline void encode_time(struct ts_code *code, uint32_t *at, uint64_t change) {
    unsigned kind = 0;
    while (sign_extend(change, time_widths[kind]) != change)
        kind++;
    put_bits(code->words, at, (1u << kind) - 1, kind + (kind < TIME_KIND_MAX));
    if (kind != 0)
        put_bits(code->words, at, low_bits(change, time_widths[kind]), time_widths[kind]);
}

static inline void encode_value(struct ts_code *code, uint32_t *at, uint64_t change) {
    struct ts_coder *coder = &code->after;
    if (change == 0) {
        put_bits(code->words, at, 0, 1);
        return;
    }
    unsigned leading = (unsigned)__builtin_clzll(change), trailing = (unsigned)__builtin_ctzll(change);
    leading = MIN_OF(leading, LEADING_MAX);
    unsigned length = 64 - leading - trailing;
    bool fits = trailing >= coder->trailing && trailing + length <= (unsigned)coder->trailing + coder->length;
    if (fits && coder->length < length + LEADING_BITS + LENGTH_BITS) {
        put_bits(code->words, at, 1, 2);
    } else {
        put_bits(code->words, at, 3 | (leading | (length - 1) << LEADING_BITS) << 2,
                 2 + LEADING_BITS + LENGTH_BITS);
        coder->length = (uint8_t)length;
        coder->trailing = (uint8_t)trailing;
    }
    put_bits(code->words, at, change >> coder->trailing, coder->length);
}

void ts_chunk_encode(const struct ts_coder *before, struct ts_sample sample, struct ts_code *code) {
    uint32_t length = 0;
    memset(code->words, 0, sizeof code->words);
    code->after = *before;
    code->after.time = sample.time;
    code->after.delta = (uint64_t)sample.time - (uint64_t)before->time;
    memcpy(&code->after.value, &sample.value, sizeof sample.value);
    encode_time(code, &length, code->after.delta - before->delta);
    encode_value(code, &length, code->after.value ^ before->value);
    code->after.bits += length;
}

struct ts_chunk *ts_chunk_grow(const struct ts_chunk *chunk, const struct ts_code *code) {
    size_t used = sizeof *chunk + ts_chunk_word_bytes(chunk->last.bits);
    size_t needed = sizeof *chunk + ts_chunk_word_bytes(code->after.bits);
    if (LIKELY(needed == used) || needed <= mem_usable(chunk))
        return NULL;
    size_t full = sizeof *chunk + ts_chunk_capacity_bits(chunk->size) / 8, roomy = needed + needed / 2;
    return memcpy(mem_alloc(needed <= full && full < roomy ? full : roomy), chunk, used);
}

void ts_chunk_put(struct ts_chunk *chunk, const struct ts_code *code) {
    uint32_t at = chunk->last.bits;
    for (const uint64_t *word = code->words; at < code->after.bits; word++)
        put_bits(chunk->words, &at, *word, MIN_OF(code->after.bits - at, 64));
    chunk->last = code->after;
    chunk->count++;
}

void ts_chunk_pop(struct ts_chunk *chunk, const struct ts_coder *before) {
    uint64_t *word = &chunk->words[before->bits / 64];
    *word = low_bits(*word, before->bits % 64);
    chunk->last = *before;
    chunk->count--;
}

struct ts_chunk *ts_chunk_append(struct ts_chunk *chunk, struct ts_sample sample) {
    if (chunk == NULL)
        return ts_chunk_new(sample, 0);
    struct ts_code code;
    ts_chunk_encode(&chunk->last, sample, &code);
    struct ts_chunk *grown = ts_chunk_grow(chunk, &code);
    if (grown != NULL) {
        mem_free(chunk);
        chunk = grown;
    }
    ts_chunk_put(chunk, &code);
    return chunk;
}

/* ---- decoding ---- */

void ts_chunk_decode(const uint64_t *words, struct ts_coder *coder) {
    uint32_t at = coder->bits;
    unsigned kind = 0;
    while (kind < TIME_KIND_MAX && get_bits(words, &at, 1))
        kind++;
    if (kind != 0)
        coder->delta += sign_extend(get_bits(words, &at, time_widths[kind]), time_widths[kind]);
    coder->time = (int64_t)((uint64_t)coder->time + coder->delta);
    if (get_bits(words, &at, 1)) {
        if (get_bits(words, &at, 1)) {
            unsigned window = (unsigned)get_bits(words, &at, LEADING_BITS + LENGTH_BITS);
            coder->length = (uint8_t)((window >> LEADING_BITS) + 1);
            coder->trailing = (uint8_t)((64 - (window & LEADING_MAX) - coder->length) % 64);
        }
        coder->value ^= get_bits(words, &at, coder->length) << coder->trailing;
    }
    coder->bits = at;
}

void ts_chunk_check(const struct ts_chunk *chunk) {
    must(chunk->count != 0);
    must(sizeof *chunk + ts_chunk_word_bytes(chunk->last.bits) <= mem_usable(chunk));
    struct ts_chunk_reader reader = {.chunk = chunk};
    int64_t previous = -1;
    for (struct ts_sample sample; ts_chunk_read(&reader, &sample); previous = sample.time)
        must(sample.time > previous);
    must(reader.coder.bits == chunk->last.bits);
    must(reader.coder.time == chunk->last.time);
    must(reader.coder.value == chunk->last.value);
}
