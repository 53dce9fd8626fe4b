/* repl_values_test.c: large values in the log, in frames and in the merged stream. */
#include "cluster/replication/repl_backlog.h"
#include "cluster/replication/repl_frames.h"
#include "cluster/replication/repl_log.h"
#include "core/base/buf_ref_range.h"

#include <criterion/criterion.h>

enum { LARGE = BLOB_SHARE_MIN_BYTES };

/* A log, and the blob of its running command's argument. */
struct rig {
    struct repl_log log;
    struct blob_list blobs;
    struct blob *blob;
    struct bytes value;
};

static void open_rig(struct rig *r) {
    *r = (struct rig){.blob = blob_try_new(LARGE)};
    memset(r->blob->data, 'v', LARGE);
    r->value = bytes_of(r->blob->data, LARGE);
    blob_list_add(&r->blobs, r->blob);
    repl_log_init(&r->log);
    r->log.is_on = true;
    r->log.arg_blobs = &r->blobs;
}

static void close_rig(struct rig *r) {
    repl_log_deinit(&r->log);
    cr_assert_eq(atomic_load(&r->blob->refs), 1);
    blob_list_deinit(&r->blobs);
}

static void put_echo(struct rig *r, struct bytes value) {
    repl_log_next_request(&r->log);
    repl_log_put(&r->log, 0, REPL_LEVEL_REDIS_7, 2, (struct bytes[]){BYTES_LIT("ECHO"), value});
}

/* Gives the bytes that a socket would get for the frames of the log's new records. */
static struct buf take_wire(struct rig *r, struct repl_frame_writer *writer) {
    struct buf frames = {0}, wire = {0};
    size_t at = 0;
    repl_frames_put(writer, repl_log_take_records(&r->log, false), BYTES_NONE, &frames);
    for (struct buf_ref_range v = buf_ref_range_of(buf_span_all(&frames)); v.first != v.end; v.first++) {
        buf_put(&wire, frames.ptr + at, v.first->at - at);
        buf_put_bytes(&wire, v.first->data);
        at = v.first->at;
    }
    buf_put(&wire, frames.ptr + at, frames.len - at);
    buf_deinit(&frames);
    return wire;
}

Test(repl_values, the_log_shares_an_argument_until_it_is_rolled_back) {
    struct rig r;
    open_rig(&r);
    put_echo(&r, r.value);
    size_t savepoint = repl_log_savepoint(&r.log);
    put_echo(&r, r.value);
    cr_assert_eq(atomic_load(&r.blob->refs), 3);
    cr_assert(r.log.bytes > 2 * LARGE && savepoint < 100);
    repl_log_rollback(&r.log, savepoint);
    cr_assert_eq(atomic_load(&r.blob->refs), 2);
    close_rig(&r);
}

Test(repl_values, the_log_copies_a_value_that_is_in_no_blob_of_the_command) {
    struct rig r;
    open_rig(&r);
    r.log.arg_blobs = NULL;
    put_echo(&r, r.value);
    r.blob->data[0] = 'x';
    struct buf_ref_range values = buf_ref_range_of(repl_log_take_records(&r.log, false));
    cr_assert(values.end == values.first + 1 && values.first->data.ptr[0] == 'v');
    close_rig(&r);
}

Test(repl_values, frames_and_a_held_round_give_the_standard_stream) {
    struct rig r;
    struct repl_frame_writer writer = {.id = 1};
    struct repl_frame_reader reader = {.id = 1};
    struct repl_backlog backlog = {.has_db = true};
    struct buf expected = {0}, stream = {0};
    size_t lengths[] = {LARGE, LARGE - 1, 1, LARGE, LARGE}, text_bytes[COUNT_OF(lengths)], before = 0;
    open_rig(&r);
    for (size_t i = 0; i < COUNT_OF(lengths); i++) {
        put_echo(&r, bytes_of(r.value.ptr, lengths[i]));
        buf_printf(&expected, "*2\r\n$4\r\nECHO\r\n$%zu\r\n%.*s\r\n", lengths[i], (int)lengths[i],
                   r.value.ptr);
        struct buf wire = take_wire(&r, &writer);
        for (size_t at = 0; at < wire.len; at += 7)
            repl_frames_feed(&reader, bytes_of(wire.ptr + at, MIN_OF(wire.len - at, 7)));
        buf_deinit(&wire);
        text_bytes[i] = repl_frames_records(&reader).text.len - before;
        before += text_bytes[i];
    }
    cr_assert_eq(repl_frames_buffered_bytes(&reader), r.log.bytes);
    for (size_t i = 0; i < COUNT_OF(lengths); i++) {
        struct repl_summary summary = {0};
        repl_frames_feed(&reader, BYTES_NONE); /* drops what has been taken, once that is most of it */
        struct buf part = repl_frames_take(&reader, text_bytes[i]);
        cr_assert(repl_summary_add_records(&summary, buf_span_all(&part)));
        struct repl_extent extent = repl_merge_estimate(&summary, 0);
        repl_backlog_hold(&backlog, (struct repl_round_records){&part, 1, 1}, &extent);
    }
    cr_assert_eq(repl_frames_buffered_bytes(&reader), 0);
    (void)repl_backlog_read(&backlog, 0, SIZE_MAX, &stream);
    cr_assert(bytes_equal(buf_bytes(&stream), buf_bytes(&expected)));
    buf_deinit(&stream);
    buf_deinit(&expected);
    repl_backlog_clear(&backlog);
    repl_frames_deinit(&reader);
    close_rig(&r);
}

Test(repl_values, a_damaged_value_withholds_its_records) {
    struct rig r;
    struct repl_frame_reader reader = {.id = 1};
    open_rig(&r);
    put_echo(&r, r.value);
    struct buf wire = take_wire(&r, &(struct repl_frame_writer){.id = 1});
    wire.ptr[LARGE / 2] ^= 1;
    repl_frames_feed(&reader, buf_bytes(&wire));
    cr_assert(reader.error != NULL && strstr(reader.error, "damaged") != NULL);
    cr_assert_eq(repl_frames_records(&reader).text.len, 0);
    buf_deinit(&wire);
    repl_frames_deinit(&reader);
    close_rig(&r);
}

/* Two value frames with these offsets precede four bytes of records. */
static bool accepts_offsets(uint64_t first, uint64_t second) {
    struct repl_frame_reader reader = {0};
    struct buf wire = {0};
    segment_put_frame(&wire, 0, &(struct segment_frame){.seq = 1, .known = first}, BYTES_LIT("x"));
    segment_put_frame(&wire, 0, &(struct segment_frame){.seq = 2, .known = second}, BYTES_LIT("y"));
    segment_put_frame(&wire, 0, &(struct segment_frame){.seq = 3}, BYTES_LIT("abcd"));
    repl_frames_feed(&reader, buf_bytes(&wire));
    bool is_accepted = reader.error == NULL && buf_span_size(repl_frames_records(&reader)) == 6;
    buf_deinit(&wire);
    repl_frames_deinit(&reader);
    return is_accepted;
}

Test(repl_values, the_offsets_of_values_ascend_inside_their_records) {
    cr_assert(accepts_offsets(1, 3));
    cr_assert_not(accepts_offsets(1, 4));
    cr_assert_not(accepts_offsets(2, 2));
    cr_assert_not(accepts_offsets(3, 1));
}

/* `text` has a '|' in place of a large value of three bytes. */
static bool parses(const char *text) {
    struct blob *blob = blob_new_copy(BYTES_LIT("abc"));
    struct repl_record_args args = {0};
    struct buf command = {0};
    for (; *text != '\0'; text++) {
        if (*text == '|')
            buf_put_ref(&command, blob, bytes_of(blob->data, 3));
        else
            buf_put_char(&command, *text);
    }
    bool is_valid = repl_record_parse_args(buf_span_all(&command), &args);
    cr_assert(!is_valid || args.argv.items[1].ptr == blob->data);
    repl_record_deinit_args(&args);
    buf_deinit(&command);
    blob_release(blob);
    return is_valid;
}

Test(repl_values, a_value_must_be_exactly_one_argument) {
    static const char *const malformed[] = {
        "*2\r\n$1\r\na\r\n$4\r\n|\r\n",  "*2\r\n$1\r\na\r\n$4\r\nx|\r\n", "*2\r\n$1\r\na\r\n$1\r\nx|\r\n",
        "*3\r\n$1\r\na\r\n$3\r\n|\r\n",  "*1\r\n$1\r\na\r\n$3\r\n|\r\n",  "*2\r\n$1\r\na\r\n$|0\r\n\r\n",
        "*2\r\n$99\r\na\r\n$3\r\n|\r\n", "*2\r\n$-1\r\n$3\r\n|\r\n",      "*2\r\n$1\r\na\r\n$3\r\n|\r"};
    cr_assert(parses("*3\r\n$1\r\na\r\n$3\r\n|\r\n$0\r\n\r\n"));
    for (size_t i = 0; i < COUNT_OF(malformed); i++)
        cr_assert_not(parses(malformed[i]), "%zu", i);
}

Test(repl_values, a_value_in_the_header_of_a_record_is_malformed) {
    struct rig r;
    struct buf records = {0};
    open_rig(&r);
    put_echo(&r, BYTES_LIT("a"));
    buf_put_span(&records, repl_log_take_records(&r.log, false));
    buf_ref_insert(&records, (struct buf_ref){1, blob_retain(r.blob), r.value});
    cr_assert_not(repl_summary_add_records(&(struct repl_summary){0}, buf_span_all(&records)));
    buf_deinit(&records);
    close_rig(&r);
}
