/* json_value.h: reads the stored form of JSON values.
 *
 * A value is a tag and an unaligned payload in the machine's byte order:
 *
 *   tag                    payload
 *   0 .. 127               a string of that length that needs no escapes
 *   128 .. 191             none: the integers 0 to 63
 *   INT16 .. UINT64        the integer
 *   DECIMAL32, DECIMAL64   digits * 16 + decimals: a double that was written with at most 15 digits
 *   FLOAT, DOUBLE          any other double; FLOAT if that loses nothing
 *   PLAIN, ESCAPED         2 bytes of length; the string, which is always stored decoded
 *   ARRAY, OBJECT          2 bytes of length; 1 of count; the elements, or a name and a value for each member
 *   LONG_STRING            a pointer to the string; 4 bytes of length
 *   ARRAY_TREE, ...        a pointer to a tree of elements or members (json_tree.h)
 *
 * The last two kinds are *references*. A *packed* array or object contains none at any depth, so it can be moved and
 * dropped as plain bytes. Pointers to values are valid until their document changes. Thread: the document's. */
#pragma once

#include "core/json/json_parse.h"

struct cow;
struct json_tree;

enum json_tag {
    JSON_TAG_SMALL_INT = 128,
    JSON_TAG_NULL = 192,
    JSON_TAG_FALSE,
    JSON_TAG_TRUE,
    JSON_TAG_INT16,
    JSON_TAG_INT32,
    JSON_TAG_INT64,
    JSON_TAG_UINT64,
    JSON_TAG_DECIMAL32,
    JSON_TAG_DECIMAL64,
    JSON_TAG_FLOAT,
    JSON_TAG_DOUBLE,
    JSON_TAG_PLAIN,
    JSON_TAG_ESCAPED,
    JSON_TAG_ARRAY,
    JSON_TAG_OBJECT,
    JSON_TAG_LONG_STRING,
    JSON_TAG_ARRAY_TREE,
    JSON_TAG_OBJECT_TREE,
    JSON_TAG_END,
};

enum {
    JSON_INLINE_STRING_MAX = 1024,
    JSON_PACKED_HEADER_BYTES = 4,
    JSON_PACKED_BYTES_MAX = 4096, /* of any value, not counting what it references */
    JSON_PACKED_COUNT_MAX = 128,
    JSON_REFERENCE_BYTES_MAX = 1 + sizeof(void *) + 4,
};

enum json_kind { JSON_NULL, JSON_BOOLEAN, JSON_INTEGER, JSON_DOUBLE, JSON_STRING, JSON_ARRAY, JSON_OBJECT };

struct json_value {
    uint8_t tag; /* the payload follows */
};

/* Room for a scalar, a reference or an empty container. */
union json_scratch {
    struct json_value value;
    uint8_t bytes[3 + JSON_INLINE_STRING_MAX];
};

struct json_tag_info {
    uint8_t kind;
    uint8_t fixed_bytes;
    bool has_length;
};

extern const struct json_tag_info json_value_tags[JSON_TAG_END - JSON_TAG_NULL];

static inline const uint8_t *json_value_payload(const struct json_value *v) {
    return (const uint8_t *)v + 1;
}

static inline size_t json_value__length(const struct json_value *v) {
    uint16_t length;
    memcpy(&length, json_value_payload(v), sizeof length);
    return length;
}

static inline void *json_value__pointer(const struct json_value *v) {
    void *pointer;
    memcpy(&pointer, json_value_payload(v), sizeof pointer);
    return pointer;
}

/* The size of the tag and the payload. */
static inline size_t json_value_bytes(const struct json_value *v) {
    if (v->tag < JSON_TAG_NULL)
        return v->tag < JSON_TAG_SMALL_INT ? 1u + v->tag : 1;
    const struct json_tag_info *info = &json_value_tags[v->tag - JSON_TAG_NULL];
    return info->fixed_bytes + (info->has_length ? json_value__length(v) : 0);
}

static inline struct bytes json_value_view(const struct json_value *v) {
    return bytes_of(v, json_value_bytes(v));
}

/* The value that is stored after `v`. */
static inline const struct json_value *json_value_after(const struct json_value *v) {
    return v + json_value_bytes(v);
}

static inline enum json_kind json_value_kind(const struct json_value *v) {
    if (v->tag < JSON_TAG_NULL)
        return v->tag < JSON_TAG_SMALL_INT ? JSON_STRING : JSON_INTEGER;
    return (enum json_kind)json_value_tags[v->tag - JSON_TAG_NULL].kind;
}

static inline bool json_value_is_container(const struct json_value *v) {
    return json_value_kind(v) >= JSON_ARRAY;
}

static inline bool json_value_is_number(const struct json_value *v) {
    return json_value_kind(v) == JSON_INTEGER || json_value_kind(v) == JSON_DOUBLE;
}

static inline bool json_value_is_reference(const struct json_value *v) {
    return v->tag >= JSON_TAG_LONG_STRING;
}

/* The tree that `v` references, or NULL if it references none. */
static inline struct json_tree *json_value_tree(const struct json_value *v) {
    return v->tag >= JSON_TAG_ARRAY_TREE ? json_value__pointer(v) : NULL;
}

/* ---- scalars; each function requires a value of its kind ---- */

/* The decoded text of a string, which is valid UTF-8. */
static inline struct bytes json_value_string(const struct json_value *v) {
    uint32_t len;
    if (v->tag < JSON_TAG_SMALL_INT)
        return bytes_of(json_value_payload(v), v->tag);
    if (v->tag != JSON_TAG_LONG_STRING)
        return bytes_of(json_value_payload(v) + 2, json_value__length(v));
    memcpy(&len, json_value_payload(v) + sizeof(void *), sizeof len);
    return bytes_of(json_value__pointer(v), len);
}

/* The value of an integer; for JSON_TAG_UINT64, cast it to uint64_t. For a DECIMAL32 or DECIMAL64, the raw payload. */
int64_t json_value_int(const struct json_value *v);

/* The nearest double of any number. */
double json_value_double(const struct json_value *v);

/* Compares two numbers exactly. Returns <0, 0 or >0. */
int json_value_compare_numbers(const struct json_value *a, const struct json_value *b);

/* Encodes a scalar, a name or an empty container. A long string is only borrowed. */
const struct json_value *json_value_from_token(const struct json_token *token, union json_scratch *scratch);
const struct json_value *json_value_from_string(struct bytes text, union json_scratch *scratch);

/* A static empty array or object, null, or for a number the integer 0. */
const struct json_value *json_value_empty(enum json_kind kind);

/* Writes a reference to a long string at `to`. */
void json_value_put_long_string(void *to, struct bytes text);

/* ---- containers ---- */

/* The number of elements or members. */
uint32_t json_value_count(const struct json_value *container);

struct json_iter {
    const struct json_value *name; /* of the current member; NULL in an array */
    const struct json_value *value;
    uint32_t index;
    /* private */
    bool is_object;
    uint32_t left; /* items from `next` to the end of its block */
    const struct json_value *next;
    const struct json_tree *tree;
    const struct cow *cow;
};

/* Starts before the item at `index`, which may be the count. `cow` is NULL unless the document is read as frozen. */
void json_iter_init(struct json_iter *it, const struct json_value *container, uint32_t index,
                    const struct cow *cow);

bool json_iter__refill(struct json_iter *it);

static inline bool json_iter_next(struct json_iter *it) {
    if (UNLIKELY(it->left == 0) && (it->tree == NULL || !json_iter__refill(it)))
        return false;
    it->name = it->is_object ? it->next : NULL;
    it->value = it->is_object ? json_value_after(it->next) : it->next;
    it->next = json_value_after(it->value);
    it->left--;
    it->index++;
    return true;
}

/* These find an item by position or by name, and make it the current item of *it_out. They return false if there is
 * none. */
bool json_value_find_index(const struct json_value *container, uint32_t index, struct json_iter *it_out);
bool json_value_find_name(const struct json_value *object, struct bytes name, struct json_iter *it_out);

/* The work of json_value_find_index or json_value_find_name, which scan part of a block and read the name. A step is
 * about one value visited. */
static inline uint64_t json_value_find_steps(const struct json_value *container, size_t name_len) {
    return 2 + name_len / 16 +
           (json_value_is_reference(container) ? 4 : json_value_payload(container)[2] / 8u);
}

/* True if two values are equal, whatever the order of their members. With `is_strict`, no integer equals a double. Adds
 * the work done to *steps. */
bool json_value_equal(const struct json_value *a, const struct json_value *b, bool is_strict,
                      uint64_t *steps);
