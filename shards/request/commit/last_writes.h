/* last_writes.h: the LSN of the last write to each key, for as long as that write is not committed (commit.h).
 *
 * A key is known only by 15 bits of its hash, its *tag*. Keys with the same tag count as one, which bounds the table
 * at 320 KiB. Below that, its size follows the number of uncommitted writes. Like those, it is not part of used_memory.
 *
 * Thread: the holder of the shard's baton. */
#pragma once

#include <stdint.h>

/* Zero the struct to begin. */
struct last_writes {
    struct last_writes_bucket *buckets; /* NULL while the table is empty */
    unsigned mask;                      /* the number of buckets, less one */
};

/* Leaves an empty table. */
void last_writes_clear(struct last_writes *table);

/* Notes a write at `lsn`. The table may forget any LSN up to `committed`, which is indexed by LSN_IS_REPLICATED. */
void last_writes_put(struct last_writes *table, uint64_t hash, uint64_t lsn, const uint64_t committed[2]);

/* Returns an LSN that covers all uncommitted writes to the key. If there are none, it is 0 or a committed LSN. */
uint64_t last_writes_find(const struct last_writes *table, uint64_t hash);

/* Frees the table if all its writes are committed, and otherwise halves it if they fit. Takes time in its size. */
void last_writes_trim(struct last_writes *table, const uint64_t committed[2]);
