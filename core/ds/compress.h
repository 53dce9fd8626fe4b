/* compress.h: LZF compression, for RDB strings and interior list nodes. The output has no header, so the caller must
 * store the original length. Pure functions. */
#pragma once

#include "core/base/bytes.h"

/* Compresses `data` into `to`. Returns the compressed size, or 0 if it would exceed `capacity` bytes. */
size_t compress_pack(struct bytes data, void *to, size_t capacity);

/* Like compress_pack, but gives the same bytes as Redis 8.8. It uses 256 KiB of the stack. */
size_t compress_pack_as_redis(struct bytes data, void *to, size_t capacity);

#define COMPRESS_ZEROS_BYTES_MAX(len) ((len) + (len) / 32 + 1)

/* Like compress_pack, but it shortens only runs of zeros, and is many times faster. `to` must have room for
 * COMPRESS_ZEROS_BYTES_MAX(data.len) bytes. The results for several pieces of input may be concatenated. */
size_t compress_pack_zeros(struct bytes data, char *to);

/* Decompresses into `to`. Returns false, leaving `to` undefined, unless `packed` is valid and expands to exactly `len`
 * bytes. */
bool compress_unpack(struct bytes packed, void *to, size_t len) ATTR_MUST_USE;

/* Decompresses input that arrives in pieces. `to` has `len` bytes, of which *done are already complete. The function
 * decodes the whole tokens in `packed`, advances *done, and returns how many bytes of `packed` it has used. Returns 0
 * if the first token is invalid or incomplete. */
size_t compress_unpack_piece(struct bytes packed, char *to, size_t len, size_t *done) ATTR_MUST_USE;
