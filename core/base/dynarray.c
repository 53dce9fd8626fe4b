/* dynarray.c: the slow paths of the typed array. They wrap its block in a struct buf, so both grow by one policy. */
#include "core/base/dynarray.h"

#include "core/base/mem.h"

#include <stdckdint.h>

static size_t bytes_of_items(size_t count, size_t item_bytes) {
    size_t bytes;
    must(!ckd_mul(&bytes, count, item_bytes));
    return bytes;
}

void *dynarray__grow(void *items, size_t item_bytes, size_t count, size_t more, size_t *capacity,
                     bool is_counted) {
    struct buf block = {.ptr = items, .len = count * item_bytes, .cap = *capacity * item_bytes};
    buf__grow(&block, bytes_of_items(more, item_bytes), is_counted);
    *capacity = block.cap / item_bytes;
    return block.ptr;
}

void *dynarray__reserve(void *items, size_t item_bytes, size_t total, size_t *capacity, bool is_counted) {
    struct buf block = {.ptr = items, .cap = *capacity * item_bytes};
    buf__reserve(&block, bytes_of_items(total, item_bytes), is_counted);
    *capacity = block.cap / item_bytes;
    return block.ptr;
}

void dynarray__free(void *items) {
    mem_free(items);
}
