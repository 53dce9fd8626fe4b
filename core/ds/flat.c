/* flat.c: the length and the bytes are one block. */
#include "core/ds/flat.h"

struct flat *flat_try_new(size_t len) {
    struct flat *flat = len <= PTRDIFF_MAX - sizeof *flat ? mem_try_zalloc_tight(sizeof *flat + len) : NULL;
    if (flat != NULL)
        flat->len = len;
    return flat;
}

struct flat *flat_new_copy(struct bytes data) {
    struct flat *flat = mem_alloc_tight(sizeof *flat + data.len);
    flat->len = data.len;
    bytes_copy_short((char *)flat->data, data);
    return flat;
}

struct flat *flat_dup(const struct flat *flat) {
    return flat_new_copy(flat_view(flat));
}
