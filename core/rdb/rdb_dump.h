/* rdb_dump.h: a value as one piece of text, as DUMP gives and RESTORE takes it:
 *
 *   offset        bytes  field
 *        0            1  type
 *        1            n  body
 *      n+1            2  RDB version, little endian
 *      n+3            8  CRC64 of everything before, little endian; 0: not computed (Redis 8.8 slot migration) */
#pragma once

#include "core/rdb/rdb_value.h"

/* Appends the dump of the entry's value. The version is the lowest that has all it needs, 10 at least. */
void rdb_dump(const struct entry *e, enum rdb_reach reach, bool is_compressing, struct buf *out);

/* The last two fields, which dumps of other things have, too (FUNCTION DUMP): appends them to what stands in `out`
 * from offset `from` on; and takes them off. False: they are wrong. The rest may be empty. */
void rdb_dump_close(struct buf *out, size_t from, unsigned version);
bool rdb_dump_open(struct bytes dump, struct bytes *rest_out);

/* True when length and checksum are those of a dump. The version says nothing: newer ones have new types, and the old
 * ones stay. */
bool rdb_dump_is_whole(struct bytes dump);

/* The same without the checksum; for tests that look at what is behind it. */
bool rdb_dump_is_long(struct bytes dump);

/* Gives the entry made from a whole, or long, dump; NULL unless *result_out is RDB_LOADED. Bytes behind the body
 * break it. */
struct entry *rdb_undump(struct bytes dump, const struct rdb_load *how, enum rdb_loaded *result_out);
