/* segment_scan_test.c: torn tails are accepted; damage to durable frames is rejected. */
#include "persist/aof/segment_scan.h"

#include "test/unit/persist/aof/segment_fixture.h"

enum { FRAMES = 8 };

/* A segment of effects and markers, with the end offsets of its frames. */
struct sample {
    struct buf text;
    size_t ends[FRAMES + 1]; /* [n]: end of frame n; [0]: end of the header */
};

/* Frame n records frame n - `lag` as durable. */
static struct sample sample_new(unsigned lag) {
    struct sample s = {0};
    fixture_put_header(&s.text, 7, 0, 2);
    s.ends[0] = s.text.len;
    for (unsigned n = 1; n <= FRAMES; n++) {
        struct segment_frame f = {.kind = SEGMENT_EFFECTS, .seq = n, .known = n > lag ? n - lag : 0};
        if (n % 3 == 0) {
            f.kind = SEGMENT_MARKER;
            f.epoch = n / 3;
            f.settled = f.epoch - 1;
        }
        segment_put_frame(&s.text, 7, &f, n % 3 ? BYTES_LIT("*1\r\n$4\r\nPING\r\n") : BYTES_NONE);
        s.ends[n] = s.text.len;
    }
    return s;
}

static enum err scan_patched(const struct fixture *fixture, struct bytes text,
                             const struct segment_patch *patch, struct segment_scan *scan) {
    struct segment_reader r;
    char why[512];
    fixture_write(fixture, "s", text);
    *scan = (struct segment_scan){0};
    enum err e = segment_reader_open(&r, fixture->fs, "s");
    if (e != ERR_OK)
        return e;
    r.patch = patch;
    e = segment_scan(&r, scan, why, sizeof why);
    segment_reader_close(&r);
    return e;
}

static enum err scan_text(const struct fixture *fixture, struct bytes text, struct segment_scan *scan) {
    return scan_patched(fixture, text, NULL, scan);
}

Test(segment_scan, a_whole_segment_is_valid_to_its_end) {
    struct fixture fixture = fixture_new();
    struct sample s = sample_new(1);
    struct segment_scan scan;
    cr_assert_eq(scan_text(&fixture, buf_bytes(&s.text), &scan), ERR_OK);
    cr_assert(scan.end == s.text.len && scan.seq == FRAMES && scan.first == s.ends[0]);
    cr_assert_eq(scan.marker_count, 2);
    cr_assert(scan.markers[1].epoch == 2 && scan.markers[1].seq == 6 && scan.markers[1].end == s.ends[6]);
    cr_assert_eq(scan.settled, 1);
    cr_assert_eq(segment_scan_find_marker(&scan, 1), &scan.markers[0]);
    cr_assert_eq(segment_scan_find_marker(&scan, 0), NULL);
    cr_assert_eq(segment_scan_find_marker(&scan, 99), &scan.markers[1]);
    segment_scan_deinit(&scan);
    buf_deinit(&s.text);
    io_sim_free(fixture.sim);
}

Test(segment_scan, truncated_file_is_valid_to_the_last_complete_frame) {
    struct fixture fixture = fixture_new();
    struct sample s = sample_new(1);
    for (size_t len = s.ends[0]; len <= s.text.len; len++) {
        struct segment_scan scan;
        unsigned whole = 0;
        while (whole < FRAMES && s.ends[whole + 1] <= len)
            whole++;
        cr_assert_eq(scan_text(&fixture, bytes_of(s.text.ptr, len), &scan), ERR_OK);
        cr_assert(scan.end == s.ends[whole] && scan.seq == whole, "cut at %zu", len);
        segment_scan_deinit(&scan);
    }
    buf_deinit(&s.text);
    io_sim_free(fixture.sim);
}

/* Zeroes, flips or replaces one byte at each offset. Frame n records frame n - 3 as durable, so damage to the last
 * three frames is a torn tail and earlier damage is corruption. */
Test(segment_scan, damage_is_corruption_only_in_durable_frames) {
    struct fixture fixture = fixture_new();
    struct sample s = sample_new(3);
    for (int kind = 0; kind < 3; kind++) {
        for (size_t at = s.ends[0]; at < s.text.len; at++) {
            struct segment_scan scan;
            char was = s.text.ptr[at];
            unsigned hit = 1;
            while (s.ends[hit] <= at)
                hit++;
            s.text.ptr[at] = kind == 0 ? 0 : kind == 1 ? (char)(was ^ 0x10) : '#';
            if (s.text.ptr[at] == was)
                continue;
            enum err e = scan_text(&fixture, buf_bytes(&s.text), &scan);
            if (hit + 3 <= FRAMES)
                cr_assert_eq(e, ERR_CORRUPT, "offset %zu", at);
            else
                cr_assert(e == ERR_OK && scan.end == s.ends[hit - 1] && scan.seq == hit - 1, "offset %zu",
                          at);
            segment_scan_deinit(&scan);
            s.text.ptr[at] = was;
        }
    }
    buf_deinit(&s.text);
    io_sim_free(fixture.sim);
}

Test(segment_scan, rejects_any_gap_in_durable_frames) {
    struct fixture fixture = fixture_new();
    struct sample s = sample_new(1);
    for (unsigned from = 1; from < FRAMES; from++) {
        struct segment_scan scan;
        struct buf holed = {0};
        buf_put(&holed, s.text.ptr, s.text.len);
        memset(holed.ptr + s.ends[from - 1], 0, s.ends[from] - s.ends[from - 1]);
        cr_assert_eq(scan_text(&fixture, buf_bytes(&holed), &scan), ERR_CORRUPT);
        segment_scan_deinit(&scan);
        /* The frame is missing altogether. */
        holed.len = s.ends[from - 1];
        buf_put(&holed, s.text.ptr + s.ends[from], s.text.len - s.ends[from]);
        cr_assert_eq(scan_text(&fixture, buf_bytes(&holed), &scan), ERR_CORRUPT);
        segment_scan_deinit(&scan);
        buf_deinit(&holed);
    }
    buf_deinit(&s.text);
    io_sim_free(fixture.sim);
}

Test(segment_scan, frames_of_another_file_are_a_torn_tail) {
    struct fixture fixture = fixture_new();
    struct sample s = sample_new(1);
    struct segment_scan scan;
    segment_put_frame(&s.text, 8,
                      &(struct segment_frame){.kind = SEGMENT_EFFECTS, .seq = FRAMES + 1, .known = FRAMES},
                      BYTES_NONE);
    cr_assert_eq(scan_text(&fixture, buf_bytes(&s.text), &scan), ERR_OK);
    cr_assert(scan.seq == FRAMES && scan.end == s.ends[FRAMES] && scan.size > scan.end);
    segment_scan_deinit(&scan);
    buf_deinit(&s.text);
    io_sim_free(fixture.sim);
}

Test(segment_scan, a_payload_that_imitates_frames_does_not_mislead) {
    struct fixture fixture = fixture_new();
    struct buf text = {0}, inner = {0};
    struct segment_scan scan;
    fixture_put_header(&text, 7, 0, 1);
    /* Embeds a frame with a valid checksum in the payload. Clients do not know the id, but recovery must not rely on
     * that. */
    segment_put_frame(&inner, 7, &(struct segment_frame){.kind = SEGMENT_EFFECTS, .seq = 9, .known = 8},
                      BYTES_NONE);
    segment_put_frame(&text, 7, &(struct segment_frame){.kind = SEGMENT_EFFECTS, .seq = 1},
                      buf_bytes(&inner));
    cr_assert_eq(scan_text(&fixture, buf_bytes(&text), &scan), ERR_OK);
    cr_assert_eq(scan.seq, 1);
    segment_scan_deinit(&scan);
    buf_deinit(&text);
    buf_deinit(&inner);
    io_sim_free(fixture.sim);
}

Test(segment_scan, search_is_bounded_with_many_false_candidates) {
    struct fixture fixture = fixture_new();
    struct buf text = {0};
    struct segment_scan scan;
    fixture_put_header(&text, 7, 0, 1);
    buf_put(&text, "damage", 6);
    for (int i = 0; i < 20000; i++) /* each claims nearly all the remaining bytes as its payload */
        buf_printf(&text, "#e 5 %x 0 0123456789abcdef\r\n",
                   20000 * 32 - i * 34 > 0 ? 20000 * 32 - i * 34 : 0);
    cr_assert_eq(scan_text(&fixture, buf_bytes(&text), &scan), ERR_CORRUPT);
    segment_scan_deinit(&scan);
    buf_deinit(&text);
    io_sim_free(fixture.sim);
}

Test(segment_scan, a_frame_larger_than_the_window_is_read) {
    struct fixture fixture = fixture_new();
    struct buf text = {0}, big = {0};
    struct segment_scan scan;
    fixture_put_header(&text, 7, 0, 1);
    memset(buf_room(&big, 5 << 20), 'x', 5 << 20);
    buf_commit(&big, 5 << 20);
    for (unsigned n = 1; n <= 3; n++)
        segment_put_frame(&text, 7, &(struct segment_frame){.kind = SEGMENT_EFFECTS, .seq = n},
                          buf_bytes(&big));
    cr_assert_eq(scan_text(&fixture, buf_bytes(&text), &scan), ERR_OK);
    cr_assert(scan.seq == 3 && scan.end == text.len);
    segment_scan_deinit(&scan);
    buf_deinit(&text);
    buf_deinit(&big);
    io_sim_free(fixture.sim);
}

Test(segment_scan, intact_frames_that_contradict_each_other_are_refused) {
    static const struct segment_frame second[] = {
        {.kind = SEGMENT_EFFECTS, .seq = 3},             /* a gap */
        {.kind = SEGMENT_EFFECTS, .seq = 1},             /* duplicate */
        {.kind = SEGMENT_EFFECTS, .seq = 2, .known = 2}, /* claims to be durable itself */
        {.kind = SEGMENT_MARKER, .seq = 2, .epoch = 5},  /* duplicate epoch */
        {.kind = SEGMENT_PART, .seq = 2, .txn_id = 1, .participants = {{2}}}, /* not a participant */
        {.kind = SEGMENT_PART, .seq = 2, .txn_id = 1, .participants = {{5}}}, /* nonexistent shard */
    };
    struct fixture fixture = fixture_new();
    for (size_t i = 0; i < COUNT_OF(second); i++) {
        struct buf text = {0};
        struct segment_scan scan;
        fixture_put_header(&text, 7, 0, 2);
        segment_put_frame(&text, 7, &(struct segment_frame){.kind = SEGMENT_MARKER, .seq = 1, .epoch = 5},
                          BYTES_NONE);
        segment_put_frame(&text, 7, &second[i], BYTES_NONE);
        cr_assert_eq(scan_text(&fixture, buf_bytes(&text), &scan), ERR_CORRUPT, "case %zu", i);
        segment_scan_deinit(&scan);
        buf_deinit(&text);
    }
    io_sim_free(fixture.sim);
}

/* ---- patches from the commit journal ---- */

/* Scans the first `count` frames of `file`, with the frames `first` to `last` of `journal` as the patch. Returns the
 * number of valid frames. */
static uint64_t count_patched(const struct sample *file, unsigned count, const struct sample *journal,
                              unsigned first, unsigned last) {
    struct fixture fixture = fixture_new();
    struct segment_patch patch = {.offset = journal->ends[first - 1]};
    struct segment_scan scan;
    buf_put(&patch.frames, journal->text.ptr + patch.offset, journal->ends[last] - patch.offset);
    (void)scan_patched(&fixture, bytes_of(file->text.ptr, file->ends[count]), &patch, &scan);
    uint64_t seq = scan.seq;
    segment_scan_deinit(&scan);
    buf_deinit(&patch.frames);
    io_sim_free(fixture.sim);
    return seq;
}

Test(segment_scan, a_patch_does_not_continue_other_frames_of_the_same_size) {
    struct sample s = sample_new(1), other = sample_new(2);
    cr_assert_eq(s.ends[5], other.ends[5]);
    cr_assert_eq(count_patched(&s, 5, &s, 4, FRAMES), FRAMES);
    cr_assert_eq(count_patched(&other, 5, &s, 4, FRAMES), 5);
    buf_deinit(&s.text);
    buf_deinit(&other.text);
}

/* Frame 6 shows that the marker in frame 3 is settled. */
Test(segment_scan, a_patch_does_not_undo_an_edit_before_a_settled_marker) {
    struct sample s = sample_new(1), edited = sample_new(1);
    cr_assert_eq(count_patched(&s, 1, &s, 1, 5), 5);
    cr_assert_eq(count_patched(&s, 1, &s, 1, 6), 1);
    cr_assert_eq(count_patched(&s, 3, &s, 1, 6), 6);
    edited.text.ptr[edited.ends[2] - 3] = 'x';
    cr_assert_eq(count_patched(&edited, 5, &s, 1, 2), 5);
    cr_assert_eq(count_patched(&edited, 6, &s, 1, 2), 1);
    buf_deinit(&s.text);
    buf_deinit(&edited.text);
}
