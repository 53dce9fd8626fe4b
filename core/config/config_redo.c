/* config_redo.c: the record starts with a NUL, which a valid text does not contain. Other NULs, such as those of a
 * zeroed block, are left for the parser to refuse.
 *
 * If the record does not fit on the disk, CONFIG REWRITE and ACL SAVE fail. nodes.conf and sentinel.conf are
 * overwritten without it, because a failover needs them; a power cut can then tear them.
 *
 * A second file for the new text would need a writable directory that outlives a container. */
#include "core/config/config_redo.h"

#include "core/base/digest/crc64.h"
#include "core/base/min_max.h"

#include <endian.h>
#include <string.h>

static const char MARK[] = "\0basalt-update:\n";
enum { MARK_BYTES = sizeof MARK - 1 };

static uint64_t checksum(struct bytes text) {
    return htole64(crc64_feed(crc64_feed(0, MARK, MARK_BYTES), text.ptr, text.len));
}

void config_redo_put(struct buf *out, struct bytes text) {
    uint64_t sum = checksum(text);
    buf_put(out, MARK, MARK_BYTES);
    buf_put_bytes(out, text);
    buf_put(out, &sum, sizeof sum);
}

size_t config_redo_offset(struct bytes file) {
    for (size_t at = 0; at < file.len; at++) {
        size_t left = file.len - at;
        bool is_in_zeros = left < MARK_BYTES && at > 0 && file.ptr[at - 1] == '\0';
        if (!is_in_zeros && memcmp(file.ptr + at, MARK, MIN_OF(left, MARK_BYTES)) == 0)
            return at;
    }
    return file.len;
}

void config_redo_apply(struct buf *file) {
    uint64_t sum;
    size_t end = file->len, at = config_redo_offset(buf_bytes(file));
    file->len = at;
    if (end - at < MARK_BYTES + sizeof sum)
        return;
    struct bytes text = bytes_of(file->ptr + at + MARK_BYTES, end - at - MARK_BYTES - sizeof sum);
    sum = checksum(text);
    if (memcmp(text.ptr + text.len, &sum, sizeof sum) != 0)
        return;
    memmove(file->ptr, text.ptr, text.len);
    file->len = text.len;
}
