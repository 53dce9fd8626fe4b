/* rdb_load_batch.h: the keys that one thread of a load passes to another. Private to rdb_load.c. */
#pragma once

#include "core/base/link.h"
#include "core/rdb/rdb_file_reader.h"

/* One key on its way to the thread that owns it. In a batch the struct is stored unaligned, followed by the key,
 * `value_bytes` bytes of encoded value, and the name mark. */
struct record {
    uint64_t key_at;   /* the key's offset in the input */
    uint64_t value_at; /* the value's offset if it is too large for a batch; otherwise 0 */
    int64_t expire_ms;
    struct rdb_access access;
    size_t key_bytes, value_bytes;
    int db;
    uint16_t engine, type;
};

struct batch {
    struct link link;
    unsigned sender;
    size_t len, cap;
    size_t charged_bytes; /* in the sender's sent_bytes */
    struct entry *entry; /* the decoded large value of the last record, which cannot be read again; or NULL */
    const struct rdb_template_table *templates; /* borrowed from the sender */
    char data[];
};
