/* compress_lz4.c: wraps liblz4, whose sizes are of type int. */
#include "core/ds/compress_lz4.h"

#include "core/base/min_max.h"

#include <limits.h>
#include <lz4.h>

size_t compress_lz4(struct bytes plain, void *to, size_t capacity) {
    if (plain.len > LZ4_MAX_INPUT_SIZE)
        return 0;
    return (size_t)LZ4_compress_default(plain.ptr, to, (int)plain.len,
                                        (int)MIN_OF(capacity, (size_t)INT_MAX));
}

bool compress_lz4_expand(struct bytes packed, void *to, size_t plain_bytes) {
    if (packed.len > INT_MAX || plain_bytes > LZ4_MAX_INPUT_SIZE)
        return false;
    return LZ4_decompress_safe(packed.ptr, to, (int)packed.len, (int)plain_bytes) == (int)plain_bytes;
}
