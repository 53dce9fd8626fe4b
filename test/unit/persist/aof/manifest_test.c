/* manifest_test.c: the manifest's format, validation and atomic replacement. */
#include "persist/aof/manifest.h"

#include "test/unit/persist/aof/segment_fixture.h"

static const char golden[] =
    "file a.aof.1.0-of-2.seg seq 1 type s shard 0 of 2 id 00000000000000ff end 100 frames 3\n"
    "file a.aof.1.1-of-2.seg seq 1 type s shard 1 of 2 id 7d6600111370d9bb end 61 frames 0\n"
    "file a.aof.2.0-of-1.seg seq 2 type s shard 0 of 1 id 0000000000000001\n"
    "check 17e6be5a3bd9da46\n";

static struct manifest sample(void) {
    struct manifest m = {0};
    struct manifest_generation *g =
        manifest_add(&m, placement_of(PLACEMENT_RANGES, 2), (const uint64_t[]){0xff, 0x7d6600111370d9bb});
    g->segments[0].is_closed = g->segments[1].is_closed = true;
    g->segments[0].end_bytes = 100;
    g->segments[0].end_frames = 3;
    g->segments[1].end_bytes = 61;
    manifest_add(&m, placement_of(PLACEMENT_RANGES, 1), (const uint64_t[]){1});
    return m;
}

Test(manifest, golden_text) {
    struct manifest m = sample();
    struct buf text = {0};
    manifest_print(&m, "a.aof", &text);
    cr_assert(bytes_equal(buf_bytes(&text), bytes_cstr(golden)), "%.*s", (int)text.len, text.ptr);
    buf_deinit(&text);
    manifest_deinit(&m);
}

Test(manifest, reads_back_what_it_printed) {
    struct manifest m;
    char why[512];
    cr_assert(manifest_parse(bytes_cstr(golden), "a.aof", &m, why, sizeof why), "%s", why);
    cr_assert_eq(m.count, 2);
    cr_assert(m.generations[0].shard_count == 2 && m.generations[0].segments[0].is_closed);
    cr_assert(m.generations[0].segments[0].end_bytes == 100 && m.generations[0].segments[0].end_frames == 3);
    cr_assert(m.generations[1].number == 2 && !m.generations[1].segments[0].is_closed);
    manifest_deinit(&m);
}

Test(manifest, lists_only_the_journal_of_the_last_generation) {
    struct manifest m = sample(), again;
    struct buf text = {0};
    char why[512];
    m.generations[1].journal = (struct manifest_journal){0xab, 4096};
    manifest_print(&m, "a.aof", &text);
    cr_assert(manifest_parse(buf_bytes(&text), "a.aof", &again, why, sizeof why), "%s", why);
    cr_expect(again.generations[1].journal.id == 0xab && again.generations[1].journal.bytes == 4096);
    manifest_add(&again, placement_of(PLACEMENT_RANGES, 1), (const uint64_t[]){2});
    cr_expect_eq(again.generations[1].journal.id, 0);
    manifest_deinit(&again);
    text.len = 0;
    m.generations[0].journal = m.generations[1].journal;
    manifest_print(&m, "a.aof", &text);
    cr_expect_not(manifest_parse(buf_bytes(&text), "a.aof", &again, why, sizeof why));
    manifest_deinit(&m);
    manifest_deinit(&again);
    buf_deinit(&text);
}

Test(manifest, names_may_contain_special_characters) {
    static const char name[] = " file seq 1 \n\n.aof ";
    struct manifest m = sample();
    struct manifest again;
    struct buf text = {0};
    char why[512];
    manifest_print(&m, name, &text);
    cr_assert(manifest_parse(buf_bytes(&text), name, &again, why, sizeof why), "%s", why);
    cr_expect_eq(again.count, 2);
    manifest_deinit(&m);
    manifest_deinit(&again);
    buf_deinit(&text);
}

Test(manifest, a_base_replaces_the_generations_before_it) {
    struct manifest m = sample();
    struct manifest again;
    struct manifest_base base = {.number = 2, .bytes = 777, .crc = 0xab};
    struct buf text = {0};
    char why[512];
    manifest_rebase(&m, &base);
    cr_assert(m.count == 1 && m.generations[0].number == 2 && manifest_next_number(&m) == 3);
    manifest_print(&m, "a.aof", &text);
    cr_assert(manifest_parse(buf_bytes(&text), "a.aof", &again, why, sizeof why), "%s", why);
    cr_expect(again.base.number == 2 && again.base.bytes == 777 && again.base.crc == 0xab);
    cr_expect(again.count == 1 && again.generations[0].number == 2);
    manifest_deinit(&m);
    manifest_deinit(&again);
    buf_deinit(&text);
}

Test(manifest, rejects_bit_flips_and_truncation) {
    char text[sizeof golden];
    memcpy(text, golden, sizeof golden);
    size_t len = sizeof golden - 1;
    for (size_t bit = 0; bit < len * 8; bit++) {
        struct manifest m;
        char why[512] = "";
        text[bit / 8] = (char)(text[bit / 8] ^ (1 << (bit % 8)));
        cr_assert_not(manifest_parse(bytes_of(text, len), "a.aof", &m, why, sizeof why), "bit %zu", bit);
        cr_assert(why[0] != '\0');
        manifest_deinit(&m);
        text[bit / 8] = (char)(text[bit / 8] ^ (1 << (bit % 8)));
    }
    for (size_t cut = 0; cut < len; cut++) {
        struct manifest m;
        char why[512];
        cr_assert_not(manifest_parse(bytes_of(text, cut), "a.aof", &m, why, sizeof why), "cut at %zu", cut);
        manifest_deinit(&m);
    }
}

Test(manifest, rejects_misordered_and_redis_lines) {
    static const struct {
        const char *text, *why;
    } cases[] = {
        {"file a.aof.1.base.rdb seq 1 type b\n", "written by Redis"},
        {"file a.aof.1.incr.aof seq 1 type i\n", "written by Redis"},
        {"file b.aof.1.0-of-1.seg seq 1 type s shard 0 of 1 id 0000000000000001\n", "is invalid"},
        {"file a.aof.2.0-of-1.seg seq 2 type s shard 0 of 1 id 0000000000000001\n", "is invalid"},
        {"file a.aof.1.1-of-2.seg seq 1 type s shard 1 of 2 id 0000000000000001\n", "is invalid"},
        {"file a.aof.1.0-of-300.seg seq 1 type s shard 0 of 300 id 0000000000000001\n", "is invalid"},
        {"", "Found an empty AOF manifest"},
        {"check 2d06800538d394c2\n", "checksum"},
        {"hello\n", "is invalid"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct manifest m;
        char why[512] = "";
        cr_assert_not(manifest_parse(bytes_cstr(cases[i].text), "a.aof", &m, why, sizeof why));
        cr_assert(strstr(why, cases[i].why) != NULL, "%s", why);
        manifest_deinit(&m);
    }
}

Test(manifest, replacement_is_atomic_and_durable) {
    for (uint64_t seed = 1; seed < 50; seed++) {
        struct io_sim *sim = io_sim_new(&(struct io_sim_options){.seed = seed});
        struct io_fs *fs = io_sim_fs(sim, 0);
        struct manifest_location location = {fs, "d", "a.aof"};
        struct manifest m = {0}, got;
        char why[512];
        bool fails = seed % 2 == 0;
        cr_assert_eq(io_fs_mkdir(fs, "d"), ERR_OK);
        cr_assert_eq(manifest_read(&location, &got, why, sizeof why), ERR_NOTFOUND);
        manifest_add(&m, placement_of(PLACEMENT_RANGES, 1), (const uint64_t[]){1});
        cr_assert_eq(manifest_write(&location, &m), ERR_OK);
        m.generations[0].segments[0].is_closed = true;
        manifest_add(&m, placement_of(PLACEMENT_RANGES, 1), (const uint64_t[]){2});
        io_sim_faults(sim, 0)->fail_fsyncs = fails;
        cr_assert_eq(manifest_write(&location, &m), fails ? ERR_IO : ERR_OK);
        io_sim_power_cut(sim, 0);
        cr_assert_eq(manifest_read(&location, &got, why, sizeof why), ERR_OK, "%s", why);
        cr_assert_eq(got.count, fails ? 1u : 2u);
        manifest_deinit(&got);
        manifest_deinit(&m);
        io_sim_free(sim);
    }
}
