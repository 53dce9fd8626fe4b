/* json_write.c: writes stored values as JSON text.
 *
 * A packed value is at most 4,096 bytes, so it is written in one go, into room that is reserved for the worst case.
 * Only references (trees and long strings) check the output limit, and can be continued later through a cursor. */
#include "core/json/json_write.h"

#include "core/base/min_max.h"
#include "core/base/num.h"
#include "core/ds/cow.h"
#include "core/json/json_path.h"
#include "core/json/json_string.h"

#include <math.h>

enum {
    STRING_PIECE_BYTES = 4096,
    PLAIN_DIGITS_MAX = 16, /* before the point */
    PLAIN_ZEROS_MAX = 4,   /* between the point and the first digit */
};

/* Writes digits * 10^-decimals, with a digit on both sides of the point. */
static char *put_fixed(char *to, struct bytes digits, int decimals) {
    int before = (int)digits.len - decimals;
    if (before <= 0) {
        memset(to, '0', (size_t)(2 - before));
        to[1] = '.';
        return bytes_copy_short(to + 2 - before, digits);
    }
    if (decimals <= 0) {
        to = memset(bytes_copy_short(to, digits), '0', (size_t)-decimals);
        return bytes_copy_short(to - decimals, BYTES_LIT(".0"));
    }
    to = bytes_copy_short(to, bytes_of(digits.ptr, (size_t)before));
    *to++ = '.';
    return bytes_copy_short(to, bytes_of(digits.ptr + before, (size_t)decimals));
}

static char *put_decimal(char *to, int64_t payload) {
    char digits[NUM_INT_TEXT_MAX];
    int64_t n = payload >> 4;
    if (n < 0)
        *to++ = '-';
    return put_fixed(to, bytes_of(digits, num_from_int(digits, n < 0 ? -n : n)), (int)(payload & 15));
}

static char *format_double(char *to, double number) {
    char text[NUM_INT_TEXT_MAX];
    if (signbit(number))
        *to++ = '-';
    struct num_decimal d = num_decimal_of(fabs(number));
    struct bytes digits = bytes_of(text, num_from_uint(text, d.digits));
    int before = (int)digits.len + d.exponent;
    if (before >= -PLAIN_ZEROS_MAX && before <= PLAIN_DIGITS_MAX)
        return put_fixed(to, digits, -d.exponent);
    to = digits.len > 1 ? put_fixed(to, digits, (int)digits.len - 1) : bytes_copy_short(to, digits);
    *to++ = 'e';
    return to + num_from_int(to, before - 1);
}

static char *put_string(char *to, const struct json_value *v) {
    *to++ = '"';
    if (v->tag == JSON_TAG_ESCAPED) {
        struct buf room = {.ptr = to, .cap = SIZE_MAX};
        json_string_put_escaped(&room, json_value_string(v));
        to += room.len;
    } else {
        to = bytes_copy_short(to, json_value_string(v));
    }
    *to++ = '"';
    return to;
}

static char *put_packed(char *to, const struct json_value *v);

/* Writes a packed array or object. In an object, the separator alternates between a colon and a comma. */
static char *put_container(char *to, const struct json_value *v) {
    bool is_object = v->tag == JSON_TAG_OBJECT;
    const struct json_value *end = json_value_after(v);
    char separator = is_object ? ':' : ',';
    char toggle = separator ^ ',';
    *to++ = is_object ? '{' : '[';
    const char *start = to;
    for (v += JSON_PACKED_HEADER_BYTES; v < end; separator ^= toggle) {
        if (v->tag < JSON_TAG_SMALL_INT) {
            struct bytes text = json_value_string(v);
            *to = '"';
            to = bytes_copy_short(to + 1, text);
            *to++ = '"';
            v += 1 + text.len;
        } else {
            to = put_packed(to, v);
            v = json_value_after(v);
        }
        *to++ = separator;
    }
    to -= to != start;
    *to++ = is_object ? '}' : ']';
    return to;
}

/* `to` has room for JSON_WRITE_EXPANSION_MAX times the stored size. */
static char *put_packed(char *to, const struct json_value *v) {
    switch (json_value_kind(v)) {
    case JSON_NULL: return bytes_copy_short(to, BYTES_LIT("null"));
    case JSON_BOOLEAN:
        return bytes_copy_short(to, v->tag == JSON_TAG_TRUE ? BYTES_LIT("true") : BYTES_LIT("false"));
    case JSON_INTEGER:
        return to + (v->tag == JSON_TAG_UINT64 ? num_from_uint(to, (uint64_t)json_value_int(v))
                                               : num_from_int(to, json_value_int(v)));
    case JSON_DOUBLE:
        return v->tag < JSON_TAG_FLOAT ? put_decimal(to, json_value_int(v))
                                       : format_double(to, json_value_double(v));
    case JSON_STRING: return put_string(to, v);
    case JSON_ARRAY:
    case JSON_OBJECT: break;
    }
    return put_container(to, v);
}

static void write_packed(struct buf *out, const struct json_value *v) {
    char *to = buf_room(out, JSON_WRITE_EXPANSION_MAX * json_value_bytes(v));
    buf_commit(out, (size_t)(put_packed(to, v) - to));
}

static void write_name(struct buf *out, struct bytes name) {
    buf_put_char(out, '"');
    json_string_put_escaped(out, name);
    BUF_PUT_LIT(out, "\":");
}

static struct bytes frozen_string(const struct json_value *v, const struct cow *cow) {
    struct bytes text = json_value_string(v);
    return json_value_is_reference(v) ? bytes_of(cow_read(cow, text.ptr), text.len) : text;
}

static bool step_string(const struct json_writer *w, struct bytes text, uint32_t *at) {
    for (size_t len; *at < text.len; *at += (uint32_t)len) {
        if (w->out->len >= w->len_max)
            return false;
        len = MIN_OF(text.len - *at, STRING_PIECE_BYTES);
        json_string_put_escaped(w->out, bytes_of(text.ptr + *at, len));
    }
    return true;
}

/* Writes `v`, which is inside `depth` references, or continues it if the cursor has it open. Returns false if it has
 * stopped at len_max. */
static bool step(const struct json_writer *w, const struct json_value *v, const struct cow *cow,
                 struct json_write_cursor *cursor, unsigned depth) {
    enum json_kind kind = json_value_kind(v);
    const char *marks = kind == JSON_STRING ? "\"\"" : kind == JSON_ARRAY ? "[]" : "{}";
    struct json_iter it;
    if (!json_value_is_reference(v)) {
        write_packed(w->out, v);
        return true;
    }
    if (cursor->open == depth) {
        buf_put_char(w->out, marks[0]);
        cursor->at[cursor->open++] = 0;
    }
    if (kind == JSON_STRING && !step_string(w, frozen_string(v, cow), &cursor->at[depth]))
        return false;
    if (kind != JSON_STRING)
        json_iter_init(&it, v, cursor->at[depth], cow);
    for (; kind != JSON_STRING && json_iter_next(&it); cursor->at[depth]++) {
        bool is_begun = cursor->open > depth + 1;
        if (!is_begun && w->out->len >= w->len_max)
            return false;
        if (!is_begun && it.index != 0)
            buf_put_char(w->out, ',');
        if (!is_begun && it.name != NULL)
            write_name(w->out, frozen_string(it.name, cow));
        if (!step(w, it.value, cow, cursor, depth + 1))
            return false;
    }
    buf_put_char(w->out, marks[1]);
    cursor->open = depth;
    return true;
}

bool json_write_step(const struct json_writer *w, const struct json_value *v, const struct cow *cow,
                     struct json_write_cursor *cursor) {
    return step(w, v, cow, cursor, 0);
}

/* ---- with white space ---- */

static void write_line_break(struct json_writer *w) {
    if (w->format == NULL || w->out->len >= w->len_max)
        return;
    buf_put_bytes(w->out, w->format->newline);
    for (unsigned i = 0; i < w->level && w->format->indent.len != 0 && w->out->len < w->len_max; i++)
        buf_put_bytes(w->out, w->format->indent);
}

void json_write_open(struct json_writer *w, char bracket) {
    buf_put_char(w->out, bracket);
    w->level++;
}

void json_write_item(struct json_writer *w, bool is_first, const struct bytes *name) {
    if (!is_first)
        buf_put_char(w->out, ',');
    write_line_break(w);
    if (name != NULL)
        write_name(w->out, *name);
    if (name != NULL && w->format != NULL)
        buf_put_bytes(w->out, w->format->space);
}

void json_write_close(struct json_writer *w, char bracket, bool is_empty) {
    w->level--;
    if (!is_empty)
        write_line_break(w);
    buf_put_char(w->out, bracket);
}

static ATTR_NOINLINE bool write_compact(const struct json_writer *w, const struct json_value *v) {
    struct json_write_cursor cursor;
    cursor.open = 0;
    return step(w, v, NULL, &cursor, 0);
}

bool json_write(struct json_writer *w, const struct json_value *v) {
    struct json_iter it;
    if (w->out->len >= w->len_max)
        return false;
    if (w->format == NULL || !json_value_is_container(v))
        return write_compact(w, v);
    bool is_object = json_value_kind(v) == JSON_OBJECT;
    json_write_open(w, is_object ? '{' : '[');
    for (json_iter_init(&it, v, 0, NULL); json_iter_next(&it);) {
        struct bytes name = is_object ? json_value_string(it.name) : BYTES_NONE;
        json_write_item(w, it.index == 0, is_object ? &name : NULL);
        if (!json_write(w, it.value))
            return false;
    }
    json_write_close(w, is_object ? '}' : ']', json_value_count(v) == 0);
    return true;
}

static size_t double_bound(double number) {
    enum { DIGITS_MAX = 17 };
    char text[NUM_INT_TEXT_MAX];
    double size = fabs(number);
    size_t sign = signbit(number) != 0;
    if (size < 1e15 && !islessgreater((double)(int64_t)size, size))
        return sign + num_from_int(text, (int64_t)size) + strlen(".0");
    if (size < 1e-3 || size >= 1e15)
        return sign + DIGITS_MAX + strlen(".e-308");
    return sign + DIGITS_MAX + strlen(".") + (size < 1) + (size < 0.1) + (size < 0.01);
}

static ATTR_NOINLINE size_t scalar_bound(const struct json_value *v) {
    char text[JSON_WRITE_EXPANSION_MAX * (1 + sizeof(double))];
    if (json_value_kind(v) == JSON_STRING)
        return 2 + json_string_escaped_len(json_value_string(v));
    return (size_t)(put_packed(text, v) - text);
}

static uint64_t container_bound(const struct json_value *v);

static inline uint64_t bound(const struct json_value *v) {
    if (v->tag < JSON_TAG_SMALL_INT)
        return 2u + v->tag;
    if (v->tag == JSON_TAG_DOUBLE || v->tag == JSON_TAG_FLOAT)
        return double_bound(json_value_double(v));
    return json_value_is_container(v) ? container_bound(v) : scalar_bound(v);
}

static uint64_t container_bound(const struct json_value *v) {
    struct json_iter it;
    uint64_t len = json_value_count(v) == 0 ? 2 : 1;
    for (json_iter_init(&it, v, 0, NULL); json_iter_next(&it);)
        len += (it.name != NULL ? bound(it.name) + 1 : 0) + bound(it.value) + 1;
    return len;
}

uint64_t json_write_bound(const struct json_value *v) {
    return bound(v);
}

bool json_write_matches(struct json_writer *w, const struct json_matches *matches) {
    json_write_open(w, '[');
    for (size_t i = 0; i < matches->count; i++) {
        json_write_item(w, i == 0, NULL);
        if (!json_write(w, matches->at[i].value))
            return false;
    }
    json_write_close(w, ']', matches->count == 0);
    return true;
}
