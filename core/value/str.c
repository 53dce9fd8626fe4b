/* str.c: string updates, in place where possible.
 *
 * A string is an integer, inline or separately allocated (entry.h). Replacing it picks the smallest representation.
 * Growing it only moves forward in that order, so repeated appends do not convert back and forth.
 *
 * I1  A separate block doubles up to 1 MiB and then grows by 1 MiB, to amortise appends. A block that must be copied
 *     in order to grow gains at least 1/32 of its length. The first write to an empty value allocates the exact size.
 * I2  Allocation comes before any modification, so a failure changes nothing.
 * I3  After any mutation other than str_replace and str_set_int, OBJECT ENCODING reports raw.
 * I4  A shared blob is never written: it is replaced or copied first.
 * I5  A frozen blob (frozen_entry.h) is preserved in pages, and is never reallocated or shortened. */
#include "core/value/str.h"

#include "core/base/min_max.h"
#include "core/value/entry_internal.h"

#define STR_GROW_AHEAD_MAX  ((size_t)1 << 20)
#define STR_COPY_AHEAD_PART 32

ATTR_NOINLINE static struct bytes str_view_other(const struct entry *e, char scratch[NUM_INT_TEXT_MAX]) {
    if (entry_payload(e) == ENTRY_INT)
        return bytes_of(scratch, num_from_int(scratch, entry__int(e)));
    must(entry_payload(e) == ENTRY_BIG);
    struct entry_big big = entry__big(e);
    return bytes_of(big.blob->data, big.len);
}

ATTR_LINK_INLINE struct bytes str_view(const struct entry *e, char scratch[NUM_INT_TEXT_MAX]) {
    if (UNLIKELY(entry_payload(e) != ENTRY_INLINE))
        return str_view_other(e, scratch);
    struct bytes key = entry_key(e);
    return bytes_of(key.ptr + key.len, entry__inline_len(e));
}

struct blob *str_blob(const struct entry *e) {
    return entry_payload(e) == ENTRY_BIG ? entry__big(e).blob : NULL;
}

size_t str_len(const struct entry *e) {
    char scratch[NUM_INT_TEXT_MAX];
    return str_view(e, scratch).len;
}

bool str_int(const struct entry *e, int64_t *out) {
    if (LIKELY(entry_payload(e) == ENTRY_INT)) {
        *out = entry__int(e);
        return true;
    }
    char scratch[NUM_INT_TEXT_MAX];
    return num_parse_int(str_view(e, scratch), out);
}

/* Frees a separately allocated string before the payload is overwritten. */
static void str_drop_block(struct entry *e) {
    must(entry_payload(e) != ENTRY_OBJECT);
    if (entry_payload(e) == ENTRY_BIG)
        entry__release_blob(e);
}

struct entry *str_set_int(struct entry *e, int64_t value) {
    if (entry_payload(e) != ENTRY_INT) {
        str_drop_block(e);
        e = entry__relayout(e, ENTRY_INT, 0, entry_expire_ms(e));
    }
    entry__put_int(e, value);
    return e;
}

struct entry *str_replace_blob(struct entry *e, struct blob *blob, size_t len) {
    str_drop_block(e);
    e = entry__relayout(e, ENTRY_BIG, 0, entry_expire_ms(e));
    entry__adopt_blob(e, blob, len);
    return e;
}

/* Implements str_replace for a value that is too long to be inline. Reuses the old block if it would be at least half
 * full. */
static struct entry *str_replace_big(struct entry *e, struct bytes value) {
    struct entry_big big = {NULL, 0, 0};
    if (entry_payload(e) == ENTRY_BIG)
        big = entry__big(e);
    bool fits = big.cap >= value.len && big.cap / 2 <= value.len;
    if (!fits || blob_is_shared(big.blob) || cow_is_frozen(&big.blob->cow)) { /* I4 */
        struct blob *blob = blob_try_new(value.len);                          /* I2 */
        if (!blob)
            return NULL;
        e = str_replace_blob(e, blob, value.len);
        big = entry__big(e);
    }
    dcheck(big.blob != NULL);
    memcpy(big.blob->data, value.ptr, value.len);
    big.len = value.len;
    entry__put_big(e, big);
    return e;
}

ATTR_LINK_INLINE struct entry *str_replace(struct entry *e, struct bytes value) {
    int64_t number;
    if (value.len < NUM_INT_TEXT_MAX && num_parse_int(value, &number))
        return str_set_int(e, number);
    if (UNLIKELY(value.len > ENTRY_INLINE_MAX))
        return str_replace_big(e, value);
    if (LIKELY(entry_payload(e) == ENTRY_INLINE && entry__inline_len(e) == value.len)) {
        e->meta &= ~ENTRY_META_RAW;
    } else {
        str_drop_block(e);
        e = entry__relayout_inline(e, value.len);
    }
    (void)bytes_copy_short(entry__inline_ptr(e), value);
    return e;
}

static size_t str_grow_ahead(size_t len) {
    return len + MIN_OF(len, STR_GROW_AHEAD_MAX); /* I1 */
}

/* The capacity for `len` bytes, if the block must be copied in order to grow (I1). */
static size_t str_copy_ahead(size_t len) {
    return len / STR_COPY_AHEAD_PART > STR_GROW_AHEAD_MAX ? len + len / STR_COPY_AHEAD_PART
                                                          : str_grow_ahead(len);
}

/* Moves the value to a separate block with capacity for `len` bytes. */
static struct entry *str_move_out(struct entry *e, size_t len) {
    char scratch[NUM_INT_TEXT_MAX];
    struct bytes text = str_view(e, scratch);
    struct blob *blob = blob_try_new(text.len > 0 && len > text.len ? str_copy_ahead(len) : len);
    if (!blob)
        return NULL;
    if (text.len > 0)
        memcpy(blob->data, text.ptr, text.len);
    return str_replace_blob(e, blob, text.len);
}

struct entry *str_reserve(struct entry *e, size_t len) {
    struct blob *blob = str_blob(e);
    if (!blob || blob_is_shared(blob) ||
        (entry__big(e).cap < len && cow_is_frozen(&blob->cow))) { /* I4, I5 */
        e = str_move_out(e, len);
        if (!e)
            return NULL;
    }
    struct entry_big big = entry__big(e);
    if (big.cap < len) {
        big.blob = blob_try_resize(big.blob, str_grow_ahead(len)); /* I2 */
        if (!big.blob)
            return NULL;
        big.cap = blob_capacity(big.blob);
        entry__put_big(e, big);
    }
    return e;
}

/* Converts the value to raw bytes and zero-pads it to `len`. May move e. Returns NULL, changing nothing, when out of
 * memory. */
static struct entry *str_grow(struct entry *e, size_t len) {
    if (entry_payload(e) == ENTRY_INT) {
        char scratch[NUM_INT_TEXT_MAX];
        struct bytes text = str_view(e, scratch);
        if (len <= ENTRY_INLINE_MAX) {
            e = entry__relayout(e, ENTRY_INLINE, text.len, entry_expire_ms(e));
            memcpy(entry__inline_ptr(e), text.ptr, text.len);
        }
    }
    if (entry_payload(e) == ENTRY_INLINE && len <= ENTRY_INLINE_MAX) {
        size_t old = entry__inline_len(e);
        if (old != len)
            e = entry__relayout(e, ENTRY_INLINE, len, entry_expire_ms(e));
        memset(entry__inline_ptr(e) + old, 0, len - old);
        e->meta |= ENTRY_META_RAW; /* I3 */
        return e;
    }

    e = str_reserve(e, len);
    if (!e)
        return NULL;
    struct entry_big big = entry__big(e);
    memset(big.blob->data + big.len, 0, len - big.len);
    big.len = len;
    entry__put_big(e, big);
    return e;
}

/* The writable bytes of an entry returned by str_grow. */
static char *str_text(struct entry *e) {
    dcheck(str_blob(e) == NULL || !blob_is_shared(str_blob(e))); /* I4 */
    return entry_payload(e) == ENTRY_BIG ? entry__big(e).blob->data : entry__inline_ptr(e);
}

struct entry *str_append(struct entry *e, struct bytes tail) {
    size_t len = str_len(e);
    e = str_grow(e, len + tail.len);
    if (e && tail.len > 0)
        memcpy(str_text(e) + len, tail.ptr, tail.len);
    return e;
}

char *str_extend(struct entry **e, size_t min_len, size_t *len_out) {
    size_t len = str_len(*e);
    *len_out = len;
    len = MAX_OF(len, min_len);
    struct entry *grown = str_grow(*e, len);
    if (!grown)
        return NULL;
    *e = grown;
    *len_out = len;
    return str_text(grown);
}

char *str_mutable(struct entry **e, size_t min_len, size_t *len_out) {
    char *text = str_extend(e, min_len, len_out);
    if (text)
        str_prepare_write(*e, 0, *len_out);
    return text;
}

char *str_overwritable(struct entry *e, size_t len) {
    struct blob *blob = str_blob(e);
    if (!blob || entry__big(e).len != len || blob_is_shared(blob) || cow_is_frozen(&blob->cow)) /* I4, I5 */
        return NULL;
    return blob->data;
}

void str_prepare_write(struct entry *e, size_t offset, size_t len) {
    struct blob *blob = str_blob(e);
    if (blob && blob->cow)
        cow_preserve_pages(&blob->cow, blob, bytes_of(blob->data, entry__big(e).len), offset, len); /* I5 */
}

/* A string is part of its entry, so it needs no functions. */
const struct value_ops str_value_ops = {.is_movable = true};
