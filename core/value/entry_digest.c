/* entry_digest.c: adds an entry of any type to a digest. */
#include "core/value/entry_digest.h"

#include "core/base/bytes.h"
#include "core/base/num.h"
#include "core/value/digest.h"
#include "core/value/entry.h"
#include "core/value/str.h"

/* As in Redis, a module type digests its value separately, and the result is XORed into `digest`. */
static void add_module_value(struct digest *digest, const struct value_ops *ops, const struct entry *e) {
    struct digest own = {{0}};
    if (ops->digest == NULL)
        return;
    ops->digest(entry_object(e), entry_object_encoding(e), &own);
    digest_xor(digest, bytes_of(own.of, sizeof own.of));
}

void entry_digest(struct digest *digest, const struct entry *e) {
    const struct data_type *type = data_type_get(entry_type(e));
    uint8_t number[4] = {0, 0, 0, type->digest_number};
    digest_mix(digest, bytes_of(number, sizeof number));
    char scratch[NUM_INT_TEXT_MAX];
    if (entry_type(e) == VALUE_STRING)
        digest_mix(digest, str_view(e, scratch));
    else if (type->module != NULL)
        add_module_value(digest, type->value, e);
    else
        type->value->digest(entry_object(e), entry_object_encoding(e), digest);
    if (entry_has_expire(e))
        digest_xor(digest, BYTES_LIT("!!expire!!"));
}
