/* value.c: prefetches a batch of lookups, one stage at a time, so that their cache misses overlap. */
#include "core/value/value.h"

#include "core/base/min_max.h"

enum { PREFETCH_BYTES_MIN = 32 << 10 }; /* the lookups in a smaller object share most of their cache lines */

void value_prefetch_batch(const struct value_ops *ops, const void *object, uint8_t encoding,
                          const struct value_elements *elements) {
    struct value_search searches[VALUE_PREFETCH_BATCH];
    size_t count = MIN_OF(elements->count, VALUE_PREFETCH_BATCH);
    if (ops->bytes(object, encoding) < PREFETCH_BYTES_MIN)
        return;
    for (size_t i = 0; i < count; i++)
        searches[i].element = elements->at[i * elements->stride];
    for (unsigned stage = 0; stage < VALUE_PREFETCH_STAGES; stage++)
        for (size_t i = 0; i < count; i++)
            ops->prefetch(object, encoding, &searches[i], stage);
}
