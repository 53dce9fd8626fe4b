/* rdb_stub.h: a stub (core/value/entry.h) as a record of an RDB file, for a warm restart.
 *
 * A location means something only together with one state of one flash file, and a method only with the dictionaries
 * of one file. So the types are none of rdb_format.h: rdb_load_value does not know them, and a file reader accepts them
 * only if it was given an rdb_stub_check. The body:
 *
 *   offset  bytes  field of struct entry_stub_fields
 *        0      8  location, little endian
 *        8      1  kind
 *        9      1  length_bin
 *
 * RDB_STUB_METHOD_TYPE continues with the method, which is not 0, and the plain size, as RDB lengths, and then the
 * compressed value as an RDB string. With a location, the last two are 0 and empty. */
#pragma once

#include "core/rdb/rdb_file_writer.h"
#include "core/value/entry_stub.h"

enum { RDB_STUB_METHOD_TYPE = 198, RDB_STUB_TYPE = 199 };

/* Tells whether a stub with this untrusted location and method may enter a table. Called on any thread. */
struct rdb_stub_check {
    bool (*is_valid)(const struct rdb_stub_check *check, const struct entry_stub_fields *fields);
};

static inline bool rdb_stub_is_type(unsigned type) {
    return type == RDB_STUB_TYPE || type == RDB_STUB_METHOD_TYPE;
}

/* The body, for rdb_skip. */
static inline const char *rdb_stub_layout(unsigned type) {
    return type == RDB_STUB_TYPE ? "811" : "811lls";
}

/* Writes the whole record. */
void rdb_stub_put(struct rdb_writer *w, const struct entry *stub, struct rdb_access access);

/* Reads a body, as rdb_load_value does. */
struct entry *rdb_stub_load(struct rdb_reader *r, unsigned type, const struct rdb_stub_check *check,
                            const struct rdb_load *how, enum rdb_loaded *result_out);
