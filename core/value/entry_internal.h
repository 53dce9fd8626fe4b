/* entry_internal.h: access to an entry's payload. Private to core/value. */
#pragma once

#include "core/ds/cow.h"
#include "core/value/entry.h"

/* Where the inline value begins: right after the key. */
static inline char *entry__inline_ptr(struct entry *e) {
    struct bytes key = entry_key(e);
    return (char *)e->parts + ((const unsigned char *)key.ptr - e->parts) + key.len;
}

static inline int64_t entry__int(const struct entry *e) {
    int64_t value;
    dcheck(entry_payload(e) == ENTRY_INT);
    memcpy(&value, e->parts + entry_payload_offset(e), sizeof(value));
    return value;
}

static inline void entry__put_int(struct entry *e, int64_t value) {
    dcheck(entry_payload(e) == ENTRY_INT);
    memcpy(e->parts + entry_payload_offset(e), &value, sizeof(value));
}

static inline struct entry_big entry__big(const struct entry *e) {
    struct entry_big big;
    dcheck(entry_payload(e) == ENTRY_BIG);
    memcpy(&big, e->parts + entry_payload_offset(e), sizeof(big));
    return big;
}

static inline void entry__put_big(struct entry *e, struct entry_big big) {
    dcheck(entry_payload(e) == ENTRY_BIG);
    memcpy(e->parts + entry_payload_offset(e), &big, sizeof(big));
}

/* Takes the caller's reference to a blob that holds `len` bytes, and makes the blob the entry's payload. */
static inline void entry__adopt_blob(struct entry *e, struct blob *blob, size_t len) {
    blob_set_stored(blob, true);
    entry__put_big(e, (struct entry_big){blob, len, blob_capacity(blob)});
}

/* Drops the entry's reference to its blob. If a snapshot or an undo log still reads the blob, that reader gets the
 * reference. */
static inline void entry__release_blob(struct entry *e) {
    struct blob *blob = entry__big(e).blob;
    blob_set_stored(blob, false);
    if (!cow_abandon(&blob->cow))
        blob_release(blob);
}

/* The value's copy-on-write slot (core/ds/cow.h), or NULL if the value cannot be frozen. */
static inline struct cow **entry__cow(const struct entry *e) {
    if (entry_payload(e) == ENTRY_OBJECT) {
        const struct value_ops *ops = value_ops(entry_type(e));
        return ops->cow != NULL ? ops->cow(entry_object(e), entry_object_encoding(e)) : NULL;
    }
    return entry_payload(e) == ENTRY_BIG ? &entry__big(e).blob->cow : NULL;
}

/* Allocates a string entry with its header, expiry and key; the caller writes the payload. `inline_len` applies only to
 * ENTRY_INLINE. */
struct entry *entry__make(struct bytes key, enum entry_payload payload, size_t inline_len, int64_t expire_ms);

/* Allocates a compressed entry; the caller writes its type, encoding and bin. */
struct entry *entry__make_compressed(struct bytes key, struct entry_packed packed, int64_t expire_ms);

/* Gives a copy of the entry that points to the same long string or object. */
struct entry *entry__copy_shallow(const struct entry *e);

/* Changes the layout for a new payload kind, length or expiry, keeping the key, type, encoding and LRU bits. From
 * inline to inline the value's prefix is kept; otherwise the caller writes the payload and is responsible for the old
 * one's memory. Moves the entry only if its size class changes. */
struct entry *entry__relayout(struct entry *e, enum entry_payload payload, size_t inline_len,
                              int64_t expire_ms) ATTR_MUST_USE;

/* Like entry__relayout, for an inline value that the caller then writes in full, so that the old value is not copied.
 * Keeps the expiry. */
struct entry *entry__relayout_inline(struct entry *e, size_t inline_len) ATTR_MUST_USE;
