/* hash_internal.h: the listpack encoding of hashes. Private to hash*.c.
 *
 * A row is a field, its value and, if `has_ttls`, its expiry. It is identified by a pointer to its field element. */
#pragma once

#include "core/ds/listpack.h"
#include "core/value/hash.h"

enum { HASH_ROW_NO_TTL = 0 /* the third element of a row that does not expire */ };

static inline bool hash__is_table(uint8_t encoding) {
    return (encoding & ~VALUE_ENCODING_TTL) == HASH_TABLE;
}

static inline size_t hash__width(bool has_ttls) {
    return has_ttls ? 3 : 2;
}

/* Decodes a row and returns the next one, or NULL at the end. */
unsigned char *hash__row_read(const unsigned char *lp, unsigned char *row, bool has_ttls,
                              struct hash_item *item_out);

/* The row with this field, or NULL. */
unsigned char *hash__row_find(const unsigned char *lp, bool has_ttls, struct bytes field);

/* The expiry of the row that expires first, or HASH_NO_EXPIRE. */
int64_t hash__rows_due_ms(const unsigned char *lp);

/* Inserts a row in expiry order. This and the following functions may reallocate the listpack. */
unsigned char *hash__row_add(unsigned char *lp, bool has_ttls, struct bytes field, struct bytes value,
                             int64_t expire_ms) ATTR_MUST_USE;

unsigned char *hash__row_remove(unsigned char *lp, bool has_ttls, unsigned char *row) ATTR_MUST_USE;

/* Replaces the row's value, and repositions the row if its expiry changes. */
unsigned char *hash__row_change(unsigned char *lp, bool has_ttls, unsigned char *row, struct bytes field,
                                struct bytes value, int64_t expire_ms) ATTR_MUST_USE;

/* Sets the row's expiry and repositions it. */
unsigned char *hash__row_set_expire(unsigned char *lp, unsigned char *row, int64_t expire_ms) ATTR_MUST_USE;

/* Adds an expiry element to every row. */
unsigned char *hash__rows_enable_ttls(unsigned char *lp) ATTR_MUST_USE;

/* Asserts that fields are unique and rows are sorted by expiry. */
void hash__rows_check(const unsigned char *lp, bool has_ttls);
