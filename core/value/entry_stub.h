/* entry_stub.h: takes a stub (entry.h) apart and puts it together again, so that it can outlive the process. */
#pragma once

#include "core/value/entry.h"

/* What a stub has besides its key, its expiry and its LRU bits. */
struct entry_stub_fields {
    uint64_t location; /* 0: the stub is compressed */
    uint8_t kind;      /* bits 0..4: the type; bits 5..7: the encoding */
    uint8_t length_bin;
    struct entry_packed packed; /* borrowed; with a location, only the method is set */
};

struct entry_stub_fields entry_stub_split(const struct entry *stub);

/* Gives a stub, or NULL if no value that can go cold has this key and these fields. The caller checks the location
 * and the method. */
struct entry *entry_stub_join(struct bytes key, int64_t expire_ms, struct entry_stub_fields fields);
