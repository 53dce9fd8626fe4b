/* blob.h: a reference-counted block of bytes, so that a long string is stored, sent and passed between shards without
 * copying.
 *
 * Invariant: the data is written only by the holder of the only reference, and a new reference is made only from an
 * existing one. Releasing synchronizes with blob_is_shared, so a writer never overlaps an earlier reader.
 * Thread: any holder of a reference. */
#pragma once

#include "core/base/bytes.h"

#include <stdatomic.h>

enum { BLOB_SHARE_MIN_BYTES = 16 << 10 }; /* shorter strings are cheaper to copy */

struct blob {
    atomic_uint refs;
    atomic_bool is_stored; /* a key's entry holds a reference; publishes no other data */
    /* blob_set_stored has added the blob to used_memory; only the storing entry uses this field. */
    bool is_counted;
    struct cow *cow; /* the copy-on-write slot (core/ds/cow.h); only the storing entry uses this field */
    char data[];
};

/* Gives a blob of at least `bytes` uninitialised bytes with one reference, or NULL when out of memory. */
struct blob *blob_try_new(size_t bytes) ATTR_MUST_USE;

/* Gives a blob with a copy of `data`. Aborts when out of memory. */
struct blob *blob_new_copy(struct bytes data) ATTR_MUST_USE;

/* Reallocates a blob that is not shared. Returns NULL, changing nothing, when out of memory. */
struct blob *blob_try_resize(struct blob *blob, size_t bytes) ATTR_MUST_USE;

/* Usable bytes of `data`. */
size_t blob_capacity(const struct blob *blob);

/* Adds a reference and returns the blob. */
static inline struct blob *blob_retain(struct blob *blob) {
    atomic_fetch_add_explicit(&blob->refs, 1, memory_order_relaxed);
    return blob;
}

/* Drops a reference; the last one frees the blob. NULL is allowed. */
void blob_release(struct blob *blob);

/* False if the caller holds the only reference and may therefore write. */
static inline bool blob_is_shared(const struct blob *blob) {
    return atomic_load_explicit(&blob->refs, memory_order_acquire) != 1;
}

/* Records whether a key's entry stores the blob. A stored blob counts towards maxmemory. Any other blob is a request or
 * a reply in transit, and is charged to its holders instead (blob_charged_bytes). Only the entry that stores the blob
 * may call this. */
void blob_set_stored(struct blob *blob, bool is_stored);

/* The memory to charge to the holder of one reference: an equal share of the blob, or 0 while an entry stores it. */
size_t blob_charged_bytes(const struct blob *blob);

/* References to the blobs that hold the long arguments of some commands. All zero is empty. */
struct blob_list {
    struct blob **items; /* in order of addition; the same block holds a private index */
    size_t count;
};

/* Releases all references; the list is empty afterwards. */
void blob_list_deinit(struct blob_list *list);

/* Appends a blob to the list, which takes the caller's reference. */
void blob_list_add(struct blob_list *list, struct blob *blob);

/* Returns the blob whose data starts at `data`, without a new reference, or NULL if the list has none. `list` may be
 * NULL. It takes constant time. */
struct blob *blob_list_find(const struct blob_list *list, const char *data);

/* Adds a blob with `data` to `list`, and returns a view of the data in that blob. If `from` (may be NULL) has a blob
 * that starts at `data`, that blob is shared. Otherwise the data is copied. */
struct bytes blob_list_keep(struct blob_list *list, const struct blob_list *from, struct bytes data);
