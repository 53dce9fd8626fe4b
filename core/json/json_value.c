/* json_value.c: encodes and compares scalars, and finds the items of containers. */
#include "core/json/json_value.h"

#include "core/base/min_max.h"
#include "core/json/json_string.h"
#include "core/json/json_tree.h"

#include <float.h>
#include <math.h>

enum {
    DECIMAL_DIGITS_MAX = 15,      /* this many digits survive the round trip through a double */
    COMPARED_BYTES_PER_STEP = 32, /* comparing this many bytes counts as one step */
};

static_assert(sizeof(struct json_value) == 1, "pointers to values count bytes");

#define ROW(tag, ...) [JSON_TAG_##tag - JSON_TAG_NULL] = {__VA_ARGS__}
const struct json_tag_info json_value_tags[JSON_TAG_END - JSON_TAG_NULL] = {
    ROW(NULL, JSON_NULL, 1, false),
    ROW(FALSE, JSON_BOOLEAN, 1, false),
    ROW(TRUE, JSON_BOOLEAN, 1, false),
    ROW(INT16, JSON_INTEGER, 3, false),
    ROW(INT32, JSON_INTEGER, 5, false),
    ROW(INT64, JSON_INTEGER, 9, false),
    ROW(UINT64, JSON_INTEGER, 9, false),
    ROW(DECIMAL32, JSON_DOUBLE, 5, false),
    ROW(DECIMAL64, JSON_DOUBLE, 9, false),
    ROW(FLOAT, JSON_DOUBLE, 5, false),
    ROW(DOUBLE, JSON_DOUBLE, 9, false),
    ROW(PLAIN, JSON_STRING, 3, true),
    ROW(ESCAPED, JSON_STRING, 3, true),
    ROW(ARRAY, JSON_ARRAY, JSON_PACKED_HEADER_BYTES, true),
    ROW(OBJECT, JSON_OBJECT, JSON_PACKED_HEADER_BYTES, true),
    ROW(LONG_STRING, JSON_STRING, JSON_REFERENCE_BYTES_MAX, false),
    ROW(ARRAY_TREE, JSON_ARRAY, 1 + sizeof(void *), false),
    ROW(OBJECT_TREE, JSON_OBJECT, 1 + sizeof(void *), false),
};

#define PAYLOAD_AS(type, v) (*(type *)memcpy(&(type){0}, json_value_payload(v), sizeof(type)))

int64_t json_value_int(const struct json_value *v) {
    if (v->tag < JSON_TAG_NULL)
        return v->tag - JSON_TAG_SMALL_INT;
    if (v->tag == JSON_TAG_INT16)
        return PAYLOAD_AS(int16_t, v);
    if (v->tag == JSON_TAG_INT32 || v->tag == JSON_TAG_DECIMAL32)
        return PAYLOAD_AS(int32_t, v);
    return PAYLOAD_AS(int64_t, v);
}

double json_value_double(const struct json_value *v) {
    static const double divisors[] = {1e0, 1e1, 1e2,  1e3,  1e4,  1e5,  1e6,  1e7,
                                      1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15};
    if (v->tag == JSON_TAG_DOUBLE)
        return PAYLOAD_AS(double, v);
    if (v->tag == JSON_TAG_FLOAT)
        return (double)PAYLOAD_AS(float, v);
    int64_t n = json_value_int(v);
    if (v->tag >= JSON_TAG_DECIMAL32) /* both operands are exact, so the quotient is correctly rounded */
        return (double)(n >> 4) / divisors[n & 15];
    return v->tag == JSON_TAG_UINT64 ? (double)(uint64_t)n : (double)n;
}

__extension__ typedef __int128 int128;

/* The exact value of an integer. A double is allowed if it equals some integer's nearest double, and so is whole. */
static int128 exact_integer(const struct json_value *v) {
    if (json_value_kind(v) == JSON_DOUBLE)
        return (int128)json_value_double(v);
    return v->tag == JSON_TAG_UINT64 ? (int128)(uint64_t)json_value_int(v) : json_value_int(v);
}

int json_value_compare_numbers(const struct json_value *a, const struct json_value *b) {
    double x = json_value_double(a);
    double y = json_value_double(b);
    if (x < y || x > y || (json_value_kind(a) == JSON_DOUBLE && json_value_kind(b) == JSON_DOUBLE))
        return (x > y) - (x < y);
    return (exact_integer(a) > exact_integer(b)) - (exact_integer(a) < exact_integer(b));
}

/* ---- encoding ---- */

static inline const struct json_value *put(union json_scratch *s, unsigned tag, const void *payload,
                                           size_t len) {
    s->bytes[0] = (uint8_t)tag;
    memcpy(s->bytes + 1, payload, len);
    return &s->value;
}

static const struct json_value *put_int(union json_scratch *s, int64_t n) {
    if (n >= 0 && n < JSON_TAG_NULL - JSON_TAG_SMALL_INT)
        return put(s, JSON_TAG_SMALL_INT + (unsigned)n, "", 0);
    if (n >= INT16_MIN && n <= INT16_MAX)
        return put(s, JSON_TAG_INT16, &(int16_t){(int16_t)n}, 2);
    if (n >= INT32_MIN && n <= INT32_MAX)
        return put(s, JSON_TAG_INT32, &(int32_t){(int32_t)n}, 4);
    return put(s, JSON_TAG_INT64, &n, 8);
}

/* Returns the payload of a decimal, or 0 if `text` is not like "-12.50". */
static int64_t read_decimal(struct bytes text) {
    int64_t digits = 0;
    size_t decimals = 0;
    size_t sign = text.len != 0 && text.ptr[0] == '-';
    if (text.len - sign > DECIMAL_DIGITS_MAX + 1)
        return 0;
    for (size_t i = sign; i < text.len; i++) {
        if (text.ptr[i] == '.')
            decimals = text.len - i - 1;
        else if (text.ptr[i] >= '0' && text.ptr[i] <= '9')
            digits = digits * 10 + (text.ptr[i] - '0');
        else
            return 0;
    }
    for (; decimals > 1 && digits % 10 == 0; decimals--)
        digits /= 10;
    return decimals == 0 ? 0 : (sign ? -digits : digits) * 16 + (int64_t)decimals;
}

static const struct json_value *put_double(union json_scratch *s, const struct json_token *token) {
    double number = token->number;
    /* Smaller ones print with an exponent. */
    int64_t decimal = fabs(number) >= 1e-5 ? read_decimal(token->text) : 0;
    if (decimal != 0 && decimal >= INT32_MIN && decimal <= INT32_MAX)
        return put(s, JSON_TAG_DECIMAL32, &(int32_t){(int32_t)decimal}, 4);
    if (decimal != 0)
        return put(s, JSON_TAG_DECIMAL64, &decimal, 8);
    if (fabs(number) <= (double)FLT_MAX && !islessgreater((double)(float)number, number))
        return put(s, JSON_TAG_FLOAT, &(float){(float)number}, 4);
    return put(s, JSON_TAG_DOUBLE, &number, 8);
}

void json_value_put_long_string(void *to, struct bytes text) {
    uint8_t *at = to;
    must(text.len <= UINT32_MAX);
    at[0] = JSON_TAG_LONG_STRING;
    memcpy(at + 1, &text.ptr, sizeof text.ptr);
    memcpy(at + 1 + sizeof text.ptr, &(uint32_t){(uint32_t)text.len}, 4);
}

const struct json_value *json_value_from_string(struct bytes text, union json_scratch *scratch) {
    if (text.len > JSON_INLINE_STRING_MAX) {
        json_value_put_long_string(scratch, text);
        return &scratch->value;
    }
    bool is_plain = json_string_plain_len(text) == text.len;
    bool is_short = is_plain && text.len < JSON_TAG_SMALL_INT;
    unsigned tag = is_short ? (unsigned)text.len : is_plain ? JSON_TAG_PLAIN : JSON_TAG_ESCAPED;
    (void)put(scratch, tag, &(uint16_t){(uint16_t)text.len}, 2);
    (void)bytes_copy_short((char *)scratch->bytes + (is_short ? 1 : 3), text);
    return &scratch->value;
}

const struct json_value *json_value_from_token(const struct json_token *token, union json_scratch *scratch) {
    switch (token->kind) {
    case JSON_TOKEN_END:
    case JSON_TOKEN_NULL: break;
    case JSON_TOKEN_FALSE: return put(scratch, JSON_TAG_FALSE, "", 0);
    case JSON_TOKEN_TRUE: return put(scratch, JSON_TAG_TRUE, "", 0);
    case JSON_TOKEN_INT: return put_int(scratch, token->integer);
    case JSON_TOKEN_UINT: return put(scratch, JSON_TAG_UINT64, &token->integer, 8);
    case JSON_TOKEN_DOUBLE: return put_double(scratch, token);
    case JSON_TOKEN_STRING:
    case JSON_TOKEN_NAME: return json_value_from_string(token->text, scratch);
    case JSON_TOKEN_ARRAY: return put(scratch, JSON_TAG_ARRAY, "\0\0", 3);
    case JSON_TOKEN_OBJECT: return put(scratch, JSON_TAG_OBJECT, "\0\0", 3);
    }
    return put(scratch, JSON_TAG_NULL, "", 0);
}

const struct json_value *json_value_empty(enum json_kind kind) {
    static const struct json_value values[][JSON_PACKED_HEADER_BYTES] = {
        [JSON_NULL] = {{JSON_TAG_NULL}},        [JSON_INTEGER] = {{JSON_TAG_SMALL_INT}},
        [JSON_DOUBLE] = {{JSON_TAG_SMALL_INT}}, [JSON_ARRAY] = {{JSON_TAG_ARRAY}},
        [JSON_OBJECT] = {{JSON_TAG_OBJECT}},
    };
    return values[kind];
}

/* ---- containers ---- */

uint32_t json_value_count(const struct json_value *container) {
    const struct json_tree *tree = json_value_tree(container);
    return tree != NULL ? tree->count : json_value_payload(container)[2];
}

void json_iter_init(struct json_iter *it, const struct json_value *container, uint32_t index,
                    const struct cow *cow) {
    *it = (struct json_iter){.index = index - 1, .is_object = json_value_kind(container) == JSON_OBJECT};
    if (json_value_is_reference(container)) {
        it->cow = cow;
        it->tree = cow_read(cow, json_value_tree(container));
        return;
    }
    it->left = json_value_count(container) - index;
    it->next = json_tree_skip(container + JSON_PACKED_HEADER_BYTES, index, it->is_object);
}

bool json_iter__refill(struct json_iter *it) {
    if (it->index + 1 >= it->tree->count)
        return false;
    it->next = json_tree_seek(it->tree, it->index + 1, it->cow, &it->left);
    return true;
}

bool json_value_find_index(const struct json_value *container, uint32_t index, struct json_iter *it_out) {
    uint32_t count = json_value_count(container);
    json_iter_init(it_out, container, MIN_OF(index, count), NULL);
    return json_iter_next(it_out);
}

bool json_value_find_name(const struct json_value *object, struct bytes name, struct json_iter *it_out) {
    const struct json_tree *tree = json_value_tree(object);
    if (tree != NULL && tree->names != NULL)
        return json_value_find_index(object, json_tree_find_name(tree, name), it_out);
    for (json_iter_init(it_out, object, 0, NULL); json_iter_next(it_out);)
        if (it_out->name != NULL && bytes_equal(json_value_string(it_out->name), name))
            return true;
    return false;
}

static bool have_equal_items(const struct json_value *a, const struct json_value *b, bool is_strict,
                             uint64_t *steps) {
    struct json_iter ours;
    struct json_iter theirs;
    json_iter_init(&theirs, b, 0, NULL);
    for (json_iter_init(&ours, a, 0, NULL); json_iter_next(&ours);) {
        struct bytes name = ours.name != NULL ? json_value_string(ours.name) : BYTES_NONE;
        bool is_found = ours.name != NULL ? json_value_find_name(b, name, &theirs) : json_iter_next(&theirs);
        *steps += ours.name != NULL ? json_value_find_steps(b, name.len) : 0;
        if (!is_found || !json_value_equal(ours.value, theirs.value, is_strict, steps))
            return false;
    }
    return true;
}

bool json_value_equal(const struct json_value *a, const struct json_value *b, bool is_strict,
                      uint64_t *steps) {
    enum json_kind kind = json_value_kind(a);
    ++*steps;
    if (json_value_is_number(a) && json_value_is_number(b))
        return (!is_strict || kind == json_value_kind(b)) && json_value_compare_numbers(a, b) == 0;
    if (kind != json_value_kind(b))
        return false;
    if (kind == JSON_STRING) {
        *steps += json_value_string(a).len / COMPARED_BYTES_PER_STEP;
        return bytes_equal(json_value_string(a), json_value_string(b));
    }
    if (kind < JSON_ARRAY)
        return a->tag == b->tag;
    return json_value_count(a) == json_value_count(b) && have_equal_items(a, b, is_strict, steps);
}

#undef ROW
#undef PAYLOAD_AS
