/* entry_length.c: finds the length of each kind of value. */
#include "core/value/entry_length.h"

#include "core/base/min_max.h"
#include "core/value/entry_internal.h"
#include "core/value/hash.h"
#include "core/value/list.h"
#include "core/value/set.h"
#include "core/value/zset.h"

/* The class of a number's decimal text: 1, 2 to 3, 4 to 7, 8 to 15, or more characters. */
static inline unsigned class_of_int(int64_t n) {
    if (n >= 0)
        return n < 1000 ? 1u + (n >= 10) : 3u + (n >= 10000000) + (n >= 1000000000000000);
    return 2u + (n <= -100) + (n <= -1000000) + (n <= -100000000000000);
}

static unsigned bin_of(enum value_type type, size_t length) {
    unsigned class = entry_length_class(length);
    return (unsigned)type * ENTRY_LENGTH_CLASSES + MIN_OF(class, ENTRY_LENGTH_CLASSES - 1);
}

ATTR_NOINLINE ATTR_FLATTEN static unsigned bin_of_object(const struct entry *e) {
    if (entry_type(e) == VALUE_HASH)
        return bin_of(VALUE_HASH, hash_count(e));
    if (entry_type(e) == VALUE_SET)
        return bin_of(VALUE_SET, set_count(set_of(e)));
    if (entry_type(e) == VALUE_LIST) {
        struct list list = list_of(e);
        return bin_of(VALUE_LIST, list_count(&list));
    }
    if (entry_type(e) != VALUE_ZSET)
        return ENTRY_LENGTH_NO_BIN;
    struct zset zset = zset_of(e);
    return bin_of(VALUE_ZSET, zset_count(&zset));
}

ATTR_LINK_INLINE unsigned entry_length_bin(const struct entry *e) {
    if (entry_payload(e) == ENTRY_INLINE)
        return entry_length_class(entry__inline_len(e));
    if (entry_payload(e) == ENTRY_INT)
        return class_of_int(entry__int(e));
    if (entry_is_stub(e))
        return e->val_len;
    return entry_payload(e) == ENTRY_OBJECT ? bin_of_object(e) : bin_of(VALUE_STRING, entry__big(e).len);
}

ATTR_LINK_INLINE unsigned entry_length_update_bin(struct entry *e) {
    if (LIKELY(entry_length__is_short_inline(e)))
        return entry_length_class(e->val_len);
    unsigned bin = entry_length_bin(e);
    if (entry_payload(e) != ENTRY_INLINE)
        e->val_len = (uint8_t)bin;
    return bin;
}
