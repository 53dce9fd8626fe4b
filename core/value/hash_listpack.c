/* hash_listpack.c: small hashes as rows of a listpack.
 *
 * Most hashes have a few fields. A listpack stores them with little overhead, and a linear search touches fewer cache
 * lines than a table lookup.
 *
 * With TTLs, each row has a third element. Rows are sorted by expiry, so the first row has the earliest, and one
 * memmove removes all expired rows. hash_batch.c inserts and moves such rows.
 *
 *   I1  The element count is a multiple of the row width, and fields are unique.
 *   I2  Expiries are ascending integers, and rows without one come last.
 *   I3  Every element was encoded by this server, so equal strings have equal encodings.
 *
 * This is also the RDB format, and needs no separate expiry index. Every mutation is O(bytes). */
#include "core/value/hash_internal.h"

#include "core/base/mem.h"

enum { SHORT_ROW_BYTES = 256 };

unsigned char *hash__row_find(const unsigned char *lp, bool has_ttls, struct bytes field) {
    unsigned char *row = listpack_first(lp);
    if (row == NULL)
        return NULL;
    if (UNLIKELY(field.len - 1 >= LISTPACK_SHORT_STRING_MAX || listpack_element_may_be_int(field)))
        return listpack_find(lp, row, field, hash__width(has_ttls) - 1);
    unsigned char first = (unsigned char)(LISTPACK_SHORT_STRING + field.len); /* I3 */
    unsigned char last = (unsigned char)field.ptr[field.len - 1];
    while (*row != LISTPACK_END) {
        if (*row == first && row[field.len] == last && bytes_equal_short(bytes_of(row + 1, field.len), field))
            return row;
        row += listpack_element_bytes(row);
        row += listpack_element_bytes(row);
        if (has_ttls)
            row += listpack_element_bytes(row);
    }
    return NULL;
}

unsigned char *hash__row_append(unsigned char *lp, struct bytes field, struct bytes value) {
    unsigned char row[SHORT_ROW_BYTES + 2 * LISTPACK_ELEMENT_OVERHEAD_MAX];
    if (UNLIKELY(field.len + value.len > SHORT_ROW_BYTES))
        return listpack_append(listpack_append(lp, field), value);
    size_t row_bytes = listpack_element_write(row, field);
    row_bytes += listpack_element_write(row + row_bytes, value);
    size_t bytes = listpack_bytes(lp);
    size_t count = listpack_count(lp) + hash__width(false);
    if (bytes + row_bytes > mem_usable(lp))
        lp = mem_realloc(lp, bytes + row_bytes);
    memcpy(lp + bytes - 1, row, row_bytes);
    listpack_finish(lp, lp + bytes - 1 + row_bytes, count);
    return lp;
}

int64_t hash__rows_due_ms(const unsigned char *lp) {
    const unsigned char *at = lp + LISTPACK_HEADER_BYTES;
    if (*at == LISTPACK_END)
        return HASH_NO_EXPIRE;
    at += listpack_element_bytes(at);
    return hash__row_expire_ms(at + listpack_element_bytes(at));
}

unsigned char *hash__rows_enable_ttls(unsigned char *lp) {
    size_t rows = listpack_count(lp) / hash__width(false);
    if (rows == 0)
        return lp;
    unsigned char *with_ttls = listpack_new(listpack_bytes(lp) + rows * HASH_ROW_NO_TTL_BYTES);
    unsigned char *to = with_ttls + LISTPACK_HEADER_BYTES;
    for (const unsigned char *row = lp + LISTPACK_HEADER_BYTES; *row != LISTPACK_END;) {
        size_t bytes = listpack_element_bytes(row);
        bytes += listpack_element_bytes(row + bytes);
        memcpy(to, row, bytes);
        to = hash__row_put_no_ttl(to + bytes);
        row += bytes;
    }
    listpack_finish(with_ttls, to, rows * hash__width(true));
    listpack_free(lp);
    return with_ttls;
}

void hash__rows_check(const unsigned char *lp, bool has_ttls) {
    listpack_check(lp);
    must(listpack_count(lp) % hash__width(has_ttls) == 0); /* I1 */
    int64_t last_ms = 0;
    bool has_seen_persistent = false;
    struct hash_item item;
    for (const unsigned char *row = lp + LISTPACK_HEADER_BYTES; *row != LISTPACK_END;) {
        must(hash__row_find(lp, has_ttls, listpack_get(row, item.field_scratch)) == row); /* I1, I3 */
        row = hash__row_read(row, has_ttls, &item);
        /* I2 */
        must(item.expire_ms == HASH_NO_EXPIRE || (!has_seen_persistent && item.expire_ms >= last_ms));
        has_seen_persistent = has_seen_persistent || item.expire_ms == HASH_NO_EXPIRE;
        last_ms = item.expire_ms;
    }
}
