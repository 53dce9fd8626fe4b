/* flat.c: the length precedes the bytes, so that no page has the address of the block, by which cow_free records it. */
#include "core/ds/flat.h"

struct flat *flat_try_new(size_t len) {
    struct flat *flat = len <= PTRDIFF_MAX - sizeof *flat ? mem_try_alloc(sizeof *flat + len) : NULL;
    if (flat == NULL)
        return NULL;
    flat->len = len;
    memset(flat->data, 0, len);
    return flat;
}

struct flat *flat_dup(const struct flat *flat) {
    return memcpy(mem_alloc(sizeof *flat + flat->len), flat, sizeof *flat + flat->len);
}
