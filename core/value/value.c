/* value.c: the table of value types.
 *
 * A constant table needs no registration at startup and no mutable global, and a missing value_ops is a link error. */
#include "core/value/value.h"

#include "core/value/array.h"
#include "core/value/hash.h"
#include "core/value/list.h"
#include "core/value/set.h"
#include "core/value/stream_ops.h"
#include "core/value/zset.h"

/* clang-format off */
static const struct {
    const char *name;
    const struct value_ops *ops;
} value_rows[VALUE_TYPE_COUNT] = {
    [VALUE_STRING] = {"string", NULL},
    [VALUE_LIST] = {"list", &list_ops},
    [VALUE_SET] = {"set", &set_ops},
    [VALUE_ZSET] = {"zset", &zset_ops},
    [VALUE_HASH] = {"hash", &hash_ops},
    [VALUE_STREAM] = {"stream", &stream_value_ops},
    [VALUE_ARRAY] = {"array", &array_value_ops},
};
/* clang-format on */

const char *value_type_name(enum value_type type) {
    must(type < VALUE_TYPE_COUNT);
    return value_rows[type].name;
}

const struct value_ops *value_ops(enum value_type type) {
    must(type < VALUE_TYPE_COUNT);
    must(value_rows[type].ops != NULL);
    return value_rows[type].ops;
}

enum { PREFETCH_BYTES_MIN = 32 << 10 }; /* the lookups in a smaller object share most of their cache lines */

void value_prefetch_batch(const struct value_ops *ops, const void *object, uint8_t encoding,
                          const struct value_elements *elements) {
    struct value_search searches[VALUE_PREFETCH_BATCH];
    size_t count = elements->count < VALUE_PREFETCH_BATCH ? elements->count : VALUE_PREFETCH_BATCH;
    if (ops->bytes(object, encoding) < PREFETCH_BYTES_MIN)
        return;
    for (size_t i = 0; i < count; i++)
        searches[i].element = elements->at[i * elements->stride];
    for (unsigned stage = 0; stage < VALUE_PREFETCH_STAGES; stage++)
        for (size_t i = 0; i < count; i++)
            ops->prefetch(object, encoding, &searches[i], stage);
}
