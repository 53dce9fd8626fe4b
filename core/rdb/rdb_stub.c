/* rdb_stub.c: writes and reads the fields of a stub. */
#include "core/rdb/rdb_stub.h"

#include "core/value/entry_stub.h"

void rdb_stub_put(struct rdb_writer *w, const struct entry *stub, struct rdb_access access) {
    struct entry_stub_fields fields = entry_stub_split(stub);
    rdb_file_put_key(w, stub, RDB_STUB_TYPE, access);
    rdb_writer_u64(w, fields.location);
    rdb_writer_byte(w, fields.kind);
    rdb_writer_byte(w, fields.length_bin);
}

struct entry *rdb_stub_load(struct rdb_reader *r, const struct rdb_stub_check *check,
                            const struct rdb_load *how, enum rdb_loaded *result_out) {
    struct entry_stub_fields fields = {.location = rdb_reader_u64(r)};
    fields.kind = rdb_reader_byte(r);
    fields.length_bin = rdb_reader_byte(r);
    bool is_valid = !rdb_reader_has_failed(r) && check->is_valid(check, fields.location);
    struct entry *stub = is_valid ? entry_stub_join(how->key, how->expire_ms, fields) : NULL;
    *result_out = stub != NULL ? RDB_LOADED : RDB_LOAD_CORRUPT;
    return stub;
}
