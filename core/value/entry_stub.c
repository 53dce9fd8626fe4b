/* entry_stub.c: checks the fields that the keyspace uses as indexes. The encoding only guides the decoding of the
 * record, which is checked when it is read. */
#include "core/value/entry_stub.h"

#include "core/value/entry_internal.h"
#include "core/value/entry_length.h"
#include "core/value/set.h"

enum { STUB_KIND_SHIFT = 24 }; /* in entry.meta */

enum { STUB_TYPE_BITS = 5 }; /* of a kind; the rest is the encoding */

/* The encodings of a set, by their numbers in files. Those in memory are chosen for speed. */
static const uint8_t SAVED_SET_ENCODINGS[] = {SET_INTSET, SET_LISTPACK, SET_TABLE};

static uint8_t convert_kind(unsigned kind, bool is_saving) {
    for (unsigned i = 0; i < COUNT_OF(SAVED_SET_ENCODINGS); i++) {
        unsigned saved = VALUE_SET | i << STUB_TYPE_BITS;
        unsigned loaded = VALUE_SET | (unsigned)SAVED_SET_ENCODINGS[i] << STUB_TYPE_BITS;
        if (kind == (is_saving ? loaded : saved))
            return (uint8_t)(is_saving ? saved : loaded);
    }
    return (uint8_t)kind;
}

struct entry_stub_fields entry_stub_split(const struct entry *stub) {
    bool is_compressed = entry_is_compressed(stub);
    return (struct entry_stub_fields){
        .location = is_compressed ? 0 : entry_location(stub),
        .kind = convert_kind(stub->meta >> STUB_KIND_SHIFT, true),
        .length_bin = stub->val_len,
        .packed = is_compressed ? entry_packed(stub) : (struct entry_packed){.method = entry_method(stub)}};
}

static bool stub_is_valid(const struct entry *stub) {
    unsigned type = entry_type(stub);
    if (type >= VALUE_TYPE_COUNT || !data_type_get(entry_type(stub))->value->is_movable ||
        entry_has_field_ttls(stub) || entry_key(stub).len >= UINT16_MAX)
        return false;
    return type < ENTRY_LENGTH_TYPES ? stub->val_len / ENTRY_LENGTH_CLASSES == type
                                     : stub->val_len == ENTRY_LENGTH_NO_BIN;
}

struct entry *entry_stub_join(struct bytes key, int64_t expire_ms, struct entry_stub_fields fields) {
    if (fields.packed.method >= ENTRY_COMPRESSIBLE)
        return NULL;
    struct entry *stub = fields.location != 0 ? entry__make(key, ENTRY_STUB, 0, expire_ms)
                                              : entry__make_compressed(key, fields.packed, expire_ms);
    stub->packing = (uint8_t)fields.packed.method;
    stub->meta = (uint32_t)convert_kind(fields.kind, false) << STUB_KIND_SHIFT;
    stub->val_len = fields.length_bin;
    if (fields.location != 0)
        entry_set_location(stub, fields.location);
    if (stub_is_valid(stub))
        return stub;
    entry_free(stub);
    return NULL;
}
