/* bytes.c: compares and splits byte views. */
#include "core/base/bytes.h"

#include "core/base/min_max.h"

static unsigned char bytes_lower(char c) {
    return (unsigned char)(c >= 'A' && c <= 'Z' ? c + 32 : c);
}

int bytes_compare(struct bytes a, struct bytes b) {
    size_t common = MIN_OF(a.len, b.len);
    int order = common ? memcmp(a.ptr, b.ptr, common) : 0;
    if (order != 0)
        return order;
    return a.len < b.len ? -1 : a.len > b.len;
}

bool bytes_equal_nocase(struct bytes a, struct bytes b) {
    if (a.len != b.len)
        return false;
    for (size_t i = 0; i < a.len; i++)
        if (bytes_lower(a.ptr[i]) != bytes_lower(b.ptr[i]))
            return false;
    return true;
}

bool bytes_is_word(struct bytes a, const char *word) {
    return bytes_equal_nocase(a, bytes_cstr(word));
}

bool bytes_equal_secret(struct bytes a, struct bytes b) {
    unsigned char diff = a.len != b.len;
    for (size_t i = 0; i < a.len; i++)
        diff |= (unsigned char)(a.ptr[i] ^ (b.len ? b.ptr[i % b.len] : 1));
    return diff == 0;
}

struct bytes bytes_take_field(struct bytes *rest, char separator) {
    const char *end = rest->len != 0 ? memchr(rest->ptr, separator, rest->len) : NULL;
    struct bytes field = bytes_of(rest->ptr, end != NULL ? (size_t)(end - rest->ptr) : rest->len);
    *rest = end != NULL ? bytes_after(*rest, field.len + 1) : BYTES_NONE;
    return field;
}
