/* compress.c: implements compress.h with liblzf. No other file depends on the library.
 *
 * liblzf uses 32-bit lengths, so larger inputs are not compressed and larger claimed outputs are rejected. Its
 * decompressor checks all bounds and is safe on untrusted input. */
#include "core/ds/compress.h"

#include <liblzf/lzf.h>

size_t compress_pack(struct bytes data, void *to, size_t capacity) {
    if (data.len == 0 || data.len > UINT32_MAX || capacity == 0)
        return 0;
    if (capacity > UINT32_MAX)
        capacity = UINT32_MAX;
    return lzf_compress(data.ptr, (unsigned)data.len, to, (unsigned)capacity);
}

bool compress_unpack(struct bytes packed, void *to, size_t len) {
    if (packed.len == 0 || packed.len > UINT32_MAX || len == 0 || len > UINT32_MAX)
        return false;
    return lzf_decompress(packed.ptr, (unsigned)packed.len, to, (unsigned)len) == len;
}
