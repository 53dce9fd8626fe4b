/* entry_digest.c: adds an entry of any type to a digest. */
#include "core/value/entry_digest.h"

#include "core/base/bytes.h"
#include "core/base/num.h"
#include "core/value/digest.h"
#include "core/value/entry.h"
#include "core/value/str.h"

void entry_digest(struct digest *digest, const struct entry *e) {
    /* Redis's type numbers: string, list, set, sorted set, hash, 6 for stream and 7 for array. */
    static const uint8_t numbers[VALUE_TYPE_COUNT] = {
        [VALUE_STRING] = 0, [VALUE_LIST] = 1,   [VALUE_SET] = 2,  [VALUE_ZSET] = 3,
        [VALUE_HASH] = 4,   [VALUE_STREAM] = 6, [VALUE_ARRAY] = 7};
    uint8_t type[4] = {0, 0, 0, numbers[entry_type(e)]};
    digest_mix(digest, bytes_of(type, sizeof type));
    char scratch[NUM_INT_TEXT_MAX];
    if (entry_type(e) == VALUE_STRING)
        digest_mix(digest, str_view(e, scratch));
    else
        value_ops(entry_type(e))->digest(entry_object(e), entry_object_encoding(e), digest);
    if (entry_has_expire(e))
        digest_xor(digest, BYTES_LIT("!!expire!!"));
}
