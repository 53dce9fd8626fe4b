/* Tests creating, modifying, copying and renaming entries of every layout. */
#include "core/base/mem.h"
#include "core/base/rng.h"
#include "core/value/entry.h"
#include "core/value/entry_length.h"
#include "core/value/str.h"
#include "test/unit/seed.h"

#include <criterion/criterion.h>
#include <stdio.h>

static struct bytes filled(char *room, size_t len, char with) {
    memset(room, with, len);
    return bytes_of(room, len);
}

static void expect_str(const struct entry *e, struct bytes key, struct bytes value, int64_t expire_ms) {
    char scratch[NUM_INT_TEXT_MAX];
    entry_check(e);
    cr_assert(bytes_equal(entry_key(e), key));
    cr_assert(bytes_equal(str_view(e, scratch), value));
    cr_assert_eq(str_len(e), value.len);
    cr_assert_eq(entry_expire_ms(e), expire_ms);
    cr_assert_eq(entry_type(e), VALUE_STRING);
}

static const size_t key_lengths[] = {0, 1, 16, 254, 255, 256, 1000, 65534, 65535, 65536, 100000};
static const size_t value_lengths[] = {0, 1, 20, 44, 45, 254, 255, 256, 4095, 4096, 4097, 5000, 100000};

Test(entry, holds_keys_and_values_of_any_length) {
    char *key_buf = mem_alloc(100000);
    char *value_buf = mem_alloc(100000);
    for (size_t k = 0; k < COUNT_OF(key_lengths); k++) {
        for (size_t v = 0; v < COUNT_OF(value_lengths); v++) {
            struct bytes key = filled(key_buf, key_lengths[k], 'k');
            struct bytes value = filled(value_buf, value_lengths[v], 'v');
            struct entry *e = entry_new_str(key, value, ENTRY_NO_EXPIRE);
            expect_str(e, key, value, ENTRY_NO_EXPIRE);
            entry_set_lru(e, 0xabcdef);
            e = entry_set_expire(e, 77);
            expect_str(e, key, value, 77);
            e = entry_set_expire(e, 78);
            struct entry *copy = entry_dup(e, BYTES_LIT("other"));
            e = entry_set_expire(e, ENTRY_NO_EXPIRE);
            expect_str(e, key, value, ENTRY_NO_EXPIRE);
            cr_assert_eq(entry_lru(e), 0xabcdefu);
            e = entry_rekey(e, BYTES_LIT("renamed to something"));
            expect_str(e, BYTES_LIT("renamed to something"), value, ENTRY_NO_EXPIRE);
            cr_assert_eq(entry_lru(e), 0xabcdefu);
            entry_free(e);
            expect_str(copy, BYTES_LIT("other"), value, 78);
            entry_free(copy);
        }
    }
    mem_free(key_buf);
    mem_free(value_buf);
}

Test(entry, names_encodings_as_redis_does) {
    char room[2000];
    static const struct {
        const char *text;
        const char *name;
    } rows[] = {
        {"", "embstr"},
        {"0", "int"},
        {"-1", "int"},
        {"9223372036854775807", "int"},
        {"-9223372036854775808", "int"},
        {"9223372036854775808", "embstr"},
        {"01", "embstr"},
        {"-0", "embstr"},
        {"+1", "embstr"},
        {"1 ", "embstr"},
        {"3.0", "embstr"},
        {"123456789012345678901", "embstr"},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct entry *e = entry_new_str(BYTES_LIT("k"), bytes_cstr(rows[i].text), ENTRY_NO_EXPIRE);
        cr_assert_str_eq(entry_encoding_name(e), rows[i].name, "%s", rows[i].text);
        expect_str(e, BYTES_LIT("k"), bytes_cstr(rows[i].text), ENTRY_NO_EXPIRE);
        entry_free(e);
    }
    static const struct {
        size_t len;
        const char *name;
    } lengths[] = {{40, "embstr"}, {41, "raw"}, {1024, "raw"}, {1025, "raw"}};
    for (size_t i = 0; i < COUNT_OF(lengths); i++) {
        struct entry *e = entry_new_str(BYTES_LIT("k"), filled(room, lengths[i].len, 'x'), ENTRY_NO_EXPIRE);
        cr_assert_str_eq(entry_encoding_name(e), lengths[i].name);
        entry_free(e);
    }
    struct entry *e = entry_new_str(BYTES_LIT("k"), BYTES_LIT("12"), ENTRY_NO_EXPIRE);
    e = str_append(e, BYTES_LIT("3"));
    cr_assert_str_eq(entry_encoding_name(e), "raw");
    e = str_replace(e, BYTES_LIT("123"));
    cr_assert_str_eq(entry_encoding_name(e), "int");
    entry_free(e);
}

Test(entry, a_short_key_and_value_take_64_bytes) {
    struct entry *e =
        entry_new_str(BYTES_LIT("key:000000000001"), BYTES_LIT("vvvvvvvvvvvvvvvvvvvvvvvvvvvvvvvv"), 5);
    cr_assert_eq(entry_bytes(e), 64);
    entry_free(e);
}

Test(entry, overwriting_with_the_same_size_keeps_the_block) {
    char room[600];
    for (size_t len = 0; len < sizeof(room); len += 7) {
        struct entry *e = entry_new_str(BYTES_LIT("key"), filled(room, len, 'a'), 9);
        struct entry *now = str_replace(e, filled(room, len, 'b'));
        cr_assert_eq(now, e);
        expect_str(now, BYTES_LIT("key"), filled(room, len, 'b'), 9);
        entry_free(now);
    }
    struct entry *counter = entry_new_int(BYTES_LIT("n"), 1, ENTRY_NO_EXPIRE);
    cr_assert_eq(str_set_int(counter, INT64_MIN), counter);
    expect_str(counter, BYTES_LIT("n"), BYTES_LIT("-9223372036854775808"), ENTRY_NO_EXPIRE);
    entry_free(counter);
}

Test(entry, adopts_a_block_without_copying) {
    struct blob *block = blob_try_new(5000);
    filled(block->data, 5000, 'z');
    struct entry *e = entry_new_big(BYTES_LIT("k"), block, 5000, ENTRY_NO_EXPIRE);
    char scratch[NUM_INT_TEXT_MAX];
    cr_assert_eq(str_view(e, scratch).ptr, block->data);
    cr_assert_eq(entry_free_effort(e), 2);
    cr_assert_geq(entry_bytes(e), 5000);
    entry_free(e);
}

/* The model of a string value: a flat array. */
struct model {
    char text[20000];
    size_t len;
};

static struct entry *random_change(struct entry *e, struct model *model, struct rng *rng) {
    char room[9000];
    size_t len = rng_below(rng, 4) ? rng_below(rng, 60) : rng_below(rng, sizeof(room));
    filled(room, len, (char)('a' + rng_below(rng, 26)));
    switch (rng_below(rng, 6)) {
    case 0:
        memcpy(model->text, room, len);
        model->len = len;
        return str_replace(e, bytes_of(room, len));
    case 1: {
        int64_t number = (int64_t)rng_next(rng) >> rng_below(rng, 64);
        model->len = num_from_int(model->text, number);
        return str_set_int(e, number);
    }
    case 2:
        if (model->len + len > sizeof(model->text))
            return e;
        memcpy(model->text + model->len, room, len);
        model->len += len;
        return str_append(e, bytes_of(room, len));
    case 3: {
        size_t offset = rng_below(rng, 6000);
        if (len > 0) {
            if (offset > model->len)
                memset(model->text + model->len, 0, offset - model->len);
            memcpy(model->text + offset, room, len);
            if (offset + len > model->len)
                model->len = offset + len;
        }
        if (len != 0)
            memcpy(str_mutable(&e, offset + len, &(size_t){0}) + offset, room, len);
        return e;
    }
    case 4: {
        size_t min_len = rng_below(rng, 6000);
        size_t now;
        char *text = str_mutable(&e, min_len, &now);
        if (min_len > model->len) {
            memset(model->text + model->len, 0, min_len - model->len);
            model->len = min_len;
        }
        cr_assert_eq(now, model->len);
        if (now > 0) {
            size_t at = rng_below(rng, now);
            text[at] = model->text[at] = 'M';
        }
        return e;
    }
    default: {
        struct bytes number = bytes_of(model->text, num_from_int(model->text, (int64_t)rng_below(rng, 1000)));
        model->len = number.len;
        return str_replace(e, number);
    }
    }
}

Test(entry, random_string_edits_match_model) {
    uint64_t seed = test_seed();
    struct rng rng;
    rng_init(&rng, seed);
    for (int round = 0; round < 200; round++) {
        struct model model = {.len = 0};
        struct bytes key = round % 2 ? BYTES_LIT("k") : BYTES_LIT("a somewhat longer key than the others");
        int64_t expire_ms = round % 3 ? ENTRY_NO_EXPIRE : 12345;
        struct entry *e = entry_new_str(key, BYTES_NONE, expire_ms);
        for (int step = 0; step < 100; step++) {
            e = random_change(e, &model, &rng);
            expect_str(e, key, bytes_of(model.text, model.len), expire_ms);
            if (rng_below(&rng, 8) == 0) {
                expire_ms = rng_below(&rng, 2) ? ENTRY_NO_EXPIRE : (int64_t)rng_below(&rng, 1000);
                e = entry_set_expire(e, expire_ms);
                expect_str(e, key, bytes_of(model.text, model.len), expire_ms);
            }
        }
        entry_free(e);
    }
}

Test(entry, allocation_failure_leaves_entry_unchanged) {
    char room[8000];
    filled(room, sizeof(room), 'x');
    struct bytes large = bytes_of(room, sizeof(room));
    for (size_t start = 0; start < 3; start++) {
        static const size_t lengths[] = {1, 300, 5000};
        struct bytes was = start ? bytes_of(room, lengths[start]) : BYTES_LIT("7");
        struct entry *e = entry_new_str(BYTES_LIT("k"), was, 5);
        size_t bytes = entry_bytes(e);
        size_t len;
        mem_fail_nth(1);
        cr_assert_null(str_append(e, large));
        mem_fail_nth(1);
        cr_assert_null(str_reserve(e, 9000));
        mem_fail_nth(1);
        cr_assert_null(str_mutable(&e, 9000, &len));
        cr_assert_eq(len, was.len);
        mem_fail_nth(1);
        cr_assert_null(str_replace(e, large));
        if (was.len > ENTRY_INLINE_MAX) {
            mem_fail_nth(1);
            cr_assert_null(entry_dup(e, BYTES_LIT("copy")));
        }
        mem_fail_nth(0);
        expect_str(e, BYTES_LIT("k"), was, 5);
        cr_assert_eq(entry_bytes(e), bytes);
        entry_free(e);
    }
    mem_fail_nth(1);
    cr_assert_null(entry_new_str(BYTES_LIT("k"), large, ENTRY_NO_EXPIRE));
    mem_fail_nth(0);
}

static void expect_stub(const struct entry *stub, const struct entry *e, uint64_t location,
                        int64_t expire_ms) {
    entry_check(stub);
    cr_assert(entry_is_stub(stub) && !entry_is_bare(stub));
    cr_assert(bytes_equal(entry_key(stub), entry_key(e)));
    cr_assert_eq(entry_location(stub), location);
    cr_assert_eq(entry_expire_ms(stub), expire_ms);
    cr_assert_eq(entry_type(stub), entry_type(e));
    cr_assert_eq(entry_length_bin(stub), entry_length_bin(e));
    cr_assert_eq(entry_external_bytes(stub), 0);
    cr_assert_eq(entry_size(stub), ENTRY_HEADER_BYTES + entry_key(e).len + (entry_has_expire(stub) ? 16 : 8));
}

Test(entry, a_stub_keeps_its_metadata_when_it_is_changed_or_copied) {
    static const char zeros[100000];
    for (size_t k = 0; key_lengths[k] < ENTRY_KEY_WIDE; k++) {
        for (size_t v = 0; v < COUNT_OF(value_lengths); v++) {
            struct entry *e =
                entry_new_str(bytes_of(zeros, key_lengths[k]), bytes_of(zeros, value_lengths[v]), 77);
            entry_set_lru(e, 0xabcdef);
            struct entry *stub = entry_new_stub(e, UINT64_MAX, 63);
            cr_assert(!entry_is_stub(e));
            expect_stub(stub, e, UINT64_MAX, 77);
            stub = entry_set_expire(stub, ENTRY_NO_EXPIRE);
            expect_stub(stub, e, UINT64_MAX, ENTRY_NO_EXPIRE);
            entry_set_location(stub, 5);
            stub = entry_set_expire(stub, 88);
            cr_assert_eq(entry_lru(stub), 0xabcdef);
            struct entry *copy = entry_dup(stub, entry_key(stub));
            entry_free(stub);
            expect_stub(copy, e, 5, 88);
            cr_assert_eq(entry_method(copy), 63);
            entry_free(copy);
            entry_free(e);
        }
    }
}

static void expect_compressed(const struct entry *stub, struct bytes key, struct entry_packed packed,
                              int64_t expire_ms) {
    entry_check(stub);
    cr_assert(entry_is_stub(stub) && entry_is_compressed(stub));
    cr_assert(!entry_is_on_flash(stub) && !entry_is_compressible(stub));
    cr_assert(bytes_equal(entry_key(stub), key));
    cr_assert(bytes_equal(entry_packed(stub).stored, packed.stored));
    cr_assert_eq(entry_packed(stub).plain_bytes, packed.plain_bytes);
    cr_assert_eq(entry_method(stub), packed.method);
    cr_assert_eq(entry_expire_ms(stub), expire_ms);
    cr_assert_eq(entry_type(stub), VALUE_STRING);
    cr_assert_eq(entry_external_bytes(stub), 0);
}

Test(entry, a_compressed_entry_keeps_its_bytes_when_it_is_changed_or_copied) {
    static char keys[100000], values[100000];
    for (size_t k = 0; k < COUNT_OF(key_lengths); k++) {
        for (size_t v = 1; v < COUNT_OF(value_lengths); v++) {
            struct bytes key = filled(keys, key_lengths[k], 'k'),
                         other = bytes_of(keys, key_lengths[k] < ENTRY_KEY_WIDE ? 0 : 1);
            struct entry_packed packed = {filled(values, value_lengths[v], 'v'), 1 << 20, 63};
            struct entry *e = entry_new_str(key, packed.stored, 77);
            entry_set_lru(e, 0xabcdef);
            struct entry *stub = entry_new_compressed(e, packed);
            expect_compressed(stub, key, packed, 77);
            stub = entry_set_expire(stub, ENTRY_NO_EXPIRE);
            expect_compressed(stub, key, packed, ENTRY_NO_EXPIRE);
            stub = entry_set_expire(entry_set_expire(stub, 87), 88);
            expect_compressed(stub, key, packed, 88);
            cr_assert_eq(entry_lru(stub), 0xabcdef);
            struct entry *copy = entry_dup(stub, other), *back = entry_dup(copy, key);
            entry_free(stub);
            expect_compressed(copy, other, packed, 88);
            expect_compressed(back, key, packed, 88);
            cr_assert_eq(entry_length_bin(back), entry_length_bin(e));
            entry_free(back);
            entry_free(copy);
            entry_free(e);
        }
    }
}
