/* Tests Redis Cluster key slots: CRC16 against a bitwise reference, and hash tags. */
#include "core/base/keyhash.h"
#include "core/base/placement.h"

#include <criterion/criterion.h>

enum { LEN_MAX = 100 };

static uint16_t slow_crc16(const char *ptr, size_t len) {
    unsigned crc = 0;
    for (size_t i = 0; i < len; i++) {
        crc ^= (unsigned)(unsigned char)ptr[i] << 8;
        for (int bit = 0; bit < 8; bit++)
            crc = crc & 0x8000 ? crc << 1 ^ 0x1021 : crc << 1;
    }
    return (uint16_t)crc;
}

Test(keyhash, crc_of_every_length) {
    char text[LEN_MAX];
    uint64_t state = 1;
    for (int round = 0; round < 20; round++)
        for (size_t len = 0; len <= LEN_MAX; len++) {
            for (size_t i = 0; i < len; i++) {
                state = state * 6364136223846793005 + 1442695040888963407;
                text[i] = (char)(state >> 56);
            }
            cr_assert_eq(keyhash_crc16(text, len), slow_crc16(text, len), "%zu bytes", len);
        }
    cr_assert_eq(keyhash_crc16("123456789", 9), 0x31c3, "the check value of CRC-16/XMODEM");
}

static unsigned slot_of(const char *key) {
    return keyhash_slot(bytes_cstr(key));
}

Test(keyhash, hash_tags) {
    cr_expect_eq(slot_of("foo"), 12182);
    cr_expect_eq(slot_of(""), 0);
    cr_expect_eq(slot_of("{user1000}.following"), slot_of("user1000"));
    cr_expect_eq(slot_of("{user1000}.following"), slot_of("{user1000}.followers"));
    cr_expect_eq(slot_of("a{b{c}}"), slot_of("b{c"), "from the first brace to the next that closes");
    cr_expect_eq(slot_of("{}following"), slow_crc16("{}following", 11) % KEYHASH_SLOT_COUNT, "an empty tag");
    cr_expect_eq(slot_of("{following"), slow_crc16("{following", 10) % KEYHASH_SLOT_COUNT, "no end");
}

Test(keyhash, placements_match_the_formulas_of_the_aof_format) {
    unsigned wrong = 0;
    for (unsigned count = 1; count <= 256; count++) {
        struct placement ranges = placement_of(PLACEMENT_RANGES, count);
        struct placement striped = placement_of(PLACEMENT_STRIPED, count);
        for (unsigned slot = 0; slot < KEYHASH_SLOT_COUNT; slot++)
            wrong += placement_slot_owner(&ranges, slot) != slot * count / KEYHASH_SLOT_COUNT ||
                     placement_slot_owner(&striped, slot) != slot % count;
    }
    cr_assert_eq(wrong, 0);
}

/* With seed 0, seeded XXH3 uses its public secret unchanged and equals the digest. */
Test(keyhash, long_keys_do_not_use_the_public_secret) {
    static const char text[2000];
    for (size_t len = 241; len <= sizeof text; len++) {
        struct bytes key = bytes_of(text, len);
        cr_assert_neq(keyhash_hash(key, 0), keyhash_digest(key));
        cr_assert_neq(keyhash_hash(key, 0), keyhash_hash(key, 1));
        cr_assert_neq(keyhash_hash(key, 0), keyhash_hash(bytes_of(text, len - 1), 0));
    }
}
