/* SHA-256 against published digests, and every length around the ends of blocks. */
#include "core/base/digest/sha256.h"

#include "core/base/mem.h"

#include <criterion/criterion.h>

static void assert_digest(struct bytes data, const char *want) {
    char hex[SHA256_HEX_BYTES];
    sha256_hex(data, hex);
    cr_assert(bytes_equal(bytes_of(hex, sizeof hex), bytes_cstr(want)), "%zu bytes: %.64s", data.len, hex);
}

Test(sha256, digests_are_those_of_the_standard) {
    assert_digest(BYTES_LIT(""), "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855");
    assert_digest(BYTES_LIT("abc"), "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad");
    assert_digest(BYTES_LIT("abcdbcdecdefdefgefghfghighijhijkijkljklmklmnlmnomnopnopq"),
                  "248d6a61d20638b8e5c026930c3e6039a33ce45964ff2167f6ecedd419db06c1");
    size_t len = 1000000;
    char *a = mem_alloc(len);
    memset(a, 'a', len);
    assert_digest(bytes_of(a, len), "cdc76e5c9914fb9281a1c7e284d73e67f1809a48a497200e046d39ccc7112cd0");
    mem_free(a);
}

Test(sha256, lengths_around_the_ends_of_blocks) {
    static const struct {
        size_t len;
        const char *want;
    } table[] = {
        {1, "2d711642b726b04401627ca9fbac32f5c8530fb1903cc4db02258717921a4881"},
        {55, "d5e285683cd4efc02d021a5c62014694958901005d6f71e89e0989fac77e4072"},
        {56, "04c26261370ee7541549d16dee320c723e3fd14671e66a099afe0a377c16888e"},
        {57, "ae14a2563ccf969d99aca69ce6bb74981f734bbf9f655f73b8f06db68cab5217"},
        {63, "75220b47218278e656f2013bb8f0c455a25eaf01e86c64924e9d48d89776d6f2"},
        {64, "7ce100971f64e7001e8fe5a51973ecdfe1ced42befe7ee8d5fd6219506b5393c"},
        {65, "9537c5fdf120482f7d58d25e9ed583f52c02b4e304ea814db1633ad565aed7e9"},
        {119, "000b48d4edf0fa7bee3c6236ecd2785baa5db4eeb8bb54341b029e0d9fa5fb0c"},
        {120, "13f05a0b594787f5ecd315edc96141bd3243203d1b7d4f0836f37308b276ba98"},
        {127, "70156a14adbabf98cff3a71c7084b417abf057a8efd27329ca36b7202c87d81f"},
        {128, "24da1b81d0b16df6428eee73c69fcb2a93c76bc6df706f0c6670fe6bfe800464"},
        {129, "0ec9eb33e74510bcdd1f2ea55206e82f21649c5c2becbf2b433eb475b34c01bd"},
        {200, "aa20c23e3201834050679e1d88941b9a6fed0557c9a705cb2c315e2e63fd486d"},
    };
    char data[200];
    memset(data, 'x', sizeof data);
    for (size_t i = 0; i < COUNT_OF(table); i++)
        assert_digest(bytes_of(data, table[i].len), table[i].want);
}
