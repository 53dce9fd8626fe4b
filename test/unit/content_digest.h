/* content_digest.h: compares values. As in Redis, the digest of most module types does not cover their contents. */
#pragma once

#include "core/rdb/rdb_dump.h"
#include "core/value/digest.h"
#include "core/value/entry_digest.h"

/* The entry's digest, to which such a type adds its dump. */
static inline struct digest content_digest(const struct entry *e) {
    struct digest digest = {{0}};
    entry_digest(&digest, e);
    if (entry_type(e) != VALUE_STRING && value_ops(entry_type(e))->digest == NULL) {
        struct buf dump = {0};
        rdb_dump(e, RDB_TARGET_BASALT, false, &dump);
        digest_mix(&digest, buf_bytes(&dump));
        buf_deinit(&dump);
    }
    return digest;
}
