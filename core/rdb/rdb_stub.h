/* rdb_stub.h: a stub (core/value/entry.h) as a record of an RDB file, for the warm restart of the flash tier.
 *
 * A location means something only together with one state of one flash file. So the type is none of rdb_format.h:
 * rdb_load_value does not know it, and a file reader accepts it only if it was given an rdb_stub_check. The body:
 *
 *   offset  bytes  field of struct entry_stub_fields
 *        0      8  location, little endian
 *        8      1  kind
 *        9      1  length_bin */
#pragma once

#include "core/rdb/rdb_file_writer.h"

enum { RDB_STUB_TYPE = 199, RDB_STUB_BYTES = 10 };

/* Tells whether a stub with this untrusted location may enter a table. Called on any thread. */
struct rdb_stub_check {
    bool (*is_valid)(const struct rdb_stub_check *check, uint64_t location);
};

/* Writes the whole record. */
void rdb_stub_put(struct rdb_writer *w, const struct entry *stub, struct rdb_access access);

/* Reads a body, as rdb_load_value does. */
struct entry *rdb_stub_load(struct rdb_reader *r, const struct rdb_stub_check *check,
                            const struct rdb_load *how, enum rdb_loaded *result_out);
