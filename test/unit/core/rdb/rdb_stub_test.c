/* rdb_stub_test.c: stubs survive being written and read, and damaged ones are refused. */
#include "core/rdb/rdb_stub.h"

#include <criterion/criterion.h>

enum { HEAD_BYTES = 5, METHOD_AT = HEAD_BYTES + 10, UNKNOWN_METHOD = 9 };

static const struct entry_packed PACKED = {{"packed", 6}, 1000, 7};

static bool is_known([[maybe_unused]] const struct rdb_stub_check *check,
                     const struct entry_stub_fields *fields) {
    return fields->packed.method != UNKNOWN_METHOD;
}

/* Gives the record of a stub, which is compressed if `location` is 0. */
static struct buf new_record(uint64_t location, unsigned method) {
    struct entry *e = entry_new_str(BYTES_LIT("key"), BYTES_LIT("value"), ENTRY_NO_EXPIRE);
    struct entry *stub =
        location != 0 ? entry_new_stub(e, location, method) : entry_new_compressed(e, PACKED);
    struct buf record = {0};
    struct rdb_writer w;
    rdb_writer_init(&w, &record, false);
    rdb_stub_put(&w, stub, (struct rdb_access){0});
    entry_free(stub);
    entry_free(e);
    return record;
}

static struct entry *load(const struct buf *record, size_t len) {
    struct rdb_reader r;
    enum rdb_loaded result;
    rdb_reader_init(&r, bytes_of(record->ptr + HEAD_BYTES, len - HEAD_BYTES));
    struct entry *stub = rdb_stub_load(&r, (uint8_t)record->ptr[0], &(struct rdb_stub_check){is_known},
                                       &(struct rdb_load){.key = BYTES_LIT("key"), .expire_ms = 77}, &result);
    cr_assert_eq(result, stub != NULL ? RDB_LOADED : RDB_LOAD_CORRUPT);
    cr_assert(stub == NULL || rdb_reader_left(&r) == 0);
    return stub;
}

Test(rdb_stub, a_stub_on_flash_has_the_longer_type_only_with_a_method) {
    for (unsigned method = 0; method < 2; method++) {
        struct buf record = new_record(4711, method);
        struct entry *stub = load(&record, record.len);
        cr_assert_eq((uint8_t)record.ptr[0], method != 0 ? RDB_STUB_METHOD_TYPE : RDB_STUB_TYPE);
        entry_check(stub);
        cr_assert_eq(entry_location(stub), 4711);
        cr_assert_eq(entry_method(stub), method);
        entry_free(stub);
        buf_deinit(&record);
    }
}

Test(rdb_stub, a_compressed_stub_keeps_its_bytes) {
    struct buf record = new_record(0, 0);
    struct entry *stub = load(&record, record.len);
    entry_check(stub);
    cr_assert(bytes_equal(entry_packed(stub).stored, PACKED.stored));
    cr_assert_eq(entry_packed(stub).plain_bytes, PACKED.plain_bytes);
    cr_assert_eq(entry_method(stub), PACKED.method);
    cr_assert_eq(entry_expire_ms(stub), 77);
    entry_free(stub);
    buf_deinit(&record);
}

Test(rdb_stub, a_damaged_record_is_refused) {
    struct buf record = new_record(0, 0);
    for (size_t len = HEAD_BYTES; len < record.len; len++)
        cr_assert_null(load(&record, len));
    record.ptr[METHOD_AT] = 0;
    cr_assert_null(load(&record, record.len));
    record.ptr[METHOD_AT] = UNKNOWN_METHOD;
    cr_assert_null(load(&record, record.len));
    record.ptr[METHOD_AT] = 1;
    record.ptr[HEAD_BYTES] = 1; /* a location beside the bytes */
    cr_assert_null(load(&record, record.len));
    record.ptr[HEAD_BYTES] = 0;
    record.ptr[0] = (char)RDB_STUB_TYPE; /* neither of them */
    cr_assert_null(load(&record, METHOD_AT));
    buf_deinit(&record);
}
