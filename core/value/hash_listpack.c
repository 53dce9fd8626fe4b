/* hash_listpack.c: small hashes as rows of a listpack.
 *
 * Most hashes have a few fields. A listpack stores them with little overhead, and a linear search touches fewer cache
 * lines than a table lookup.
 *
 * With TTLs, each row has a third element. Rows are sorted by expiry, so the first row has the earliest, and one
 * memmove removes all expired rows.
 *
 *   I1  The element count is a multiple of the row width, and fields are unique.
 *   I2  Expiries are ascending integers, and rows without one come last.
 *
 * This is also the RDB format, and needs no separate expiry index. Every mutation is O(bytes). */
#include "core/value/hash_internal.h"

#include "core/base/mem.h"

enum { ROW_COPY_BYTES = 256 /* a longer value is copied to the heap while its row moves */ };

static int64_t expire_of(const unsigned char *pos) {
    int64_t ms = HASH_ROW_NO_TTL;
    must(pos != NULL && listpack_get_int(pos, &ms)); /* I2 */
    return ms == HASH_ROW_NO_TTL ? HASH_NO_EXPIRE : ms;
}

/* The stored form of an expiry. 0 means no TTL, so an expiry of 0 is stored as 1. */
static int64_t stored_expire(int64_t expire_ms) {
    if (expire_ms == HASH_NO_EXPIRE)
        return HASH_ROW_NO_TTL;
    return expire_ms < 1 ? 1 : expire_ms;
}

unsigned char *hash__row_read(const unsigned char *lp, unsigned char *row, bool has_ttls,
                              struct hash_item *item_out) {
    unsigned char *at = listpack_next(lp, row);
    item_out->field = listpack_get(row, item_out->field_scratch);
    item_out->value = listpack_get(at, item_out->value_scratch);
    item_out->expire_ms = HASH_NO_EXPIRE;
    if (has_ttls) {
        at = listpack_next(lp, at);
        item_out->expire_ms = expire_of(at);
    }
    return listpack_next(lp, at);
}

unsigned char *hash__row_find(const unsigned char *lp, bool has_ttls, struct bytes field) {
    unsigned char *first = listpack_first(lp);
    return first == NULL ? NULL : listpack_find(lp, first, field, hash__width(has_ttls) - 1);
}

int64_t hash__rows_due_ms(const unsigned char *lp) {
    unsigned char *first = listpack_first(lp);
    if (first == NULL)
        return HASH_NO_EXPIRE;
    return expire_of(listpack_next(lp, listpack_next(lp, first)));
}

/* The row before which one with expiry `stored` is inserted, or NULL to append. */
static unsigned char *insertion_point(const unsigned char *lp, int64_t stored) {
    unsigned char *row = stored == HASH_ROW_NO_TTL ? NULL : listpack_first(lp);
    while (row != NULL) {
        unsigned char *last = listpack_next(lp, listpack_next(lp, row));
        int64_t expire_ms = expire_of(last);
        if (expire_ms == HASH_NO_EXPIRE || expire_ms >= stored)
            return row;
        row = listpack_next(lp, last);
    }
    return NULL;
}

unsigned char *hash__row_add(unsigned char *lp, bool has_ttls, struct bytes field, struct bytes value,
                             int64_t expire_ms) {
    dcheck(has_ttls || expire_ms == HASH_NO_EXPIRE);
    int64_t stored = stored_expire(expire_ms);
    unsigned char *at = has_ttls ? insertion_point(lp, stored) : NULL;
    if (at == NULL) {
        lp = listpack_append(lp, field);
        lp = listpack_append(lp, value);
        return has_ttls ? listpack_append_int(lp, stored) : lp;
    }
    lp = listpack_insert(lp, &at, field);
    at = listpack_next(lp, at);
    lp = listpack_insert(lp, &at, value);
    at = listpack_next(lp, at);
    return listpack_insert_int(lp, &at, stored);
}

unsigned char *hash__row_remove(unsigned char *lp, bool has_ttls, unsigned char *row) {
    return listpack_remove(lp, &row, hash__width(has_ttls));
}

unsigned char *hash__row_change(unsigned char *lp, bool has_ttls, unsigned char *row, struct bytes field,
                                struct bytes value, int64_t expire_ms) {
    unsigned char *at = listpack_next(lp, row);
    if (has_ttls && expire_ms != HASH_KEEP_EXPIRE && expire_of(listpack_next(lp, at)) != expire_ms) {
        lp = hash__row_remove(lp, true, row);
        return hash__row_add(lp, true, field, value, expire_ms);
    }
    return listpack_replace(lp, &at, value);
}

unsigned char *hash__row_set_expire(unsigned char *lp, unsigned char *row, int64_t expire_ms) {
    struct hash_item item;
    hash__row_read(lp, row, true, &item);
    char scratch[ROW_COPY_BYTES];
    size_t len = item.field.len + item.value.len;
    char *copy = len <= sizeof(scratch) ? scratch : mem_alloc(len);
    if (item.field.len > 0)
        memcpy(copy, item.field.ptr, item.field.len);
    if (item.value.len > 0)
        memcpy(copy + item.field.len, item.value.ptr, item.value.len);
    lp = hash__row_remove(lp, true, row);
    lp = hash__row_add(lp, true, bytes_of(copy, item.field.len),
                       bytes_of(copy + item.field.len, item.value.len), expire_ms);
    if (copy != scratch)
        mem_free(copy);
    return lp;
}

unsigned char *hash__rows_enable_ttls(unsigned char *lp) {
    unsigned char *with_ttls = listpack_new(listpack_bytes(lp) + listpack_count(lp));
    struct hash_item item;
    for (unsigned char *row = listpack_first(lp); row != NULL;) {
        row = hash__row_read(lp, row, false, &item);
        with_ttls = hash__row_add(with_ttls, true, item.field, item.value, HASH_NO_EXPIRE);
    }
    listpack_free(lp);
    return listpack_shrink(with_ttls);
}

void hash__rows_check(const unsigned char *lp, bool has_ttls) {
    listpack_check(lp);
    must(listpack_count(lp) % hash__width(has_ttls) == 0); /* I1 */
    int64_t last_ms = 0;
    bool has_seen_persistent = false;
    struct hash_item item;
    for (unsigned char *row = listpack_first(lp); row != NULL;) {
        must(hash__row_find(lp, has_ttls, listpack_get(row, item.field_scratch)) == row); /* I1 */
        row = hash__row_read(lp, row, has_ttls, &item);
        /* I2 */
        must(item.expire_ms == HASH_NO_EXPIRE || (!has_seen_persistent && item.expire_ms >= last_ms));
        has_seen_persistent = has_seen_persistent || item.expire_ms == HASH_NO_EXPIRE;
        last_ms = item.expire_ms;
    }
}
