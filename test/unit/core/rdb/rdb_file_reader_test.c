/* RDB files larger than the read window: parallel readers, truncation, corruption and unsupported types. */
#include "core/rdb/rdb_file_reader.h"

#include "core/base/digest/crc64.h"
#include "core/base/mem.h"
#include "test/unit/core/rdb/rdb_samples.h"
#include "test/unit/seed.h"

#include <stdlib.h>

enum { FEW_ENTRIES = 12 };

struct written_entry {
    struct digest digest;
    size_t end; /* the file offset after the entry */
};

/* A reader loads each entry from number `first` on whose number modulo `count` is `index`, and skips the others. */
struct share {
    size_t first;
    size_t index;
    size_t count;
};

static size_t many_entries(void) {
    return 600 + test_rounds(1900); /* even the fewest exceed the read window */
}

static enum err read_bytes(void *ctx, void *to, size_t len, uint64_t offset, size_t *read_out) {
    const struct bytes *file = ctx;
    size_t left = offset < file->len ? file->len - (size_t)offset : 0;
    *read_out = len < left ? len : left;
    if (*read_out)
        memcpy(to, file->ptr + offset, *read_out);
    return ERR_OK;
}

static struct rdb_source source_of(struct bytes *file) {
    return (struct rdb_source){read_bytes, file};
}

static void put_entry(struct rdb_writer *w, const struct entry *e, struct rdb_access access) {
    struct rdb_saver saver;
    rdb_file_begin_entry(w, &saver, e, access);
    while (!rdb_saver_step(&saver, w, 4096)) {
    }
}

/* Writes a file of `count` random values, and describes them in `written`. */
static void make_file(struct rng *rng, size_t count, struct buf *out, struct written_entry *written) {
    struct rdb_writer w;
    rdb_writer_init(&w, out, true);
    rdb_file_put_magic(&w, RDB_VERSION_COMMON);
    rdb_file_put_info(&w, &(struct rdb_file_info){.redis_version = "7.0.15"});
    for (size_t i = 0; i < count; i++) {
        char key[32];
        size_t len = (size_t)snprintf(key, sizeof key, "key:%zu", i);
        struct entry *e = entry_rekey(samples[i % COUNT_OF(samples)].make(rng), bytes_of(key, len));
        if (i % 100 == 0) {
            rdb_file_put_db(&w, (int)(i / 100));
            rdb_file_put_sizes(&w, 100, 10);
        }
        if (i % 3 == 0)
            e = entry_set_expire(e, (int64_t)i * 1000);
        put_entry(&w, e, (struct rdb_access){.idle = i, .has_idle = i % 5 == 0});
        written[i] = (struct written_entry){sample_digest(e), out->len};
        entry_free(e);
    }
    rdb_file_put_end(&w, crc64_feed(0, out->ptr, out->len));
}

static void check_entry(const struct rdb_file_reader *f, const struct entry *e, size_t i,
                        const struct digest *digest) {
    struct digest found = sample_digest(e);
    cr_expect(memcmp(&found, digest, sizeof found) == 0, "entry %zu differs", i);
    cr_expect_eq(f->db, i / 100);
    cr_expect_eq(entry_expire_ms(e), i % 3 == 0 ? (int64_t)i * 1000 : ENTRY_NO_EXPIRE);
    cr_expect_eq(f->access.has_idle, i % 5 == 0);
    cr_expect(!f->access.has_idle || f->access.idle == i);
}

/* Returns the number of the last entry that ends at or before `offset`, or 0. Damage at `offset` cannot affect the
 * entries before that one, so a test need not load them again. */
static size_t last_intact(const struct written_entry written[FEW_ENTRIES], size_t offset) {
    size_t i = 0;
    while (i + 1 < FEW_ENTRIES && written[i + 1].end <= offset)
        i++;
    return i;
}

/* Reads the file and loads a share of its entries, which must match `written` unless that is NULL. */
static enum rdb_item read_share(struct bytes *file, struct share share, const struct written_entry *written,
                                struct rdb_file_reader *f) {
    size_t i = 0;
    enum rdb_item item;
    rdb_file_open(f, source_of(file));
    while ((item = rdb_file_next(f)) != RDB_ITEM_END && item != RDB_ITEM_BAD) {
        if (item != RDB_ITEM_ENTRY)
            continue;
        if (i >= share.first && i % share.count == share.index) {
            enum rdb_loaded result;
            struct entry *e = rdb_file_load(f, &sample_rules, &result);
            if (e == NULL)
                return RDB_ITEM_BAD;
            sample_check(e);
            if (written != NULL)
                check_entry(f, e, i, &written[i].digest);
            entry_free(e);
        }
        i++;
    }
    cr_expect(written == NULL || i == many_entries());
    return item;
}

Test(rdb_file_reader, parallel_readers_load_their_keys) {
    struct written_entry *written = mem_alloc(many_entries() * sizeof *written);
    struct rng rng;
    struct buf out;
    struct rdb_file_reader f;
    rng_init(&rng, 5);
    buf_init(&out);
    make_file(&rng, many_entries(), &out, written);
    cr_assert_gt(out.len, 256 << 10, "the file should not fit into the window");
    struct bytes file = buf_bytes(&out);
    for (size_t shares = 1; shares < 4; shares++)
        for (size_t share = 0; share < shares; share++) {
            enum rdb_item last = read_share(&file, (struct share){0, share, shares}, written, &f);
            cr_assert_eq(last, RDB_ITEM_END, "%s", f.why);
            cr_expect_eq(f.checksum_offset, out.len - 8);
            cr_expect_eq(f.end, out.len);
            cr_expect(f.checksum_stored != 0 &&
                      rdb_file_is_checksum_valid(f.checksum_stored, f.checksum_computed));
            rdb_file_close(&f);
        }
    buf_deinit(&out);
    mem_free(written);
}

Test(rdb_file_reader, a_truncated_file_is_rejected) {
    struct written_entry written[FEW_ENTRIES];
    struct rng rng;
    struct buf out;
    rng_init(&rng, 7);
    buf_init(&out);
    make_file(&rng, FEW_ENTRIES, &out, written);
    for (size_t len = 0; len < out.len; len += test_stride()) {
        char *copy = mem_alloc(len + 1); /* exact size, so that ASan detects overreads */
        memcpy(copy, out.ptr, len);
        struct bytes file = bytes_of(copy, len);
        for (size_t shares = 1; shares < 3; shares++) {
            struct rdb_file_reader f;
            struct share share = {last_intact(written, len), 0, shares};
            cr_expect_eq(read_share(&file, share, NULL, &f), RDB_ITEM_BAD, "%zu of %zu bytes", len, out.len);
            cr_expect_neq(f.why[0], '\0');
            rdb_file_close(&f);
        }
        mem_free(copy);
    }
    buf_deinit(&out);
}

Test(rdb_file_reader, a_changed_byte_is_noticed) {
    struct written_entry written[FEW_ENTRIES];
    struct rng rng;
    struct buf out;
    rng_init(&rng, 8);
    buf_init(&out);
    make_file(&rng, FEW_ENTRIES, &out, written);
    struct bytes file = buf_bytes(&out);
    size_t step = test_rounds(1) > 1 ? 1 : 8; /* every bit, or one per byte */
    for (size_t at = 0; at < out.len; at += test_stride())
        for (size_t bit = at % step; bit < 8; bit += step) {
            struct rdb_file_reader f;
            out.ptr[at] = (char)(out.ptr[at] ^ 1 << bit);
            enum rdb_item item = read_share(&file, (struct share){last_intact(written, at), 0, 1}, NULL, &f);
            cr_expect(item == RDB_ITEM_BAD ||
                          !rdb_file_is_checksum_valid(f.checksum_stored, f.checksum_computed) ||
                          (at >= RDB_FILE_MAGIC_BYTES - 1 && f.version < 5),
                      "bit %zu of byte %zu", bit, at);
            rdb_file_close(&f);
            out.ptr[at] = (char)(out.ptr[at] ^ 1 << bit);
        }
    buf_deinit(&out);
}

static void expect_refused(struct bytes file, const char *why) {
    struct rdb_file_reader f;
    struct share all = {.count = 1};
    cr_expect_eq(read_share(&file, all, NULL, &f), RDB_ITEM_BAD);
    cr_expect_not_null(strstr(f.why, why), "\"%s\" should tell: %s", f.why, why);
    rdb_file_close(&f);
}

Test(rdb_file_reader, errors_name_the_unsupported_key) {
    expect_refused(BYTES_LIT("VALKEY080\xfe\x03\x1c\x03"
                             "a\x01z"),
                   "key 'a\\x01z' in database 3 is of type 28");
    expect_refused(BYTES_LIT("REDIS0012\x07\x03"
                             "doc\x81\x02\x00\x00\x00\x00\x00\x00\x00\x02\x05\x00\xff"),
                   "key 'doc' in database 0 belongs to the module type 'AgAAAAAAA'");
    expect_refused(BYTES_LIT("REDIS0010\x04\x03"
                             "bad\x02\x01"
                             "a\x01"
                             "b\x01"
                             "a\x01"
                             "b\xff"),
                   "key 'bad' in database 0 is truncated or corrupt");
    expect_refused(BYTES_LIT("REDIX0010\xff"), "wrong signature");
    expect_refused(BYTES_LIT("REDIS0000\xff"), "wrong signature");
}

Test(rdb_file_reader, metadata_items_are_reported) {
    struct bytes file = BYTES_LIT("REDIS0004\xf5\x03"
                                  "lua\xf7\x81\x02\x00\x00\x00\x00\x00\x00\x00\x02\x01\x05\x01"
                                  "x\x03\x00\x00\x00\x00\x04\x00\x00\x00\x00\x00\x00\x00\x00\x01\x07\x00"
                                  "\xf4\x05\x01\x01\xfd\x01\x00\x00\x00\x00\x01"
                                  "k\x01v\x01\x01"
                                  "e\x00\xff");
    struct rdb_file_reader f;
    enum rdb_loaded result;
    rdb_file_open(&f, source_of(&file));
    cr_expect_eq(rdb_file_next(&f), RDB_ITEM_FUNCTION);
    cr_expect(bytes_equal(f.value.bytes, BYTES_LIT("lua")));
    cr_expect_eq(rdb_file_next(&f), RDB_ITEM_MODULE_AUX);
    cr_expect(bytes_equal(f.name.bytes, BYTES_LIT("AgAAAAAAA")));
    cr_assert_eq(rdb_file_next(&f), RDB_ITEM_ENTRY, "%s", f.why);
    cr_expect_eq(f.expire_ms, 1000);
    cr_assert_eq(rdb_file_next(&f), RDB_ITEM_ENTRY);
    cr_expect_eq(f.expire_ms, ENTRY_NO_EXPIRE);
    cr_expect_null(rdb_file_load(&f, &sample_rules, &result));
    cr_expect_eq(result, RDB_LOAD_EMPTY);
    cr_expect_eq(rdb_file_next(&f), RDB_ITEM_END, "version 4 has no checksum");
    cr_expect_eq(f.checksum_stored, 0);
    rdb_file_close(&f);
}
