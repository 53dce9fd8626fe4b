/* bytes.h: a non-owning view of a byte string, used to pass keys, values and arguments. Not NUL-terminated. An empty
 * view may have a NULL pointer. */
#pragma once

#include "core/base/attr.h"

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

/* True if `text` begins with `prefix`, which may be empty. */
static inline bool bytes_starts_with(struct bytes text, struct bytes prefix) {
    return text.len >= prefix.len && bytes_equal(bytes_of(text.ptr, prefix.len), prefix);
}

/* What follows the first `count` bytes, which must exist. */
static inline struct bytes bytes_after(struct bytes text, size_t count) {
    return count == 0 ? text : bytes_of(text.ptr + count, text.len - count);
}

/* Removes `prefix` from the text, and returns true, if the text begins with it. */
static inline bool bytes_take_prefix(struct bytes *text, const char *prefix) {
    if (!bytes_starts_with(*text, bytes_cstr(prefix)))
        return false;
    *text = bytes_after(*text, strlen(prefix));
    return true;
}

/* Removes and returns the text before the next `separator`, which is dropped. If there is none, returns all of the
 * text, and sets rest->ptr to NULL. */
struct bytes bytes_take_field(struct bytes *rest, char separator);

/* bytes_equal for short strings that are probably equal, such as keys found by hash. Avoids memcmp, whose 32-byte loads
 * can run past the end and stall on a cache line that was not prefetched. */
static inline bool bytes_equal_short(struct bytes a, struct bytes b) {
    if (a.len != b.len)
        return false;
    if (UNLIKELY(a.len < 8 || a.len > 64))
        return bytes_equal(a, b);
    for (size_t at = a.len - 8; memcmp(a.ptr + at, b.ptr + at, 8) == 0; at -= 8) /* each memcmp is inlined */
        if (at <= 8)
            return memcmp(a.ptr, b.ptr, 8) == 0;
    return false;
}

/* Copies `from` to `to` (no overlap) and returns the end of the copy. Up to 32 bytes are copied inline, as two moves
 * that may overlap. */
ATTR_HOT_INLINE char *bytes_copy_short(char *to, struct bytes from) {
    size_t len = from.len;
    if (len > 32) {
        memcpy(to, from.ptr, len);
    } else if (len >= 16) {
        memcpy(to, from.ptr, 16);
        memcpy(to + len - 16, from.ptr + len - 16, 16);
    } else if (len >= 8) {
        memcpy(to, from.ptr, 8);
        memcpy(to + len - 8, from.ptr + len - 8, 8);
    } else if (len >= 4) {
        memcpy(to, from.ptr, 4);
        memcpy(to + len - 4, from.ptr + len - 4, 4);
    } else if (len != 0) {
        to[0] = from.ptr[0];
        to[len / 2] = from.ptr[len / 2];
        to[len - 1] = from.ptr[len - 1];
    }
    return to + len;
}

/* Lexicographic comparison; a prefix sorts first. Returns <0, 0 or >0. */
int bytes_compare(struct bytes a, struct bytes b) ATTR_PURE;

/* ASCII case-insensitive equality, e.g. for command options. */
bool bytes_equal_nocase(struct bytes a, struct bytes b) ATTR_PURE;

/* ASCII case-insensitive equality with a C string. */
bool bytes_is_word(struct bytes a, const char *word) ATTR_PURE;

/* Constant-time equality, for secrets: the running time depends only on the lengths. */
bool bytes_equal_secret(struct bytes a, struct bytes b) ATTR_PURE;
