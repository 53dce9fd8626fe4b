/* rdb_exact.h: saves a value so that no client can tell the loaded one from the original.
 *
 * An RDB body keeps the contents, but loading chooses the encoding and the hash seed anew. That is fine for a restart.
 * It is not for a value that goes cold between two commands: an SSCAN would miss members, and HKEYS and HVALS
 * could disagree about the order. The *exact form* adds what is missing:
 *
 *   | RDB type | [seed, number of nodes] | RDB body |
 *
 * The part in brackets is two RDB lengths, and is present for a set or hash that is a packed table. The type and the
 * encoding are not stored, because the stub has them.
 *
 * The exception is ZSCAN of a sorted set that is no listpack: its batches may end elsewhere, and neighbours may change
 * places. Its cursors stay valid, because they are positions in the order of the hashes. Thread: the value's owner. */
#pragma once

#include "core/rdb/rdb_value.h"

/* Appends the start of the exact form of a value without field TTLs. Calls of rdb_saver_step, with a writer that does
 * not compress, append the rest. Returns false, and appends nothing, for a short string that would get another
 * encoding. */
bool rdb_exact_begin(struct rdb_saver *saver, const struct entry *e, struct buf *out) ATTR_MUST_USE;

/* Appends the whole exact form. Returns false as rdb_exact_begin does. With a `bytes_max` other than SIZE_MAX, it may
 * stop once it has appended that much. */
bool rdb_exact_save(const struct entry *e, struct buf *out, size_t bytes_max) ATTR_MUST_USE;

/* Gives the entry that `stub` stands for, or NULL with the reason in *result_out. `r` reads the exact form. Of `rules`,
 * only the seeds and the limits of lists apply. */
struct entry *rdb_exact_load(const struct entry *stub, struct rdb_reader *r, struct rdb_rules rules,
                             enum rdb_loaded *result_out);
