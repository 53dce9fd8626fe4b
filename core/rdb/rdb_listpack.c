/* rdb_listpack.c: converts between the two formats of listpacks.
 *
 * In the backlen of an ambiguous string, all bits of the length are set. The legacy format has one more group of bits
 * in front, which is zero. The first byte therefore tells the formats apart, and no RDB version is needed. */
#include "core/rdb/rdb_listpack.h"

#include "core/base/buf.h"

#define LEGACY_BACKLEN_START BYTES_LIT("\x00\xff")
#define SHORT_BACKLEN_START  BYTES_LIT("\x7f")

/* Copies `block` to the empty buffer `out`, with `to` for `from` at the start of each ambiguous string's backlen. The
 * block is untrusted, but has at least a header. Damage is copied as it is. */
static void replace_backlens(struct bytes block, struct bytes from, struct bytes to, struct buf *out) {
    const unsigned char *lp = (const unsigned char *)block.ptr;
    size_t copied = 0;
    buf_reserve(out, block.len + block.len / LISTPACK_AMBIGUOUS_MIN);
    for (size_t at = LISTPACK_HEADER_BYTES, bytes; at + LISTPACK_AMBIGUOUS_MIN < block.len; at += bytes) {
        bytes = listpack_element_bytes(lp + at);
        if (bytes < LISTPACK_AMBIGUOUS_MIN || bytes > block.len - at)
            continue;
        char unused[NUM_INT_TEXT_MAX];
        struct bytes text = listpack_get(lp + at, unused);
        size_t backlen_at = (size_t)(text.ptr - block.ptr) + text.len;
        if (!listpack_is_ambiguous_length(text.len) || memcmp(lp + backlen_at, from.ptr, from.len) != 0)
            continue;
        buf_put(out, lp + copied, backlen_at - copied);
        buf_put_bytes(out, to);
        copied = backlen_at + from.len;
        bytes -= LEGACY_BACKLEN_START.len - from.len;
    }
    buf_put(out, lp + copied, block.len - copied);
    uint32_t total = htole32((uint32_t)(listpack_bytes(lp) + out->len - block.len));
    memcpy(out->ptr, &total, sizeof total);
}

static unsigned char *copy_if_valid(struct bytes block) {
    const unsigned char *lp = (const unsigned char *)block.ptr;
    return listpack_is_valid(lp, block.len) ? listpack_dup(lp) : NULL;
}

static unsigned char *copy_either_format(struct bytes block) {
    unsigned char *lp = copy_if_valid(block);
    if (LIKELY(lp != NULL) || block.len < LISTPACK_AMBIGUOUS_MIN || block.len > LISTPACK_BYTES_MAX)
        return lp;
    struct buf legacy = {0};
    replace_backlens(block, SHORT_BACKLEN_START, LEGACY_BACKLEN_START, &legacy);
    lp = copy_if_valid(buf_bytes(&legacy));
    buf_deinit(&legacy);
    return lp;
}

unsigned char *rdb_listpack_read_as(struct rdb_reader *r, unsigned char *(*convert)(struct bytes block)) {
    struct rdb_string block;
    rdb_reader_string(r, &block);
    unsigned char *lp = rdb_reader_has_failed(r) ? NULL : convert(block.bytes);
    rdb_string_deinit(&block);
    if (lp == NULL)
        rdb_reader_fail(r);
    return lp;
}

unsigned char *rdb_listpack_read(struct rdb_reader *r) {
    return rdb_listpack_read_as(r, copy_either_format);
}

void rdb_listpack_write_short(struct rdb_writer *w, const unsigned char *lp) {
    struct bytes block = bytes_of(lp, listpack_bytes(lp));
    struct buf shortened = {0};
    if (listpack_has_ambiguous(lp)) {
        replace_backlens(block, LEGACY_BACKLEN_START, SHORT_BACKLEN_START, &shortened);
        block = buf_bytes(&shortened);
    }
    rdb_writer_string(w, block);
    buf_deinit(&shortened);
}
