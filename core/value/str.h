/* str.h: the string type: reads and modifies entries of type VALUE_STRING.
 *
 * Mutations keep the key, expiry and LRU bits. They may move the entry and return its new address. NULL means out of
 * memory: e is then unchanged and still valid. A value that fits its current block is updated without allocating. Only
 * the entry's thread may call these functions. */
#pragma once

#include "core/base/num.h"
#include "core/value/entry.h"

/* The value, valid until the entry changes. An integer is formatted into `scratch`. */
struct bytes str_view(const struct entry *e, char scratch[NUM_INT_TEXT_MAX]);

/* Borrows the blob that holds the value; NULL if the value is inside the entry. */
struct blob *str_blob(const struct entry *e);

/* Length of the value in bytes. */
size_t str_len(const struct entry *e);

/* Reads the value as an integer. Returns false, leaving *out untouched, if it is not one. */
bool str_int(const struct entry *e, int64_t *out);

/* Replaces the value, encoding it as entry_new_str does. `value` must not point into e. */
struct entry *str_replace(struct entry *e, struct bytes value) ATTR_MUST_USE;

/* Replaces the value with the first `len` bytes of a blob, taking a reference. Never NULL. */
struct entry *str_replace_blob(struct entry *e, struct blob *blob, size_t len) ATTR_MUST_USE;

/* Replaces the value with an integer. Never NULL; in place if it already was an integer. */
struct entry *str_set_int(struct entry *e, int64_t value) ATTR_MUST_USE;

/* APPEND. `tail` must not point into e. */
struct entry *str_append(struct entry *e, struct bytes tail) ATTR_MUST_USE;

/* Gives the value a block of its own with room for `len` bytes, which is at least its length. Growing it up to that
 * length then neither fails nor moves the entry. */
struct entry *str_reserve(struct entry *e, size_t len) ATTR_MUST_USE;

/* Returns the value as writable bytes, zero-padded to at least `min_len`, for bit operations. Updates *e and sets
 * *len_out to the length. When out of memory, returns NULL and leaves the entry unchanged. */
char *str_mutable(struct entry **e, size_t min_len, size_t *len_out);

/* Returns the value's bytes if the caller may overwrite all of them in place: the entry, which may have any type, holds
 * a separately allocated string of `len` bytes that no reply or snapshot refers to. Otherwise returns NULL. */
char *str_overwritable(struct entry *e, size_t len);

/* Like str_mutable, for a few writes to a long value. Call str_prepare_write for each range before writing it. */
char *str_extend(struct entry **e, size_t min_len, size_t *len_out);
void str_prepare_write(struct entry *e, size_t offset, size_t len);
