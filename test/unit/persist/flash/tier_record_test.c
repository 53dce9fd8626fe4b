/* tier_record_test.c: round trips, compression, and damaged records. */
#include "core/base/rng.h"
#include "core/config/config.h"
#include "core/exec/exec.h"
#include "core/value/str.h"
#include "persist/flash/tier_record.h"

#include <criterion/criterion.h>

enum { SEED = 77, DB = 9, VALUE_BYTES = 301 };

static struct config config;
static struct tier_encoder encoder;
static struct entry *value, *stub;
static struct buf sealed;
static struct tier_record record;

static void set_up(void) {
    config_init_defaults(&config);
}

static void tear_down(void) {
    entry_free(value);
    entry_free(stub);
    buf_deinit(&sealed);
    tier_encoder_deinit(&encoder);
    config_deinit(&config);
}

TestSuite(tier_record, .init = set_up, .fini = tear_down);

/* Sets value, stub, sealed and record. */
static void make_record(bool is_compressible) {
    char text[VALUE_BYTES];
    struct rng rng;
    rng_init(&rng, 1);
    for (size_t i = 0; i < sizeof text; i++)
        text[i] = (char)(is_compressible ? i % 7 : rng_next(&rng));
    entry_free(value);
    entry_free(stub);
    value = entry_new_str(BYTES_LIT("key"), bytes_of(text, sizeof text), ENTRY_NO_EXPIRE);
    stub = entry_new_stub(value, 1, 0);
    buf_clear(&sealed, 0);
    cr_assert(tier_encoder_begin(&encoder, NULL, value, DB));
    buf_put_bytes(&sealed, tier_encoder_next(&encoder, 2 * VALUE_BYTES));
    cr_assert(tier_encoder_is_done(&encoder));
    tier_record_seal(sealed.ptr, sealed.len, SEED);
    cr_assert(tier_record_parse(buf_bytes(&sealed), SEED, &record));
}

static struct entry *decode(enum rdb_loaded *result_out) {
    return tier_record_decode(&record, stub, &(struct engine){.config = &config}, result_out);
}

Test(tier_record, gives_the_value_with_the_expiry_of_the_stub) {
    for (int is_compressible = 0; is_compressible < 2; is_compressible++) {
        char scratch[NUM_INT_TEXT_MAX];
        enum rdb_loaded result;
        make_record(is_compressible);
        cr_assert_eq(sealed.len % 8, 0);
        cr_assert_eq(tier_record_bytes(sealed.ptr), sealed.len);
        cr_assert_eq(sealed.len < VALUE_BYTES / 2, is_compressible);
        cr_assert_eq(record.plain_bytes != 0, is_compressible);
        cr_assert_eq(record.db, DB);
        stub = entry_set_expire(stub, 5);
        struct entry *e = decode(&result);
        cr_assert(bytes_equal(str_view(e, scratch), str_view(value, scratch)));
        cr_assert_eq(entry_expire_ms(e), 5);
        entry_free(e);
    }
}

Test(tier_record, refuses_every_flipped_bit_and_every_prefix) {
    for (int is_compressible = 0; is_compressible < 2; is_compressible++) {
        make_record(is_compressible);
        for (size_t bit = 0; bit < sealed.len * 8; bit++) {
            sealed.ptr[bit / 8] ^= (char)(1 << bit % 8);
            cr_assert(!tier_record_parse(buf_bytes(&sealed), SEED, &record), "bit %zu", bit);
            sealed.ptr[bit / 8] ^= (char)(1 << bit % 8);
        }
        for (size_t len = 0; len < sealed.len; len++)
            cr_assert(!tier_record_parse(bytes_of(sealed.ptr, len), SEED, &record));
    }
}

Test(tier_record, refuses_another_seed) {
    make_record(false);
    for (unsigned bit = 0; bit < 64; bit++)
        cr_assert(!tier_record_parse(buf_bytes(&sealed), SEED ^ UINT64_C(1) << bit, &record));
}

Test(tier_record, zeros_are_no_record) {
    static const char zeros[512];
    cr_assert_eq(tier_record_bytes(zeros), 0);
    for (size_t len = 0; len <= sizeof zeros; len++)
        cr_assert(!tier_record_parse(bytes_of(zeros, len), 0, &record));
}

Test(tier_record, refuses_another_key_and_a_wrong_plain_size) {
    enum rdb_loaded result;
    make_record(true);
    record.key = BYTES_LIT("kez");
    cr_assert_null(decode(&result));
    cr_assert_eq(result, RDB_LOAD_CORRUPT);
    make_record(true);
    record.plain_bytes--;
    cr_assert_null(decode(&result));
    cr_assert_eq(result, RDB_LOAD_CORRUPT);
}

Test(tier_record, compression_resumes_after_many_incompressible_values) {
    unsigned skipped = 0;
    for (int i = 0; i < 1000; i++)
        make_record(false);
    for (make_record(true); record.plain_bytes == 0; make_record(true))
        cr_assert_lt(++skipped, 100);
    cr_assert_gt(skipped, 0);
    make_record(true);
    cr_assert_neq(record.plain_bytes, 0);
}
