/* buf.c: the slow paths of struct buf.
 *
 * Policy: capacity doubles until 1 MiB and then grows in steps of 1 MiB or a quarter, whichever is more, so that
 * appending n bytes costs O(n) in all and a big reply does not waste half its block.
 *
 * INFO and CLIENT LIST are mostly formatting, and the C library spends more on setting up a call than on its text.
 * buf_vprintf therefore converts plain strings and numbers itself, and passes on the format from the first other
 * conversion. */
#include "core/base/buf.h"

#include "core/base/buf_ref.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/num_fixed.h"

#include <stdio.h>

enum { BUF_FIRST_BYTES = 64, BUF_DOUBLE_MAX_BYTES = 1 << 20 };

void buf_deinit(struct buf *b) {
    buf_truncate(b, 0);
    mem_free(b->ptr);
    buf_init(b);
}

void buf__grow(struct buf *b, size_t more, bool is_counted) {
    size_t need = b->len + more;
    must(need >= more);
    size_t cap = b->cap ? b->cap : BUF_FIRST_BYTES;
    while (cap < need)
        cap += cap < BUF_DOUBLE_MAX_BYTES ? cap : MAX_OF(cap / 4, BUF_DOUBLE_MAX_BYTES);
    buf__reserve(b, cap, is_counted);
}

void buf__reserve(struct buf *b, size_t cap, bool is_counted) {
    if (cap <= b->cap)
        return;
    b->ptr = is_counted ? mem_realloc(b->ptr, cap) : mem_realloc_uncounted(b->ptr, cap);
    b->cap = cap;
}

ATTR_PRINTF(2, 0) static void put_with_libc(struct buf *b, const char *format, va_list args) {
    va_list again;
    va_copy(again, args);
    char *room = buf_room(b, 128);
    int n = vsnprintf(room, 128, format, args);
    must(n >= 0);
    if ((size_t)n >= 128) {
        room = buf_room(b, (size_t)n + 1);
        n = vsnprintf(room, (size_t)n + 1, format, again);
        must(n >= 0);
    }
    va_end(again);
    b->len += (size_t)n;
}

static void put_int(struct buf *b, int64_t value) {
    b->len += num_from_int(buf_room(b, NUM_INT_TEXT_MAX), value);
}

static void put_uint(struct buf *b, uint64_t value) {
    b->len += num_from_uint(buf_room(b, NUM_INT_TEXT_MAX), value);
}

static void put_string(struct buf *b, const char *text) {
    buf_put_bytes(b, bytes_cstr(text ? text : "(null)"));
}

ATTR_NOINLINE static void put_fixed(struct buf *b, double value, unsigned decimals) {
    char text[NUM_DOUBLE_TEXT_MAX];
    buf_put(b, text, num_fixed_format(text, (long double)value, decimals));
}

/* Converts %s, %d, %u, %ld, %lu, %zu, %.Nf or %%. `spec` follows the percent sign. Returns its length, or 0 without
 * taking an argument if it is anything else. */
static size_t put_conversion(struct buf *b, const char *spec, va_list *args) {
    switch (spec[0]) {
    case '%': buf_put_char(b, '%'); return 1;
    case 's': put_string(b, va_arg(*args, const char *)); return 1;
    case 'd': put_int(b, va_arg(*args, int)); return 1;
    case 'u': put_uint(b, va_arg(*args, unsigned)); return 1;
    case 'l':
        if (spec[1] == 'd')
            put_int(b, va_arg(*args, long));
        else if (spec[1] == 'u')
            put_uint(b, va_arg(*args, unsigned long));
        else
            return 0;
        return 2;
    case 'z':
        if (spec[1] != 'u')
            return 0;
        put_uint(b, va_arg(*args, size_t));
        return 2;
    case '.':
        if (spec[1] < '0' || spec[1] > '9' || spec[2] != 'f')
            return 0;
        put_fixed(b, va_arg(*args, double), (unsigned)(spec[1] - '0'));
        return 3;
    default: return 0;
    }
}

void buf_vprintf(struct buf *b, const char *format, va_list args) {
    va_list rest;
    va_copy(rest, args);
    for (;;) {
        const char *percent = strchrnul(format, '%');
        buf_put(b, format, (size_t)(percent - format));
        format = percent;
        size_t len = *format ? put_conversion(b, format + 1, &rest) : 0;
        if (len == 0)
            break;
        format += 1 + len;
    }
    if (*format)
        put_with_libc(b, format, rest);
    va_end(rest);
    *buf_room(b, 1) = '\0';
}

void buf_printf(struct buf *b, const char *format, ...) {
    va_list args;
    va_start(args, format);
    buf_vprintf(b, format, args);
    va_end(args);
}

void buf_consume(struct buf *b, size_t count) {
    must(count <= b->len && b->refs == NULL);
    b->len -= count;
    if (b->len && count)
        memmove(b->ptr, b->ptr + count, b->len);
}

void buf_clear(struct buf *b, size_t keep_bytes) {
    buf_truncate(b, 0);
    if (b->cap > keep_bytes)
        buf_deinit(b);
}

void buf_put_quoted(struct buf *b, struct bytes text) {
    static const char plain[] = "\n\r\t\a\b\\\"";
    static const char letter[] = "nrtab\\\"";
    buf_put_char(b, '"');
    for (size_t i = 0; i < text.len; i++) {
        unsigned char c = (unsigned char)text.ptr[i];
        const char *at = c ? memchr(plain, c, sizeof plain - 1) : NULL;
        if (at) {
            buf_put_char(b, '\\');
            buf_put_char(b, letter[at - plain]);
        } else if (c >= ' ' && c <= '~') {
            buf_put_char(b, (char)c);
        } else {
            buf_printf(b, "\\x%02x", (unsigned)c);
        }
    }
    buf_put_char(b, '"');
}
