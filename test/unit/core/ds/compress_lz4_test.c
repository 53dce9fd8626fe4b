/* compress_lz4_test.c: sizes and damaged input. */
#include "core/ds/compress_lz4.h"

#include <criterion/criterion.h>

Test(compress_lz4, expands_only_whole_input_to_its_exact_size) {
    char plain[1000], packed[100], got[1001];
    for (size_t i = 0; i < sizeof plain; i++)
        plain[i] = (char)(i % 17);
    cr_assert_eq(compress_lz4(bytes_of(plain, sizeof plain), packed, 0), 0);
    cr_assert_eq(compress_lz4(bytes_of(plain, sizeof plain), packed, 10), 0);
    size_t len = compress_lz4(bytes_of(plain, sizeof plain), packed, sizeof packed);
    cr_assert(compress_lz4_expand(bytes_of(packed, len), got, sizeof plain));
    cr_assert_arr_eq(got, plain, sizeof plain);
    cr_assert(!compress_lz4_expand(bytes_of(packed, len), got, sizeof plain - 1));
    cr_assert(!compress_lz4_expand(bytes_of(packed, len), got, sizeof plain + 1));
    for (size_t i = 0; i < len; i++) {
        cr_assert(!compress_lz4_expand(bytes_of(packed, i), got, sizeof plain));
        got[sizeof plain] = '!';
        packed[i] ^= 0x55;
        (void)compress_lz4_expand(bytes_of(packed, len), got, sizeof plain);
        packed[i] ^= 0x55;
        cr_assert_eq(got[sizeof plain], '!');
    }
}
