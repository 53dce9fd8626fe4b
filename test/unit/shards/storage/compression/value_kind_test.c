/* value_kind_test.c: which values share a kind. */
#include "shards/storage/compression/value_kind.h"

#include <criterion/criterion.h>
#include <limits.h>
#include <stdio.h>

static const char TEXT[] = "some words of plain text";

static uint64_t kind_of(int db, const char *key, const char *value) {
    struct entry *e = entry_new_str(bytes_cstr(key), bytes_cstr(value), ENTRY_NO_EXPIRE);
    uint64_t kind = value_kind_of(db, e);
    entry_free(e);
    cr_assert(kind != 0 && kind >> VALUE_KIND_BITS == 0);
    return kind;
}

Test(value_kind, a_kind_has_one_database) {
    static const int dbs[] = {0, 1, 255, 256, INT_MAX};
    for (size_t i = 0; i < COUNT_OF(dbs); i++)
        cr_assert_eq(value_kind_db(kind_of(dbs[i], "", "")), dbs[i]);
}

Test(value_kind, formats_differ) {
    static const char *const values[] = {TEXT, "{\"name\": \"a JSON text\"}", "<html><body></body></html>",
                                         "binary \xff\xfe bytes, not text"};
    for (size_t i = 0; i < COUNT_OF(values); i++)
        for (size_t j = 0; j < i; j++)
            cr_assert_neq(kind_of(0, "key", values[i]), kind_of(0, "key", values[j]));
}

Test(value_kind, identifiers_in_a_key_do_not_count) {
    cr_assert_eq(kind_of(0, "page:17", TEXT), kind_of(0, "page:about", TEXT));
    cr_assert_eq(kind_of(0, ":1:views.page.5d41", TEXT), kind_of(0, ":2:views.page.e99a:x", TEXT));
    cr_assert_neq(kind_of(0, "page:17", TEXT), kind_of(0, "session:17", TEXT));
}

Test(value_kind, prefixes_make_few_kinds) {
    uint64_t seen = 0;
    for (int i = 0; i < 26 * 26; i++) {
        char key[8];
        snprintf(key, sizeof key, "%c%c:1", 'a' + i / 26, 'a' + i % 26);
        seen |= UINT64_C(1) << kind_of(0, key, TEXT) % 64;
    }
    cr_assert_eq(__builtin_popcountll(seen), 8);
}
