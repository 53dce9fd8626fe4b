/* dictionaries_test.c: how long a dictionary lives, and which kinds may use it. */
#include "shards/storage/compression/dictionaries.h"

#include "core/base/time_units.h"
#include "shards/storage/compression/value_kind.h"

#include <criterion/criterion.h>

enum { SAMPLES = 200 };

static struct dictionaries all;
static struct compress_dictionary *trained;

static void set_up(void) {
    struct buf text = {0};
    size_t sizes[SAMPLES];
    for (int i = 0; i < SAMPLES; i++) {
        size_t before = text.len;
        buf_printf(&text, "{\"id\": %d, \"name\": \"customer %d\", \"is_active\": true}", i, i * 7919);
        sizes[i] = text.len - before;
    }
    trained = compress_dictionary_train((struct compress_samples){text.ptr, sizes, SAMPLES}, 1024);
    cr_assert_not_null(trained);
    buf_deinit(&text);
    dictionaries_init(&all);
}

static void tear_down(void) {
    dictionaries_deinit(&all);
    compress_dictionary_free(trained);
}

TestSuite(dictionaries, .init = set_up, .fini = tear_down);

static uint64_t kind_in(int db) {
    return (uint64_t)db << VALUE_KIND_DB_SHIFT | 8;
}

static unsigned add(int db) {
    struct compress_dictionary *codec = compress_dictionary_new(compress_dictionary_content(trained));
    cr_assert_not_null(codec);
    unsigned method = dictionaries_add(&all, 0, codec, db, 0);
    if (method == 0)
        compress_dictionary_free(codec);
    return method;
}

static unsigned add_for_kind(int db) {
    unsigned method = add(db);
    dictionaries_set_advice(&all, dictionaries_find_kind(&all, kind_in(db), true),
                            (struct kind_advice){.method = method});
    return method;
}

static bool survives_trim(unsigned method) {
    dictionaries_trim(&all, 0, true);
    return dictionaries_codec(&all, method) != NULL;
}

Test(dictionaries, a_dictionary_is_freed_after_its_last_hold) {
    unsigned method = add_for_kind(0);
    cr_assert(dictionaries_hold(&all, method, kind_in(0)) && dictionaries_hold(&all, method, 0));
    dictionaries_release(&all, method);
    cr_assert(survives_trim(method));
    dictionaries_release(&all, method);
    cr_assert(!survives_trim(method));
    cr_assert(all.count == 0 && all.bytes == 0);
    cr_assert_eq(dictionaries_advise(&all, kind_in(0)).method, 0);
    cr_assert(!dictionaries_hold(&all, method, kind_in(0)));
}

Test(dictionaries, a_new_dictionary_waits_for_its_first_value) {
    unsigned method = add_for_kind(0);
    cr_assert_eq(dictionaries_borrow(&all, kind_in(0)), method);
    dictionaries_trim(&all, 0, false);
    dictionaries_release(&all, method);
    cr_assert(survives_trim(method));
    dictionaries_trim(&all, 2 * 3600 * MS_PER_S, true);
    cr_assert_eq(all.count, 0);
    add_for_kind(0);
    dictionaries_trim(&all, 0, false);
    cr_assert_eq(all.count, 0);
}

Test(dictionaries, a_flush_retires_those_of_one_database) {
    unsigned flushed = add_for_kind(1), other = add_for_kind(2), version = all.version;
    cr_assert(dictionaries_hold(&all, flushed, kind_in(1)));
    dictionaries_flush(&all, 1, 1);
    cr_assert(dictionaries_is_flushed(&all, flushed) && !dictionaries_is_flushed(&all, other));
    cr_assert_neq(all.version, version);
    cr_assert(!dictionaries_hold(&all, flushed, kind_in(1)));
    cr_assert(survives_trim(flushed));
    dictionaries_release(&all, flushed);
    cr_assert(!survives_trim(flushed) && survives_trim(other));
    cr_assert_eq(add_for_kind(3), flushed);
    cr_assert(!dictionaries_is_flushed(&all, flushed));
}

Test(dictionaries, a_dictionary_follows_its_values_through_a_swap) {
    unsigned moved = add_for_kind(1), other = add_for_kind(3);
    dictionaries_swap(&all, 1, 2);
    cr_assert_eq(dictionaries_advise(&all, kind_in(1)).method, 0);
    cr_assert_eq(dictionaries_advise(&all, kind_in(3)).method, other);
    dictionaries_flush(&all, 1, 1);
    cr_assert(!dictionaries_is_flushed(&all, moved));
    dictionaries_flush(&all, 2, 2);
    cr_assert(dictionaries_is_flushed(&all, moved));
}

Test(dictionaries, the_slots_are_bounded) {
    for (unsigned method = METHOD_PLAIN + 1; method < METHOD_COUNT; method++)
        cr_assert_eq(add(0), method);
    cr_assert_eq(add(0), 0);
}

Test(dictionaries, new_kinds_do_not_displace_one_with_a_dictionary) {
    unsigned method = add_for_kind(0);
    for (int db = 1; db < 20 * DICTIONARY_KINDS_MAX; db++)
        dictionaries_set_advice(&all, dictionaries_find_kind(&all, kind_in(db), true),
                                (struct kind_advice){.is_hopeless = true});
    cr_assert_eq(dictionaries_advise(&all, kind_in(0)).method, method);
    cr_assert_eq(all.special_count, DICTIONARY_KINDS_MAX - 1);
}
