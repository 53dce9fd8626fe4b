/* compress.h: LZF compression, for RDB strings and interior list nodes. The output has no header, so the caller must
 * store the original length. Pure functions. */
#pragma once

#include "core/base/bytes.h"

enum {
    COMPRESS_MIN = 21, /* RDB does not compress strings shorter than this */
};

/* Compresses `data` into `to`. Returns the compressed size, or 0 if it would exceed `capacity` bytes. */
size_t compress_pack(struct bytes data, void *to, size_t capacity);

/* Decompresses into `to`. Returns false, leaving `to` undefined, unless `packed` is valid and expands to exactly `len`
 * bytes. */
bool compress_unpack(struct bytes packed, void *to, size_t len) ATTR_MUST_USE;

/* Continues a decompression into `to`, of whose `len` bytes *done are complete, with the whole tokens in `packed`.
 * Returns how many bytes of `packed` it has used; 0 if the first token is invalid or incomplete. */
size_t compress_unpack_piece(struct bytes packed, char *to, size_t len, size_t *done) ATTR_MUST_USE;
