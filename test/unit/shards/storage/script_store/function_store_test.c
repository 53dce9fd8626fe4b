/* The function store without a server: atomic changes and untrusted payloads. */
#include "shards/storage/script_store/function_store.h"

#include "core/rdb/rdb_dump.h"

#include <criterion/criterion.h>

#define CODE(function)          "\nredis.register_function('" function "', function() end)"
#define TEXT(library, function) "#!lua name=" library CODE(function)

static struct function_store store;
static struct buf error;
static const struct function_limits limits = {.memory_bytes = 64 << 20, .held_bytes = UINT64_MAX};

static void begin(void) {
    function_store_init(&store);
    buf_init(&error);
}

static void end(void) {
    buf_deinit(&error);
    function_store_deinit(&store);
}

TestSuite(function_store, .init = begin, .fini = end);

static bool load(const char *text, bool is_replacing) {
    struct buf name;
    buf_init(&name);
    buf_clear(&error, SIZE_MAX);
    bool ok = function_store_load(&store, bytes_cstr(text),
                                  (struct function_load){.is_replacing = is_replacing, .limits = limits},
                                  &name, &error);
    buf_deinit(&name);
    return ok;
}

static bool restore(const struct buf *payload, enum function_restore how) {
    buf_clear(&error, SIZE_MAX);
    return function_store_restore(&store, buf_bytes(payload), how, limits, &error);
}

static void expect_error(const char *text) {
    cr_expect(bytes_equal(buf_bytes(&error), bytes_cstr(text)), "%.*s", (int)error.len, error.ptr);
}

static bool has(const char *function) {
    struct function_library *library = function_store_find(&store, bytes_cstr(function));
    if (library)
        function_library_release(library);
    return library != NULL;
}

Test(function_store, a_refused_change_changes_nothing) {
    cr_assert(load(TEXT("a", "fa"), false));
    cr_assert(load(TEXT("b", "fb"), false));
    uint64_t drops = store.drops;
    cr_expect_not(load(TEXT("a", "new"), false));
    expect_error("Library 'a' already exists");
    cr_expect_not(load(TEXT("a", "FB"), true));
    expect_error("Function FB already exists");
    cr_expect_not(load("#!lua name=a\nx(", true));
    cr_expect_eq(store.drops, drops);
    cr_expect(has("fa") && has("FA") && has("fb") && !has("new"));
    cr_expect(store.library_count == 2 && store.function_count == 2);
}

Test(function_store, dropped_libraries_live_until_the_last_reference) {
    cr_assert(load(TEXT("a", "fa"), false));
    struct function_library *old = function_store_find(&store, BYTES_LIT("FA"));
    cr_assert(load(TEXT("a", "fb"), true));
    cr_expect(old->is_dropped && !has("fa") && has("fb"));
    cr_expect(function_store_delete(&store, BYTES_LIT("a")));
    cr_expect_not(function_store_delete(&store, BYTES_LIT("a")));
    cr_expect_not(has("fb"));
    cr_expect(store.library_count == 0 && store.function_count == 0 && store.bytes == 0);
    cr_expect(bytes_equal(old->name, BYTES_LIT("a")));
    function_library_release(old);
}

Test(function_store, many_functions_are_found) {
    struct buf text;
    buf_init(&text);
    BUF_PUT_LIT(&text, "#!lua name=many");
    for (int i = 0; i < 500; i++)
        buf_printf(&text, "\nredis.register_function('f%d', function() end)", i);
    buf_put_char(&text, '\0');
    cr_assert(load(text.ptr, false));
    for (int i = 0; i < 500; i++) {
        char name[16];
        snprintf(name, sizeof name, "F%d", i);
        cr_expect(has(name));
    }
    cr_expect_not(has("f500"));
    buf_deinit(&text);
}

Test(function_store, untrusted_payloads_are_validated) {
    static const struct {
        struct bytes records;
        const char *error; /* NULL: accepted */
    } rows[] = {
        {{"", 0}, NULL},
        {{"\x00\x01x", 3}, "given type is not a function"},
        {{"\xf6\x01x", 3}, "Pre-release function format not supported."},
        {{"\xf5", 1}, "Failed loading library payload"},
        {{"\xf5\x3fxyz", 5}, "Failed loading library payload"},
        {{"\xf5\x81\xff\xff\xff\xff\xff\xff\xff\xff", 10}, "Failed loading library payload"},
        {{"\xf5\xc3\x05\x80\xff\xff\xff\xff", 8}, "Failed loading library payload"},
        {{"\xf5\xc0\x05", 3}, "Missing library metadata"},
        {{"\xf5\x03#!x", 5}, "Invalid library metadata"},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct buf payload;
        buf_init(&payload);
        buf_put_bytes(&payload, rows[i].records);
        rdb_dump_put_footer(&payload, 0, RDB_VERSION_COMMON);
        cr_expect_eq(restore(&payload, FUNCTION_RESTORE_APPEND), rows[i].error == NULL, "row %zu", i);
        expect_error(rows[i].error ? rows[i].error : "");
        payload.ptr[payload.len - 1] ^= 1;
        cr_expect_not(restore(&payload, FUNCTION_RESTORE_APPEND));
        expect_error("DUMP payload version or checksum are wrong");
        buf_deinit(&payload);
    }
}

Test(function_store, restore_is_atomic) {
    struct buf payload;
    struct rdb_writer w;
    buf_init(&payload);
    cr_assert(load(TEXT("a", "fa"), false));
    cr_assert(load(TEXT("b", "fb"), false));
    rdb_writer_init(&w, &payload, true);
    function_store_save(&store, &w);
    rdb_dump_put_footer(&payload, 0, RDB_VERSION_COMMON);
    cr_assert(function_store_delete(&store, BYTES_LIT("a")));
    cr_assert(load(TEXT("c", "fc"), false));
    cr_expect_not(restore(&payload, FUNCTION_RESTORE_APPEND));
    expect_error("Library b already exists");
    cr_expect(!has("fa") && has("fc"));
    cr_expect(restore(&payload, FUNCTION_RESTORE_REPLACE));
    cr_expect(has("fa") && has("fb") && has("fc"));
    cr_expect(restore(&payload, FUNCTION_RESTORE_FLUSH));
    cr_expect(has("fa") && has("fb") && !has("fc"));
    buf_deinit(&payload);
}
