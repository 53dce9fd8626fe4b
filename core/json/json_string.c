/* json_string.c: validates UTF-8, and escapes strings. Most text is plain ASCII, so the scans test eight bytes at a
 * time. */
#include "core/json/json_string.h"

#include "core/base/num.h"

#define EVERY_BYTE(byte) (UINT64_C(0x0101010101010101) * (byte))

static uint64_t word_at(const char *at) {
    uint64_t word;
    memcpy(&word, at, sizeof word);
    return word;
}

/* The length of the multibyte character at the start of `text`, or 0. Source: RFC 3629, section 4. */
static size_t character_len(const unsigned char *at, size_t left) {
    size_t len = at[0] < 0xc2 || at[0] > 0xf4 ? 0 : at[0] < 0xe0 ? 2 : at[0] < 0xf0 ? 3 : 4;
    unsigned low = at[0] == 0xe0 ? 0xa0 : at[0] == 0xf0 ? 0x90 : 0x80;
    unsigned high = at[0] == 0xed ? 0x9f : at[0] == 0xf4 ? 0x8f : 0xbf;
    if (len > left)
        return 0;
    for (size_t i = 1; i < len; i++, low = 0x80, high = 0xbf)
        if (at[i] < low || at[i] > high)
            return 0;
    return len;
}

size_t json_string_valid_len(struct bytes text) {
    size_t at = 0;
    while (at < text.len) {
        while (text.len - at > 16 &&
               ((word_at(text.ptr + at) | word_at(text.ptr + at + 8)) & EVERY_BYTE(0x80)) == 0)
            at += 16;
        const unsigned char *next = (const unsigned char *)text.ptr + at;
        size_t len = *next < 0x80 ? 1 : character_len(next, text.len - at);
        if (len == 0)
            break;
        at += len;
    }
    return at;
}

/* Nonzero if a byte is below `bound`, which is at most 128. */
static uint64_t has_byte_below(uint64_t word, unsigned bound) {
    return (word - EVERY_BYTE(bound)) & ~word & EVERY_BYTE(0x80);
}

/* True if none of the eight bytes needs an escape. The XOR with 2 turns a quote into 0x20 and keeps control characters
 * below that, so one comparison finds both. */
static bool is_plain_word(uint64_t word) {
    return (has_byte_below(word ^ EVERY_BYTE(2), 0x21) | has_byte_below(word ^ EVERY_BYTE('\\'), 1)) == 0;
}

size_t json_string_plain_len(struct bytes text) {
    size_t at = 0;
    while (text.len - at >= 8 && is_plain_word(word_at(text.ptr + at)))
        at += 8;
    if (at != 0 && text.len - at < 8 && is_plain_word(word_at(text.ptr + text.len - 8)))
        return text.len;
    while (at < text.len && (unsigned char)(text.ptr[at] ^ 2) > 0x20 && text.ptr[at] != '\\')
        at++;
    return at;
}

/* The letter after the backslash, or 0 if the byte needs the long form. */
static char short_escape(unsigned char byte) {
    static const char letters[] = {['\b'] = 'b', ['\t'] = 't', ['\n'] = 'n', ['\f'] = 'f',
                                   ['\r'] = 'r', ['"'] = '"',  ['\\'] = '\\'};
    return letters[byte];
}

void json_string_put_escaped(struct buf *out, struct bytes text) {
    for (;;) {
        size_t plain = json_string_plain_len(text);
        buf_put(out, text.ptr, plain);
        if (plain == text.len)
            return;
        char escape[6] = {'\\', short_escape((unsigned char)text.ptr[plain]), '0', '0'};
        bool is_short = escape[1] != 0;
        if (!is_short) {
            escape[1] = 'u';
            num_hex(escape + 4, text.ptr + plain, 2);
        }
        buf_put(out, escape, is_short ? 2 : 6);
        text = bytes_of(text.ptr + plain + 1, text.len - plain - 1);
    }
}

size_t json_string_escaped_len(struct bytes text) {
    size_t len = text.len;
    for (size_t plain; (plain = json_string_plain_len(text)) != text.len;) {
        len += short_escape((unsigned char)text.ptr[plain]) != 0 ? 1 : 5;
        text = bytes_of(text.ptr + plain + 1, text.len - plain - 1);
    }
    return len;
}

/* The UTF-16 unit that is escaped at `offset`, or UINT32_MAX. */
static uint32_t read_unit(struct bytes text, size_t offset) {
    uint32_t unit = 0;
    if (text.len < offset + 6 || text.ptr[offset] != '\\' || text.ptr[offset + 1] != 'u')
        return UINT32_MAX;
    for (size_t i = offset + 2; i < offset + 6; i++) {
        unsigned digit = (unsigned)(unsigned char)text.ptr[i] - '0';
        unsigned letter = ((unsigned char)text.ptr[i] | 0x20u) - 'a';
        if (digit > 9 && letter > 5)
            return UINT32_MAX;
        unit = unit << 4 | (digit <= 9 ? digit : letter + 10);
    }
    return unit;
}

size_t json_string_read_unicode(struct bytes text, uint32_t *code_out) {
    uint32_t first = *code_out = read_unit(text, 0);
    if (first >> 11 != 0xd800 >> 11)
        return first == UINT32_MAX ? 0 : 6;
    uint32_t second = read_unit(text, 6);
    *code_out = 0x10000 + ((first & 0x3ff) << 10 | (second & 0x3ff));
    return first < 0xdc00 && second >> 10 == 0xdc00 >> 10 ? 12 : 0;
}

#undef EVERY_BYTE
