/* array_cell.c: converts between texts and cells. Numbers and short strings need no allocation. */
#include "core/types/array/array_cell.h"

#include "core/base/num.h"

#include <endian.h>

enum {
    TAG_BITS = 3,
    TAG_MASK = 7,
    TAG_BYTES = 2,
    TAG_ASCII = 4,
    TAG_DECIMAL = 6,
    DECIMAL_SCALE_MAX = 16,
    DECIMAL_CHARS_MAX = 19, /* without the sign; this many digits fit into 64 bits */
    DECIMAL_SIGN = 1 << 7,
    DECIMAL_DIGITS_SHIFT = 8,
    LONG_TEXT_BYTES = 4096, /* from this length on, array_cell_try_new may fail */
};

void array_cell_pool_add(struct array_cell_pool *pool, const void *block) {
    pool->bytes += mem_usable(block);
    pool->blocks++;
    cow_note_new(&pool->cow, block);
}

void *array_cell_pool_alloc(struct array_cell_pool *pool, size_t bytes) {
    void *block = mem_alloc_tight(bytes);
    array_cell_pool_add(pool, block);
    return block;
}

void array_cell_pool_free(struct array_cell_pool *pool, void *block) {
    pool->bytes -= mem_usable(block);
    pool->blocks--;
    cow_free(&pool->cow, block);
}

/* ---- encoding; ARRAY_CELL_EMPTY means that the text does not fit ---- */

static uint64_t encode_decimal(struct bytes text) {
    bool is_negative = text.ptr[0] == '-';
    const char *chars = text.ptr + is_negative;
    size_t len = text.len - is_negative;
    size_t point = 0;
    uint64_t digits = 0;
    if (len < 3 || len > DECIMAL_CHARS_MAX || (chars[0] == '0' && chars[1] != '.'))
        return ARRAY_CELL_EMPTY;
    for (size_t i = 0; i < len; i++) {
        if (chars[i] >= '0' && chars[i] <= '9')
            digits = digits * 10 + (uint64_t)(chars[i] - '0');
        else if (chars[i] == '.' && point == 0 && i != 0)
            point = i;
        else
            return ARRAY_CELL_EMPTY;
    }
    uint64_t scale = len - point - 1;
    if (point == 0 || scale == 0 || scale > DECIMAL_SCALE_MAX || digits >> (64 - DECIMAL_DIGITS_SHIFT) != 0)
        return ARRAY_CELL_EMPTY;
    return digits << DECIMAL_DIGITS_SHIFT | (is_negative ? DECIMAL_SIGN : 0) | (scale - 1) << TAG_BITS |
           TAG_DECIMAL;
}

static uint64_t encode_number(struct bytes text) {
    int64_t value;
    if (text.len == 0 || (unsigned char)text.ptr[0] > '9')
        return ARRAY_CELL_EMPTY;
    if (!num_parse_int(text, &value))
        return encode_decimal(text);
    uint64_t zigzag = (uint64_t)value << 1 ^ (value < 0 ? UINT64_MAX : 0);
    return zigzag >> 63 != 0 ? ARRAY_CELL_EMPTY : zigzag << 1 | 1;
}

/* Encodes a text of up to 8 bytes. The three shifts at the end squeeze out the high bit of each ASCII character. */
static uint64_t encode_short(struct bytes text) {
    uint64_t w = 0;
    if (text.len > sizeof w)
        return ARRAY_CELL_EMPTY;
    for (size_t i = 0; i < text.len; i++)
        w |= (uint64_t)(unsigned char)text.ptr[i] << 8 * i;
    if (text.len == 0 || text.ptr[text.len - 1] == '\0' || (w & 0x8080808080808080) != 0)
        return text.len == sizeof w ? ARRAY_CELL_EMPTY : (w << TAG_BITS | text.len) << TAG_BITS | TAG_BYTES;
    w = (w & 0x007f007f007f007f) | (w & 0x7f007f007f007f00) >> 1;
    w = (w & 0x00003fff00003fff) | (w & 0x3fff00003fff0000) >> 2;
    w = (w & 0x000000000fffffff) | (w & 0x0fffffff00000000) >> 4;
    return w << TAG_BITS | TAG_ASCII;
}

static uint64_t encode_block(struct bytes text, bool may_fail) {
    size_t header_bytes = 1;
    for (size_t rest = text.len >> 7; rest != 0; rest >>= 7)
        header_bytes++;
    size_t bytes = header_bytes + text.len;
    unsigned char *block =
        may_fail && text.len >= LONG_TEXT_BYTES ? mem_try_alloc(bytes) : mem_alloc_tight(bytes);
    if (block == NULL)
        return ARRAY_CELL_EMPTY;
    for (size_t i = 0; i < header_bytes; i++)
        block[i] = (unsigned char)((text.len >> 7 * i & 0x7f) | (i + 1 < header_bytes ? 0x80 : 0));
    memcpy(block + header_bytes, text.ptr, text.len);
    must((uintptr_t)block >> 8 * ARRAY_CELL_ADDRESS_BYTES == 0);
    return (uintptr_t)block;
}

static uint64_t encode(struct bytes text, bool may_fail) {
    uint64_t cell = encode_number(text);
    if (cell == ARRAY_CELL_EMPTY)
        cell = encode_short(text);
    return cell != ARRAY_CELL_EMPTY ? cell : encode_block(text, may_fail);
}

uint64_t array_cell_new(struct bytes text) {
    return encode(text, false);
}

uint64_t array_cell_try_new(struct bytes text) {
    return encode(text, true);
}

/* ---- decoding ---- */

static unsigned decimal_scale(uint64_t cell) {
    return (unsigned)(cell >> TAG_BITS) % DECIMAL_SCALE_MAX + 1;
}

static struct bytes decode_decimal(uint64_t cell, char *scratch) {
    char *end = scratch + ARRAY_CELL_TEXT_MAX;
    char *at = end;
    uint64_t digits = cell >> DECIMAL_DIGITS_SHIFT;
    for (unsigned i = decimal_scale(cell); i > 0; i--, digits /= 10)
        *--at = (char)('0' + digits % 10);
    *--at = '.';
    do {
        *--at = (char)('0' + digits % 10);
        digits /= 10;
    } while (digits != 0);
    if (cell & DECIMAL_SIGN)
        *--at = '-';
    return bytes_of(at, (size_t)(end - at));
}

static struct bytes decode_word(uint64_t word, size_t len, char *scratch) {
    word = htole64(word);
    memcpy(scratch, &word, sizeof word);
    return bytes_of(scratch, len);
}

static struct bytes decode_ascii(uint64_t w, char *scratch) {
    w = (w & 0x000000000fffffff) | (w << 4 & 0x0fffffff00000000);
    w = (w & 0x00003fff00003fff) | (w << 2 & 0x3fff00003fff0000);
    w = (w & 0x007f007f007f007f) | (w << 1 & 0x7f007f007f007f00);
    return decode_word(w, 8 - (size_t)__builtin_clzll(w) / 8, scratch);
}

static struct bytes decode_block(const unsigned char *at) {
    size_t len = *at & 0x7f;
    for (unsigned shift = 7; *at++ & 0x80; shift += 7)
        len |= (size_t)(*at & 0x7f) << shift;
    return bytes_of(at, len);
}

struct bytes array_cell_text(uint64_t cell, char scratch[ARRAY_CELL_TEXT_MAX]) {
    int64_t value;
    dcheck(cell != ARRAY_CELL_EMPTY);
    if (array_cell_is_int(cell, &value))
        return bytes_of(scratch, num_from_int(scratch, value));
    switch (cell & TAG_MASK) {
    case TAG_DECIMAL: return decode_decimal(cell, scratch);
    case TAG_ASCII: return decode_ascii(cell >> TAG_BITS, scratch);
    case TAG_BYTES: return decode_word(cell >> 2 * TAG_BITS, cell >> TAG_BITS & 7, scratch);
    default: return decode_block(array_cell_block(cell));
    }
}

bool array_cell_number(uint64_t cell, long double *value_out) {
    static const double powers[DECIMAL_SCALE_MAX + 1] = {1e0, 1e1,  1e2,  1e3,  1e4,  1e5,  1e6,  1e7, 1e8,
                                                         1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15, 1e16};
    char scratch[ARRAY_CELL_TEXT_MAX];
    int64_t value;
    if (array_cell_is_int(cell, &value)) {
        *value_out = (long double)value;
        return true;
    }
    if ((cell & TAG_MASK) != TAG_DECIMAL)
        return num_parse_longdouble(array_cell_text(cell, scratch), value_out);
    /* Both operands are exact, so the quotient is rounded as strtold would round it. */
    long double magnitude =
        (long double)(int64_t)(cell >> DECIMAL_DIGITS_SHIFT) / (long double)powers[decimal_scale(cell)];
    *value_out = cell & DECIMAL_SIGN ? -magnitude : magnitude;
    return true;
}
