/* rdb_stub.c: writes and reads the fields of a stub. */
#include "core/rdb/rdb_stub.h"

enum { STUB_PLAIN_BYTES_MAX = 16 << 20 }; /* far above what is ever compressed */

void rdb_stub_put(struct rdb_writer *w, const struct entry *stub, struct rdb_access access) {
    struct entry_stub_fields fields = entry_stub_split(stub);
    rdb_file_put_key(w, stub, fields.packed.method != 0 ? RDB_STUB_METHOD_TYPE : RDB_STUB_TYPE, access);
    rdb_writer_u64(w, fields.location);
    rdb_writer_byte(w, fields.kind);
    rdb_writer_byte(w, fields.length_bin);
    if (fields.packed.method == 0)
        return;
    rdb_writer_length(w, fields.packed.method);
    rdb_writer_length(w, fields.packed.plain_bytes);
    rdb_writer_string(w, fields.packed.stored);
}

/* Reads what only RDB_STUB_METHOD_TYPE has. `fields` borrows from `stored_out`. */
static void stub_read_packed(struct rdb_reader *r, struct entry_stub_fields *fields,
                             struct rdb_string *stored_out) {
    uint64_t method = rdb_reader_length(r), plain_bytes = rdb_reader_length(r);
    rdb_reader_string(r, stored_out);
    if (method == 0 || method > UINT8_MAX ||
        MAX_OF(plain_bytes, stored_out->bytes.len) > STUB_PLAIN_BYTES_MAX)
        rdb_reader_fail(r);
    fields->packed = (struct entry_packed){stored_out->bytes, (uint32_t)plain_bytes, (unsigned)method};
}

struct entry *rdb_stub_load(struct rdb_reader *r, unsigned type, const struct rdb_stub_check *check,
                            const struct rdb_load *how, enum rdb_loaded *result_out) {
    struct entry_stub_fields fields = {.location = rdb_reader_u64(r)};
    struct rdb_string stored = {0};
    fields.kind = rdb_reader_byte(r);
    fields.length_bin = rdb_reader_byte(r);
    if (type == RDB_STUB_METHOD_TYPE)
        stub_read_packed(r, &fields, &stored);
    bool is_valid = !rdb_reader_has_failed(r) && (fields.location == 0) == (stored.bytes.len != 0) &&
                    check->is_valid(check, &fields);
    struct entry *stub = is_valid ? entry_stub_join(how->key, how->expire_ms, fields) : NULL;
    rdb_string_deinit(&stored);
    *result_out = stub != NULL ? RDB_LOADED : RDB_LOAD_CORRUPT;
    return stub;
}
