/* Tests LZF round trips, data compressed by Redis, and corrupt input. */
#include "core/ds/compress.h"

#include "core/base/mem.h"
#include "core/base/rng.h"

#include <criterion/criterion.h>

/* Returns the length of the output, or 0 if the input is invalid. */
static size_t unpack_in_pieces(struct rng *rng, struct bytes packed, char *to, size_t len) {
    size_t done = 0;
    for (size_t at = 0, used; at < packed.len; at += used) {
        size_t piece = 33 + (size_t)rng_below(rng, 100); /* at least the longest token */
        used = compress_unpack_piece(
            bytes_of(packed.ptr + at, piece < packed.len - at ? piece : packed.len - at), to, len, &done);
        if (used == 0)
            return 0;
    }
    return done;
}

Test(compress, round_trips) {
    const uint64_t seed = 5;
    struct rng rng;
    rng_init(&rng, seed);
    size_t packed_count = 0;
    for (int round = 0; round < 2000; round++) {
        size_t len = 1 + (size_t)rng_below(&rng, round % 10 ? 300 : 100000);
        uint64_t letters = 1 + rng_below(&rng, round % 2 ? 3 : 256);
        char *data = mem_alloc(len), *packed = mem_alloc(len), *back = mem_alloc(len);
        for (size_t i = 0; i < len; i++)
            data[i] = (char)('a' + rng_below(&rng, letters));
        size_t n = compress_pack(bytes_of(data, len), packed, len);
        cr_assert_leq(n, len);
        if (n > 0) {
            packed_count++;
            cr_assert(compress_unpack(bytes_of(packed, n), back, len), "seed %llu", (unsigned long long)seed);
            cr_assert_arr_eq(back, data, len);
            memset(back, 0, len);
            cr_assert_eq(unpack_in_pieces(&rng, bytes_of(packed, n), back, len), len);
            cr_assert_arr_eq(back, data, len);
            packed[rng_below(&rng, n)] ^= (char)(round % 4 == 1 ? 1 << round % 7 : 0);
            cr_assert_eq(unpack_in_pieces(&rng, bytes_of(packed, n), data, len) == len,
                         compress_unpack(bytes_of(packed, n), back, len));
            if (len > 1 && round % 4 != 1)
                cr_assert_not(compress_unpack(bytes_of(packed, n), back, len - 1),
                              "the length must be exact");
        }
        mem_free(data);
        mem_free(packed);
        mem_free(back);
    }
    cr_assert_gt(packed_count, 500, "%zu", packed_count);
}

Test(compress, decompresses_redis_output) {
    /* DUMP of a string of 100 times 'a' in Redis 7.0, after type, encoding and the two lengths. */
    static const unsigned char packed[] = {0x01, 0x61, 0x61, 0xe0, 0x57, 0x00, 0x01, 0x61, 0x61};
    char back[100], want[100];
    memset(want, 'a', sizeof want);
    cr_assert(compress_unpack(bytes_of(packed, sizeof packed), back, sizeof back));
    cr_assert_arr_eq(back, want, sizeof want);
}

Test(compress, incompressible_data_is_not_compressed) {
    char to[64];
    cr_assert_eq(compress_pack(BYTES_LIT("abcdefghijklmnopqrstuvwxyz"), to, 26), 0);
    cr_assert_eq(compress_pack(BYTES_LIT(""), to, sizeof to), 0);
    cr_assert_eq(compress_pack(BYTES_LIT("aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"), to, 2), 0);
}

Test(compress, corrupt_input_is_handled_safely) {
    struct rng rng;
    rng_init(&rng, 77);
    char data[500], packed[500];
    for (size_t i = 0; i < sizeof data; i++)
        data[i] = (char)('a' + (i * i >> 5) % 7);
    size_t n = compress_pack(bytes_of(data, sizeof data), packed, sizeof packed);
    cr_assert_gt(n, 0);
    size_t refused = 0;
    for (int round = 0; round < 50000; round++) {
        size_t len = 1 + (size_t)rng_below(&rng, n);
        char *copy = mem_alloc(len), *back = mem_alloc(sizeof data);
        memcpy(copy, packed, len);
        copy[rng_below(&rng, len)] = (char)rng_next(&rng);
        refused += !compress_unpack(bytes_of(copy, len), back, sizeof data);
        mem_free(copy);
        mem_free(back);
    }
    /* most inputs are truncated; a changed literal goes undetected */
    cr_assert_gt(refused, 40000, "%zu", refused);
    char out[8];
    cr_assert_not(compress_unpack(BYTES_NONE, out, 8));
    cr_assert_not(compress_unpack(bytes_of(packed, n), out, 0));
}

Test(compress, runs_of_zeros_of_every_length) {
    enum { LEN = 1200 };
    for (size_t zeros = 0; zeros < LEN; zeros++) {
        char data[LEN], packed[2 * COMPRESS_ZEROS_BYTES_MAX(LEN)], back[2 * LEN];
        size_t len = LEN - zeros % 8;
        memset(data, 7, LEN);
        memset(data + zeros * 5 % (LEN - zeros), 0, zeros);
        size_t bytes = compress_pack_zeros(bytes_of(data, len), packed);
        cr_assert_leq(bytes, COMPRESS_ZEROS_BYTES_MAX(len));
        cr_assert_leq(bytes, COMPRESS_ZEROS_BYTES_MAX(LEN - zeros) + 40);
        memcpy(packed + bytes, packed, bytes);
        cr_assert(compress_unpack(bytes_of(packed, 2 * bytes), back, 2 * len));
        cr_assert(memcmp(back, data, len) == 0 && memcmp(back + len, data, len) == 0, "%zu", zeros);
    }
}

Test(compress, needs_no_spare_capacity_and_reaches_back_8_kib) {
    enum { WINDOW = 8192 };
    static char data[2 * WINDOW + 2], packed[3 * WINDOW], back[sizeof data];
    struct rng rng;
    rng_init(&rng, 1);
    for (size_t period = WINDOW; period <= WINDOW + 1; period++) {
        for (size_t i = 0; i < sizeof data; i++)
            data[i] = i < period ? (char)rng_next(&rng) : data[i - period];
        size_t len = compress_pack(bytes_of(data, sizeof data), packed, sizeof packed);
        cr_assert_eq(len < WINDOW * 5 / 4, period == WINDOW);
        cr_assert_eq(compress_pack(bytes_of(data, sizeof data), packed, len - 1), 0);
        cr_assert_eq(compress_pack(bytes_of(data, sizeof data), packed, len), len);
        cr_assert(compress_unpack(bytes_of(packed, len), back, sizeof back));
        cr_assert_arr_eq(back, data, sizeof data);
    }
}
