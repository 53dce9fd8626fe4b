/* value_kind.c: looks at the start of the key and of the value. */
#include "shards/storage/compression/value_kind.h"

#include "core/base/num.h"
#include "core/value/str.h"

enum value_format {
    FORMAT_BINARY = 1,
    FORMAT_TEXT,
    FORMAT_JSON_TEXT,
    FORMAT_MARKUP,
    FORMAT_HASH,
    FORMAT_COLLECTION,
    FORMAT_MODULE, /* JSON documents */
};

enum {
    PREFIX_GROUP_BITS = 3,
    PREFIX_BYTES_MAX = 40,
    PREFIX_PARTS_MAX = 3,
    FORMAT_PROBE_BYTES = 16,
};

/* Random bytes pass for text once in 65,536 times. */
static enum value_format format_of_string(const struct entry *e) {
    char scratch[NUM_INT_TEXT_MAX];
    struct bytes value = str_view(e, scratch);
    uint64_t words[FORMAT_PROBE_BYTES / sizeof(uint64_t)];
    if (value.len < sizeof words)
        return FORMAT_TEXT;
    memcpy(words, value.ptr, sizeof words);
    if ((words[0] | words[1]) & UINT64_C(0x8080808080808080))
        return FORMAT_BINARY;
    if (value.ptr[0] == '{' || value.ptr[0] == '[')
        return FORMAT_JSON_TEXT;
    return value.ptr[0] == '<' ? FORMAT_MARKUP : FORMAT_TEXT;
}

static enum value_format format_of(const struct entry *e) {
    if (entry_type(e) == VALUE_STRING)
        return format_of_string(e);
    if (entry_type(e) == VALUE_HASH)
        return FORMAT_HASH;
    return data_type_get(entry_type(e))->module != NULL ? FORMAT_MODULE : FORMAT_COLLECTION;
}

static inline bool is_letter(unsigned char c) {
    return (unsigned char)((c | 0x20) - 'a') <= 'z' - 'a';
}

static inline bool is_digit(unsigned char c) {
    return (unsigned char)(c - '0') <= 9;
}

/* The prefix is the first parts of the key that have only letters, and are not its end. Other parts are taken for
 * identifiers. So `:1:views.page.5d41` has the prefix (views, page). */
static unsigned prefix_group(struct bytes key) {
    const unsigned char *at = (const unsigned char *)key.ptr, *end = at + MIN_OF(key.len, PREFIX_BYTES_MAX);
    uint32_t prefix = 0;
    for (unsigned parts = 0; at != end && parts < PREFIX_PARTS_MAX;) {
        uint32_t word = 0;
        for (; at != end && is_letter(*at); at++)
            word = word * 31 + *at;
        const unsigned char *word_end = at;
        while (at != end && (is_digit(*at) || is_letter(*at)))
            at++;
        if (at == end)
            break;
        if (at == word_end && word != 0) {
            prefix = (prefix + word) * UINT32_C(0x9e3779b1);
            parts++;
        }
        at++; /* the separator */
    }
    return prefix >> (32 - PREFIX_GROUP_BITS);
}

uint64_t value_kind_of(int db, const struct entry *e) {
    return (uint64_t)db << VALUE_KIND_DB_SHIFT | format_of(e) << PREFIX_GROUP_BITS |
           prefix_group(entry_key(e));
}
