/* json_cbor.c: reads the CBOR (RFC 8949) that RedisJSON 8.8 saves.
 *
 * All lengths are definite, and names are text. An array of only integers or only doubles is a little-endian typed
 * array (RFC 8746) in the narrowest type that holds it. Source: the output of DUMP. */
#include "core/json/json_string.h"
#include "core/types/json/json.h"

#include <math.h>

enum major {
    MAJOR_UINT,
    MAJOR_NEGATIVE,
    MAJOR_BYTES,
    MAJOR_TEXT,
    MAJOR_ARRAY,
    MAJOR_MAP,
    MAJOR_TAG,
    MAJOR_SIMPLE
};

enum number_type { NUMBER_UNSIGNED, NUMBER_SIGNED, NUMBER_FLOAT, NUMBER_BFLOAT };

struct reader {
    struct bytes rest;
    json_on_token *on_token;
    void *ctx;
    unsigned depth;
};

struct head {
    enum major major;
    unsigned width; /* bytes of the argument */
    uint64_t argument;
};

static bool take(struct reader *r, uint64_t len, struct bytes *taken_out) {
    *taken_out = bytes_of(r->rest.ptr, len);
    if (len > r->rest.len)
        return false;
    r->rest = bytes_of(r->rest.ptr + len, r->rest.len - len);
    return true;
}

static bool read_head(struct reader *r, struct head *head_out) {
    struct bytes bytes;
    if (r->rest.len == 0 || !take(r, 1, &bytes))
        return false;
    unsigned info = bytes.ptr[0] & 31;
    *head_out =
        (struct head){(uint8_t)bytes.ptr[0] >> 5, info < 24 ? 0 : 1u << (info - 24), info < 24 ? info : 0};
    if (info > 27 || !take(r, head_out->width, &bytes))
        return false;
    for (size_t i = 0; i < bytes.len; i++)
        head_out->argument = head_out->argument << 8 | (uint8_t)bytes.ptr[i];
    return true;
}

static bool emit(struct reader *r, struct json_token token) {
    if (token.kind == JSON_TOKEN_END)
        r->depth--;
    token.depth = r->depth;
    if (token.kind == JSON_TOKEN_ARRAY || token.kind == JSON_TOKEN_OBJECT)
        r->depth++;
    return r->depth <= JSON_DEPTH_MAX && isfinite(token.number) && r->on_token(r->ctx, &token);
}

static double float_of(uint64_t bits, unsigned width) {
    double wide;
    float single;
    int exponent = (int)(bits >> 10 & 31);
    memcpy(&wide, &bits, sizeof wide);
    memcpy(&single, &(uint32_t){(uint32_t)bits}, sizeof single);
    if (width != 2)
        return width == 8 ? wide : (double)single;
    double half = exponent == 0 ? ldexp((double)(bits & 1023), -24)
                                : ldexp((double)(bits % 1024 + 1024), exponent - 25);
    return exponent == 31 ? HUGE_VAL : bits >> 15 != 0 ? -half : half;
}

static bool emit_number(struct reader *r, enum number_type type, uint64_t bits, unsigned width) {
    if (type >= NUMBER_FLOAT)
        return emit(r, (struct json_token){.kind = JSON_TOKEN_DOUBLE,
                                           .number = type == NUMBER_FLOAT ? float_of(bits, width)
                                                                          : float_of(bits << 16, 4)});
    if (type == NUMBER_UNSIGNED && bits > INT64_MAX)
        return emit(r, (struct json_token){
                           .kind = JSON_TOKEN_UINT, .integer = (int64_t)bits, .number = (double)bits});
    unsigned unused = type == NUMBER_SIGNED ? 64 - 8 * width : 0;
    int64_t n = (int64_t)(bits << unused) >> unused;
    return emit(r, (struct json_token){.kind = JSON_TOKEN_INT, .integer = n, .number = (double)n});
}

static bool read_typed_array(struct reader *r, uint64_t tag) {
    static const struct typed {
        uint32_t tag;
        enum number_type type;
        unsigned width;
    } rows[] = {
        {64, NUMBER_UNSIGNED, 1}, {69, NUMBER_UNSIGNED, 2}, {70, NUMBER_UNSIGNED, 4},
        {71, NUMBER_UNSIGNED, 8}, {72, NUMBER_SIGNED, 1},   {77, NUMBER_SIGNED, 2},
        {78, NUMBER_SIGNED, 4},   {79, NUMBER_SIGNED, 8},   {84, NUMBER_FLOAT, 2},
        {85, NUMBER_FLOAT, 4},    {86, NUMBER_FLOAT, 8},    {65536, NUMBER_BFLOAT, 2},
    };
    const struct typed *row = rows;
    struct head head;
    struct bytes data;
    while (row->tag != tag)
        if (++row == rows + COUNT_OF(rows))
            return false;
    if (!read_head(r, &head) || head.major != MAJOR_BYTES || !take(r, head.argument, &data) ||
        data.len % row->width != 0 || !emit(r, (struct json_token){.kind = JSON_TOKEN_ARRAY}))
        return false;
    for (size_t at = 0; at < data.len; at += row->width) {
        uint64_t bits = 0;
        for (size_t i = row->width; i-- > 0;)
            bits = bits << 8 | (uint8_t)data.ptr[at + i];
        if (!emit_number(r, row->type, bits, row->width))
            return false;
    }
    return emit(r, (struct json_token){.kind = JSON_TOKEN_END});
}

static bool read_text(struct reader *r, struct head head, enum json_token_kind kind) {
    struct bytes text;
    return head.major == MAJOR_TEXT && take(r, head.argument, &text) &&
           json_string_valid_len(text) == text.len &&
           emit(r, (struct json_token){.kind = kind, .text = text});
}

static bool read_value(struct reader *r);

static bool read_container(struct reader *r, uint64_t count, bool is_object) {
    struct head name;
    if (!emit(r, (struct json_token){.kind = is_object ? JSON_TOKEN_OBJECT : JSON_TOKEN_ARRAY}))
        return false;
    for (; count != 0; count--)
        if ((is_object && !(read_head(r, &name) && read_text(r, name, JSON_TOKEN_NAME))) || !read_value(r))
            return false;
    return emit(r, (struct json_token){.kind = JSON_TOKEN_END});
}

static bool read_value(struct reader *r) {
    static const enum json_token_kind simple[] = {JSON_TOKEN_FALSE, JSON_TOKEN_TRUE, JSON_TOKEN_NULL};
    enum { SIMPLE_FIRST = 20 };
    struct head head;
    if (!read_head(r, &head))
        return false;
    switch (head.major) {
    case MAJOR_UINT: return emit_number(r, NUMBER_UNSIGNED, head.argument, 8);
    case MAJOR_NEGATIVE:
        return head.argument <= INT64_MAX && emit_number(r, NUMBER_SIGNED, ~head.argument, 8);
    case MAJOR_BYTES:
    case MAJOR_TEXT: return read_text(r, head, JSON_TOKEN_STRING);
    case MAJOR_ARRAY:
    case MAJOR_MAP: return read_container(r, head.argument, head.major == MAJOR_MAP);
    case MAJOR_TAG: return read_typed_array(r, head.argument);
    case MAJOR_SIMPLE: break;
    }
    if (head.width >= 2)
        return emit_number(r, NUMBER_FLOAT, head.argument, head.width);
    return head.argument - SIMPLE_FIRST < COUNT_OF(simple) &&
           emit(r, (struct json_token){.kind = simple[head.argument - SIMPLE_FIRST]});
}

bool json_cbor_parse(struct bytes input, json_on_token *on_token, void *ctx) {
    struct reader r = {input, on_token, ctx, 0};
    return read_value(&r) && r.rest.len == 0;
}
