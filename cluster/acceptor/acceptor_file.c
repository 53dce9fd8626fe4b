/* acceptor_file.c: the file is checked as a whole, because one wrong digit could withdraw a promise. */
#include "cluster/acceptor/acceptor_file.h"

#include "core/base/digest/crc64.h"
#include "core/base/num.h"

#include <inttypes.h>

void acceptor_file_put(const struct acceptor_file *file, struct bytes position, struct buf *text) {
    size_t start = text->len;
    acceptor_record_put(&file->record, text);
    buf_put_char(text, '\n');
    buf_put_bytes(text, position);
    buf_printf(text, "\n%" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu64 "\n", file->previous.group,
               file->previous.id, file->previous.promised, file->upstream);
    buf_printf(text, "%" PRIu64 "\n", file->incarnation);
    buf_printf(text, "%" PRIu64 "\n", crc64_feed(0, text->ptr + start, text->len - start));
}

/* Takes the text before `terminator`, and the terminator. False if there is none. */
static bool take_until(struct bytes *rest, char terminator, struct bytes *text_out) {
    const char *end = rest->len != 0 ? memchr(rest->ptr, terminator, rest->len) : NULL;
    if (end == NULL)
        return false;
    *text_out = bytes_of(rest->ptr, (size_t)(end - rest->ptr));
    *rest = bytes_of(end + 1, rest->len - text_out->len - 1);
    return true;
}

static bool take_number(struct bytes *rest, char terminator, uint64_t *number_out) {
    struct bytes digits;
    return take_until(rest, terminator, &digits) && num_parse_uint(digits, number_out);
}

static bool parse_lines(struct bytes text, struct acceptor_file *file, struct bytes *position) {
    struct bytes rest = text, record;
    uint64_t checksum;
    if (!take_until(&rest, '\n', &record) || !acceptor_record_parse(record, &file->record))
        return false;
    if (!take_until(&rest, '\n', position) || !take_number(&rest, ' ', &file->previous.group) ||
        !take_number(&rest, ' ', &file->previous.id) || !take_number(&rest, ' ', &file->previous.promised) ||
        !take_number(&rest, '\n', &file->upstream) || !take_number(&rest, '\n', &file->incarnation))
        return false;
    size_t checked_bytes = text.len - rest.len;
    return take_number(&rest, '\n', &checksum) && checksum == crc64_feed(0, text.ptr, checked_bytes);
}

bool acceptor_file_parse(struct bytes text, struct acceptor_file *file_out, struct bytes *position_out) {
    *file_out = (struct acceptor_file){0};
    *position_out = BYTES_NONE;
    if (parse_lines(text, file_out, position_out))
        return true;
    *file_out = (struct acceptor_file){0};
    *position_out = BYTES_NONE;
    return false;
}
