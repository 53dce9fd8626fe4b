/* bytes.h: a view of bytes: pointer and length, owning nothing. The word for every key, value and argument that is
 * passed around. Not NUL-terminated. An empty view may have a NULL pointer. */
#pragma once

#include "core/base/attr.h"

#include <stdbool.h>
#include <stdint.h>
#include <string.h>

struct bytes {
    const char *ptr;
    size_t len;
};

#define BYTES_LIT(text) ((struct bytes){(text), sizeof(text) - 1})
#define BYTES_NONE      ((struct bytes){NULL, 0})

static inline struct bytes bytes_of(const void *ptr, size_t len) {
    return (struct bytes){ptr, len};
}

static inline struct bytes bytes_cstr(const char *text) {
    return (struct bytes){text, strlen(text)};
}

static inline bool bytes_equal(struct bytes a, struct bytes b) {
    return a.len == b.len && (a.len == 0 || memcmp(a.ptr, b.ptr, a.len) == 0);
}

/* The same without reading a byte behind them, where memcmp looks at 32 together and so may wait for a cache line that
 * nobody has asked for. For what is short and probably equal: keys that were found by their hash. */
static inline bool bytes_equal_short(struct bytes a, struct bytes b) {
    uint64_t x;
    uint64_t y;
    if (a.len != b.len)
        return false;
    if (UNLIKELY(a.len < sizeof x || a.len > 8 * sizeof x))
        return bytes_equal(a, b);
    for (size_t at = 0; at + sizeof x < a.len; at += sizeof x) {
        memcpy(&x, a.ptr + at, sizeof x);
        memcpy(&y, b.ptr + at, sizeof y);
        if (x != y)
            return false;
    }
    memcpy(&x, a.ptr + a.len - sizeof x, sizeof x);
    memcpy(&y, b.ptr + b.len - sizeof y, sizeof y);
    return x == y;
}

/* Copies them to `to`, which must not overlap them, and returns where they end there. For what is short as a rule: up
 * to sixteen bytes are copied without a call, as two halves that may overlap. */
static inline char *bytes_copy_short(char *to, struct bytes from) {
    const char *end = from.ptr + from.len;
    if (UNLIKELY(from.len > 16)) {
        memcpy(to, from.ptr, from.len);
    } else if (from.len >= 8) {
        memcpy(to, from.ptr, 8);
        memcpy(to + from.len - 8, end - 8, 8);
    } else if (from.len >= 4) {
        memcpy(to, from.ptr, 4);
        memcpy(to + from.len - 4, end - 4, 4);
    } else if (from.len != 0) {
        to[0] = from.ptr[0];
        to[from.len / 2] = from.ptr[from.len / 2];
        to[from.len - 1] = end[-1];
    }
    return to + from.len;
}

/* Bytewise order; a prefix sorts before what it begins. Returns <0, 0, >0. */
int bytes_compare(struct bytes a, struct bytes b) ATTR_PURE;

/* Equality with ASCII letters folded, e.g. for option words. */
bool bytes_equal_nocase(struct bytes a, struct bytes b) ATTR_PURE;

/* The same against a C string. */
bool bytes_is_word(struct bytes a, const char *word) ATTR_PURE;

/* Equality in time that depends on the lengths only, for secrets. */
bool bytes_equal_secret(struct bytes a, struct bytes b) ATTR_PURE;
