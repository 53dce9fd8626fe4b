/* compress_lz4.h: compression in the LZ4 block format, which has neither a length nor a checksum. Any thread. */
#pragma once

#include "core/base/bytes.h"

/* Compresses `plain` into `to` and returns the compressed size. Returns 0 if that exceeds `capacity`, or if `plain`
 * exceeds LZ4's limit of almost 2 GiB. Uses 16 KiB of stack. */
size_t compress_lz4(struct bytes plain, void *to, size_t capacity);

/* Expands `packed`, which may be any bytes, and writes at most plain_bytes to `to`. Returns true only if it expands to
 * exactly that size. */
bool compress_lz4_expand(struct bytes packed, void *to, size_t plain_bytes);
