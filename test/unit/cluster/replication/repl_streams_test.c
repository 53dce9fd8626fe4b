/* repl_streams_test.c: the log, the frames, the cut and the descriptors of shard streams, and held rounds. */
#include "cluster/replication/repl_backlog.h"
#include "cluster/replication/repl_cut.h"
#include "cluster/replication/repl_descriptor.h"
#include "cluster/replication/repl_frames.h"
#include "cluster/replication/repl_log.h"

#include <criterion/criterion.h>

static void open_log(struct repl_log *log) {
    repl_log_init(log);
    log->is_on = true;
}

/* A command is one letter. */
static void put(struct repl_log *log, const char *letters) {
    for (; *letters != '\0'; letters++)
        repl_log_put(log, 0, REPL_LEVEL_REDIS_7, 1, (struct bytes[]){bytes_of(letters, 1)});
}

static void put_request(struct repl_log *log, const char *letters) {
    repl_log_next_request(log);
    put(log, letters);
}

static void put_group(struct repl_log *log, uint64_t number, unsigned writers, const char *letters) {
    repl_log_observe(log, number, 0);
    repl_log_begin_group(log, writers, 0);
    put(log, letters);
    repl_log_end_group(log);
}

static void fill(struct repl_log *log, struct repl_chunk *reservation, const char *letters) {
    struct repl_target outer = repl_log_enter(log, reservation, REPL_PHASE_COMMAND);
    put(log, letters);
    repl_log_leave(log, outer);
    repl_log_close(log, reservation);
}

static void assert_letters(struct bytes records, const char *expected) {
    struct repl_cursor cursor = {.rest = records};
    char letters[32] = "";
    for (size_t i = 0; repl_cursor_next_command(&cursor); i++)
        letters[i] = cursor.record.command.ptr[sizeof "*1\r\n$1\r\n" - 1];
    cr_assert_eq(cursor.rest.len, 0);
    cr_assert_str_eq(letters, expected);
}

/* ---- the log ---- */

Test(repl_log, nothing_leaves_from_an_open_reservation_on) {
    struct repl_log log;
    open_log(&log);
    put_request(&log, "a");
    struct repl_chunk *reservation = repl_log_reserve(&log, false, 11);
    put_request(&log, "c");
    assert_letters(repl_log_take_records(&log, false).text, "a");
    cr_assert_eq(repl_log_taken_lsn(&log), 11);
    fill(&log, reservation, "b");
    assert_letters(repl_log_take_records(&log, false).text, "bc");
    cr_assert_eq(repl_log_taken_lsn(&log), UINT64_MAX);
    repl_log_deinit(&log);
}

/* I3 of repl_log.c. Sees writes, and only those reads that change the result. */
Test(repl_log, a_guest_leaves_the_link_and_the_flags_of_a_reservation_to_its_owner) {
    struct repl_log guest;
    open_log(&guest);
    for (int flag = 0; flag < 2; flag++) {
        struct repl_chunk chunk = {.is_open = flag, .continues_group = flag, .record = guest.record};
        struct repl_target outer = repl_log_enter(&guest, &chunk, REPL_PHASE_COMMAND);
        put(&guest, "a");
        size_t savepoint = repl_log_savepoint(&guest);
        put(&guest, "b");
        repl_log_rollback(&guest, savepoint);
        repl_log_leave(&guest, outer);
        assert_letters(buf_bytes(&chunk.records), "a");
        cr_assert(chunk.link.next == NULL && chunk.link.prev == NULL);
        cr_assert(chunk.is_open == flag && chunk.continues_group == flag);
        buf_deinit(&chunk.records);
    }
    repl_log_deinit(&guest);
}

Test(repl_log, a_multicast_with_writers_leaves_in_one_piece) {
    struct repl_log log;
    open_log(&log);
    put_request(&log, "a");
    repl_log_observe(&log, 5, 0);
    repl_log_begin_group(&log, 2, 7);
    put(&log, "b");
    struct repl_chunk *reservation = repl_log_reserve(&log, true, 9);
    put(&log, "d");
    repl_log_end_group(&log);
    put_request(&log, "e");
    assert_letters(repl_log_take_records(&log, false).text, "a");
    cr_assert_eq(repl_log_taken_lsn(&log), 7);
    fill(&log, reservation, "c");
    assert_letters(repl_log_take_records(&log, false).text, "bcde");
    repl_log_deinit(&log);
}

Test(repl_log, a_flush_inside_a_script_leaves_out_what_it_may_roll_back) {
    for (int has_chunk = 0; has_chunk < 2; has_chunk++) {
        struct repl_log log;
        open_log(&log);
        put_request(&log, "a");
        if (has_chunk)
            fill(&log, repl_log_reserve(&log, false, 0), "");
        repl_log_next_request(&log);
        size_t savepoint = repl_log_savepoint(&log);
        put(&log, "xy");
        assert_letters(repl_log_take_records(&log, true).text, "a");
        repl_log_rollback(&log, savepoint);
        put(&log, "b");
        assert_letters(repl_log_take_records(&log, true).text, "");
        assert_letters(repl_log_take_records(&log, false).text, "b");
        repl_log_deinit(&log);
    }
}

Test(repl_log, a_flush_inside_a_script_that_has_not_written_keeps_its_savepoint) {
    struct repl_log log;
    open_log(&log);
    fill(&log, repl_log_reserve(&log, false, 0), "a");
    repl_log_next_request(&log);
    size_t savepoint = repl_log_savepoint(&log);
    struct buf all = {0};
    buf_put_bytes(&all, repl_log_take_records(&log, true).text);
    put(&log, "x");
    repl_log_rollback(&log, savepoint);
    buf_put_bytes(&all, repl_log_take_records(&log, false).text);
    assert_letters(buf_bytes(&all), "a");
    buf_deinit(&all);
    repl_log_deinit(&log);
}

Test(repl_log, equal_places_are_merged_in_shard_order) {
    struct repl_log logs[3];
    struct buf_span records[3];
    struct buf merged = {0};
    for (unsigned i = 0; i < 3; i++) {
        open_log(&logs[i]);
        put_group(&logs[i], 1, 0, (char[]){(char)('a' + i), '\0'});
        records[i] = repl_log_take_records(&logs[i], false);
    }
    (void)repl_merge(repl_sink_of_buf(&merged), records, 3, 0);
    cr_assert(
        bytes_equal(buf_bytes(&merged), BYTES_LIT("*1\r\n$1\r\na\r\n*1\r\n$1\r\nb\r\n*1\r\n$1\r\nc\r\n")));
    buf_deinit(&merged);
    for (unsigned i = 0; i < 3; i++)
        repl_log_deinit(&logs[i]);
}

/* ---- the cut ---- */

/* Multicast 1 has the shards 0 and 1, and multicast 2 the shards 1 and 2. `groups` is how many shard 0 has got. */
static void check_cut(unsigned groups, const char *first, const char *second, const char *third) {
    struct repl_log logs[3];
    struct buf_span records[3];
    for (unsigned i = 0; i < 3; i++) {
        open_log(&logs[i]);
        put_request(&logs[i], "a");
    }
    if (groups != 0)
        put_group(&logs[0], 1, 2, ""); /* a writer without a command */
    put_group(&logs[1], 1, 2, "b");
    put_request(&logs[1], "c");
    put_group(&logs[1], 2, 2, "d");
    put_group(&logs[2], 2, 2, "e");
    put_request(&logs[2], "f");
    for (unsigned i = 0; i < 3; i++)
        records[i] = repl_log_take_records(&logs[i], false);
    repl_cut(records, 3);
    assert_letters(records[0].text, first);
    assert_letters(records[1].text, second);
    assert_letters(records[2].text, third);
    for (unsigned i = 0; i < 3; i++)
        repl_log_deinit(&logs[i]);
}

Test(repl_cut, keeps_whole_multicasts) {
    check_cut(1, "a", "abcd", "aef");
}

Test(repl_cut, a_missing_part_drops_all_that_follows_it_on_any_shard) {
    check_cut(0, "a", "a", "a");
}

/* Three streams of a link, whose frames have letters in place of records. */
struct link_of_three {
    uint64_t published[3];
    struct repl_deps_writer deps[3];
    struct repl_frame_writer writers[3];
    struct repl_frame_reader readers[3];
    uint64_t starts[3];
};

static void open_streams(struct link_of_three *link) {
    *link = (struct link_of_three){};
    for (unsigned i = 0; i < 3; i++)
        repl_deps_writer_init(&link->deps[i], 3);
}

static void make_frame(struct link_of_three *link, unsigned i, uint64_t round, const char *text,
                       bool arrives) {
    char room[REPL_DEPS_BYTES_MAX];
    struct buf wire = {};
    uint64_t positions[3] = {link->published[0], link->published[1], link->published[2]};
    positions[i] = 0;
    struct bytes deps = repl_deps_encode(&link->deps[i], round, positions, room);
    repl_frames_put(&link->writers[i], buf_span_plain(bytes_cstr(text)), deps, &wire);
    if (arrives)
        repl_frames_feed(&link->readers[i], buf_bytes(&wire));
    cr_assert_null(link->readers[i].error);
    buf_deinit(&wire);
}

static void send_frame(struct link_of_three *link, unsigned i, uint64_t round, const char *text,
                       bool arrives) {
    make_frame(link, i, round, text, arrives);
    link->published[i] += strlen(text);
}

static void apply_bytes(struct link_of_three *link, unsigned i, size_t bytes) {
    struct buf taken = repl_frames_take(&link->readers[i], bytes);
    repl_deps_drop(&link->readers[i].deps, link->starts[i] += bytes);
    buf_deinit(&taken);
}

/* Also closes the streams. */
static void assert_prefix(struct link_of_three *link, const char *const *expected) {
    struct buf_span records[3];
    struct bytes deps[3];
    for (unsigned i = 0; i < 3; i++) {
        records[i] = repl_frames_records(&link->readers[i]);
        deps[i] = repl_deps_get_all(&link->readers[i].deps);
    }
    repl_cut_to_prefix(records, 3, link->starts, deps);
    for (unsigned i = 0; i < 3; i++) {
        cr_assert(bytes_equal(records[i].text, bytes_cstr(expected[i])), "stream %u", i);
        repl_frames_deinit(&link->readers[i]);
        repl_deps_writer_deinit(&link->deps[i]);
    }
}

Test(repl_cut, a_missing_frame_drops_those_that_were_made_after_it_was_sent) {
    struct link_of_three link;
    open_streams(&link);
    send_frame(&link, 0, 1, "a", true);
    send_frame(&link, 1, 1, "b", true);
    send_frame(&link, 0, 1, "lost", false);
    send_frame(&link, 1, 1, "c", true);
    send_frame(&link, 2, 1, "d", true);
    assert_prefix(&link, (const char *[]){"a", "b", ""});
}

Test(repl_cut, a_shard_that_dies_before_its_send_costs_no_other_frame) {
    struct link_of_three link;
    open_streams(&link);
    make_frame(&link, 0, 1, "lost", false);
    send_frame(&link, 1, 1, "a", true);
    send_frame(&link, 2, 1, "b", true);
    assert_prefix(&link, (const char *[]){"", "a", "b"});
}

Test(repl_cut, a_dependency_outlasts_the_applied_frame_that_has_first_named_it) {
    struct link_of_three link;
    open_streams(&link);
    send_frame(&link, 0, 2, "lost", false);
    send_frame(&link, 1, 1, "a", true); /* this shard has yet to see the marker */
    send_frame(&link, 1, 2, "b", true);
    apply_bytes(&link, 1, 1);
    assert_prefix(&link, (const char *[]){"", "", ""});
}

Test(repl_cut, malformed_dependencies_are_never_met) {
    static const char *const cases[] = {"\1\3\1", "\1\1", "\1\1\x80",
                                        "\1\1\x80\x80\x80\x80\x80\x80\x80\x80\x80\x80\1"};
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct repl_deps_list list = {};
        repl_deps_add(&list, 4, BYTES_LIT("\1\1\xac\2"));
        repl_deps_add(&list, 7, bytes_cstr(cases[i]));
        cr_assert_eq(repl_deps_find_unmet(repl_deps_get_all(&list), 0, (uint64_t[]){9, 300, 9}, 3), 7);
        cr_assert_eq(repl_deps_find_unmet(repl_deps_get_all(&list), 0, (uint64_t[]){9, 299, 9}, 3), 4);
        repl_deps_list_deinit(&list);
    }
}

/* ---- frames ---- */

static struct buf two_frames(uint64_t id, size_t *first_bytes_out) {
    struct repl_frame_writer writer = {.id = id};
    struct buf wire = {0};
    repl_frames_put(&writer, buf_span_plain(BYTES_LIT("abc")), BYTES_NONE, &wire);
    *first_bytes_out = wire.len;
    repl_frames_put(&writer, buf_span_plain(BYTES_LIT("de")), BYTES_LIT("deps"), &wire);
    return wire;
}

Test(repl_frames, records_count_only_when_their_frame_is_complete) {
    size_t first;
    struct buf wire = two_frames(1, &first);
    struct repl_frame_reader reader = {.id = 1};
    for (size_t at = 1; at <= wire.len; at++) {
        repl_frames_feed(&reader, bytes_of(wire.ptr + at - 1, 1));
        cr_assert_eq(repl_frames_records(&reader).text.len, at == wire.len ? 5 : at >= first ? 3 : 0);
    }
    struct buf part = repl_frames_take(&reader, 4);
    cr_assert(bytes_equal(buf_bytes(&part), BYTES_LIT("abcd")));
    cr_assert(bytes_equal(repl_frames_records(&reader).text, BYTES_LIT("e")));
    buf_deinit(&part);
    buf_deinit(&wire);
    repl_frames_deinit(&reader);
}

Test(repl_frames, heartbeats_between_frames_are_skipped) {
    size_t first;
    struct buf wire = two_frames(1, &first);
    struct repl_frame_reader reader = {.id = 1};
    for (size_t at = 0; at < wire.len; at++) {
        if (at == 0 || at == first)
            repl_frames_feed(&reader, BYTES_LIT("\n\n"));
        repl_frames_feed(&reader, bytes_of(wire.ptr + at, 1));
    }
    cr_assert(reader.error == NULL && bytes_equal(repl_frames_records(&reader).text, BYTES_LIT("abcde")));
    buf_deinit(&wire);
    repl_frames_deinit(&reader);
}

static void assert_refused(uint64_t id, struct bytes before, struct bytes data, const char *word) {
    struct repl_frame_reader reader = {.id = id};
    repl_frames_feed(&reader, before);
    size_t accepted = repl_frames_records(&reader).text.len;
    repl_frames_feed(&reader, data);
    cr_assert(reader.error != NULL && strstr(reader.error, word) != NULL, "%s", word);
    cr_assert_eq(repl_frames_records(&reader).text.len, accepted);
    repl_frames_deinit(&reader);
}

Test(repl_frames, repeated_missing_foreign_and_damaged_frames_are_refused) {
    size_t first;
    struct buf wire = two_frames(1, &first);
    struct bytes one = bytes_of(wire.ptr, first), two = bytes_of(wire.ptr + first, wire.len - first);
    assert_refused(1, one, one, "repeated");
    assert_refused(1, BYTES_NONE, two, "missing");
    assert_refused(2, BYTES_NONE, one, "another stream");
    assert_refused(1, one, BYTES_LIT("+OK\r\n"), "malformed");
    wire.ptr[wire.len - 1] ^= 1;
    assert_refused(1, one, two, "damaged");
    wire.ptr[wire.len - 1] ^= 1;
    wire.ptr[wire.len - 3] ^= 1; /* in the dependencies */
    assert_refused(1, one, two, "damaged");
    buf_deinit(&wire);
}

/* ---- descriptors ---- */

static bool parse(const char *text, struct repl_descriptor *descriptor_out) {
    struct bytes argv[16] = {BYTES_LIT("REPLCONF"), BYTES_LIT("ROUND")};
    int argc = 2;
    for (size_t length; *text != '\0'; text += length + (text[length] == ' ')) {
        length = strcspn(text, " ");
        argv[argc++] = bytes_of(text, length);
    }
    return repl_descriptor_matches(argc, argv) && repl_descriptor_parse(argc, argv, 4, descriptor_out);
}

Test(repl_descriptor, every_value_is_checked) {
    static const char *const malformed[] = {
        "1 0",       "-1 0 0",     "1 -2 0",    "1 0 2147483648", "1 0 0 1",
        "1 0 0 4 1", "1 0 0 -1 1", "1 0 0 1 0", "x 0 0",          "1 0 0 1 1099511627776"};
    struct repl_descriptor r;
    for (size_t i = 0; i < COUNT_OF(malformed); i++)
        cr_assert_not(parse(malformed[i], &r), "%s", malformed[i]);
    cr_assert(parse("90 -1 15 3 70 0 1", &r));
    cr_assert(r.extent.bytes == 90 && r.extent.db_before == REPL_DB_UNKNOWN && r.extent.db_after == 15);
    cr_assert(r.count == 2 && r.parts[0].stream == 3 && r.parts[0].bytes == 70 && r.parts[1].bytes == 1);
}

/* ---- held rounds ---- */

enum { HELD_COMMANDS = 100, COMMAND_BYTES = sizeof "*1\r\n$1\r\na\r\n" - 1 };

static void hold(struct repl_backlog *backlog, int64_t bytes) {
    struct repl_log log;
    struct buf part = {0};
    open_log(&log);
    for (unsigned i = 0; i < HELD_COMMANDS; i++)
        put_request(&log, "a");
    buf_put_bytes(&part, repl_log_take_records(&log, false).text);
    repl_backlog_hold(backlog, (struct repl_round_records){&part, 1, 1}, &(struct repl_extent){bytes, 0, 0});
    repl_log_deinit(&log);
}

Test(repl_backlog, a_held_round_can_be_trimmed_in_the_middle_and_read_between_plain_bytes) {
    struct repl_backlog backlog = {.has_db = true};
    struct buf out = {0};
    hold(&backlog, HELD_COMMANDS * COMMAND_BYTES);
    repl_backlog_append(&backlog, BYTES_LIT("!"));
    hold(&backlog, HELD_COMMANDS * COMMAND_BYTES);
    repl_backlog_trim(&backlog, HELD_COMMANDS * COMMAND_BYTES - 3);
    (void)repl_backlog_read(&backlog, backlog.start, 6, &out);
    cr_assert(bytes_equal(buf_bytes(&out), BYTES_LIT("a\r\n!*1")));
    cr_assert(repl_backlog_is_compatible(&backlog, backlog.start, REPL_LEVEL_REDIS_7));
    buf_deinit(&out);
    repl_backlog_clear(&backlog);
}

Test(repl_backlog, nobody_resumes_in_a_round_that_does_not_fit_its_extent) {
    struct repl_backlog backlog = {.has_db = true};
    struct buf out = {0};
    hold(&backlog, HELD_COMMANDS * COMMAND_BYTES - 1);
    (void)repl_backlog_read(&backlog, 0, SIZE_MAX, &out);
    cr_assert_not(repl_backlog_is_compatible(&backlog, 0, REPL_LEVEL_BASALT));
    buf_deinit(&out);
    repl_backlog_clear(&backlog);
}

/* A backlog of 64 MB under a light load. Moving all rounds at each step would copy more than a terabyte. */
Test(repl_backlog, trimming_one_round_does_not_move_the_others, .timeout = 60) {
    enum { ROUNDS = 250000, BYTES = 256 };
    struct repl_backlog backlog = {0};
    for (int64_t i = 1; i <= 3 * ROUNDS; i++) {
        repl_backlog_hold(&backlog, (struct repl_round_records){&(struct buf){0}, 1, 1},
                          &(struct repl_extent){BYTES, 0, 0});
        repl_backlog_trim(&backlog, (i - ROUNDS) * BYTES);
    }
    cr_assert_eq(backlog.held.count - backlog.held_start, ROUNDS);
    cr_assert_eq(backlog.held.items[backlog.held_start].start, backlog.start);
    repl_backlog_clear(&backlog);
}
