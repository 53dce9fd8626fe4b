/* value_kind.h: sorts values into *kinds*, each of which can have a dictionary of its own.
 *
 * A kind is a database, a rough format such as "JSON text" or "hash", and one of eight groups of key prefixes. So
 * `page:17` and `session:17` mostly differ in kind, but keys without a convention cannot make up many kinds. No kind
 * spans two databases. Any thread. */
#pragma once

#include "core/value/entry.h"

enum {
    VALUE_KIND_DB_SHIFT = 8,
    VALUE_KIND_BITS = 40,
};

/* Returns the kind, which is not 0, of an entry that is no stub. It reads a bounded number of bytes. */
uint64_t value_kind_of(int db, const struct entry *e);

static inline int value_kind_db(uint64_t kind) {
    return (int)(kind >> VALUE_KIND_DB_SHIFT);
}
