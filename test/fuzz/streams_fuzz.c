/* streams_fuzz.c: arbitrary bytes on shard streams and in their descriptors.
 *
 * The input is used as frames, which must not depend on how they are split and are refused with a changed bit; as
 * a descriptor, whose values must be in range; and as the records of several streams, separated by "||". What the cut
 * keeps of those is well-formed and stable, and can be merged. Finally it is parsed as a command with large values. */
#include "cluster/replication/repl_cut.h"
#include "cluster/replication/repl_descriptor.h"
#include "cluster/replication/repl_frames.h"
#include "core/base/buf_ref_range.h"

enum { STREAMS_MAX = 4, ARGS_MAX = 16, ID = 7 };

static void on_block(void *ctx, [[maybe_unused]] uint64_t offset, [[maybe_unused]] uint64_t block_end,
                     struct buf data) {
    must(data.len != 0 && data.len <= REPL_BLOCK_BYTES_MAX);
    buf_put_bytes(ctx, buf_bytes(&data));
    buf_deinit(&data);
}

/* Appends the text with the large values in their places. */
static void put_expanded(struct buf *to, struct buf_span span) {
    struct bytes rest = span.text;
    for (struct buf_ref_range r = buf_ref_range_of(span); r.first != r.end; r.first++) {
        size_t before = (size_t)(span.source->ptr + r.first->at - rest.ptr);
        buf_put(to, rest.ptr, before);
        buf_put_bytes(to, r.first->data);
        rest = bytes_of(rest.ptr + before, rest.len - before);
    }
    buf_put_bytes(to, rest);
}

/* Gives a buffer whose expansion is `input`. The bytes between two '|' are a large value, if there are any. */
static struct buf with_large_values(struct bytes input) {
    struct buf records = {0};
    for (size_t at = 0; at < input.len; at++) {
        const char *next = input.ptr + at + 1;
        const char *end = input.ptr[at] == '|' ? memchr(next, '|', input.len - at - 1) : NULL;
        buf_put_char(&records, input.ptr[at]);
        if (end == NULL || end == next)
            continue;
        struct blob *blob = blob_new_copy(bytes_of(next, (size_t)(end - next)));
        buf_put_ref(&records, blob, bytes_of(blob->data, (size_t)(end - next)));
        blob_release(blob);
        buf_put_char(&records, '|');
        at = (size_t)(end - input.ptr);
    }
    return records;
}

/* Gives the blocks and records that a reader accepts. */
static struct buf read_frames(struct bytes input, size_t piece) {
    struct buf all = {0};
    struct repl_frame_reader reader = {.id = ID, .on_block = on_block, .ctx = &all};
    for (size_t at = 0; at < input.len; at += piece) {
        repl_frames_feed(&reader, bytes_of(input.ptr + at, input.len - at < piece ? input.len - at : piece));
        struct buf part = repl_frames_take(&reader, repl_frames_records(&reader).text.len / 2);
        put_expanded(&all, buf_span_all(&part));
        buf_deinit(&part);
    }
    put_expanded(&all, repl_frames_records(&reader));
    repl_frames_deinit(&reader);
    return all;
}

static void check_frames(struct bytes input) {
    struct repl_frame_writer writer = {.id = ID};
    struct buf records = with_large_values(input), frames = {0}, wire = {0};
    if (input.len % 2 != 0 && input.len <= REPL_BLOCK_BYTES_MAX)
        repl_frames_put_blocks(&writer, input.len, 2 * input.len, input, &frames);
    else
        repl_frames_put(&writer, buf_span_all(&records), bytes_of(input.ptr, input.len % 8), &frames);
    put_expanded(&wire, buf_span_all(&frames));
    buf_deinit(&frames);
    buf_deinit(&records);
    size_t frame_bytes = wire.len;
    buf_put_bytes(&wire, input);
    struct buf whole = read_frames(buf_bytes(&wire), wire.len);
    struct buf split = read_frames(buf_bytes(&wire), 1 + input.len % 13);
    must(whole.len >= input.len && bytes_equal(buf_bytes(&whole), buf_bytes(&split)));
    wire.ptr[input.len * 31 % frame_bytes] ^= (char)(1 << input.len % 7);
    struct buf damaged = read_frames(buf_bytes(&wire), wire.len);
    must(damaged.len == 0);
    buf_deinit(&damaged);
    buf_deinit(&whole);
    buf_deinit(&split);
    buf_deinit(&wire);
}

/* Returns the number of pieces. The last one has all the rest. */
static unsigned split(struct bytes input, struct bytes separator, struct bytes *pieces, unsigned count_max) {
    unsigned count = 0;
    for (const char *at;
         count + 1 < count_max && (at = memmem(input.ptr, input.len, separator.ptr, separator.len));) {
        pieces[count] = bytes_of(input.ptr, (size_t)(at - input.ptr));
        input = bytes_of(at + separator.len, input.len - pieces[count++].len - separator.len);
    }
    pieces[count] = input;
    return count + 1;
}

static void check_descriptor(struct bytes input) {
    struct bytes argv[ARGS_MAX];
    struct repl_descriptor descriptor;
    struct buf text = {0};
    int argc = (int)split(input, BYTES_LIT(" "), argv, ARGS_MAX);
    if (!repl_descriptor_matches(argc, argv) || !repl_descriptor_parse(argc, argv, STREAMS_MAX, &descriptor))
        return;
    for (unsigned i = 0; i < descriptor.count; i++)
        must(descriptor.parts[i].stream < STREAMS_MAX && descriptor.parts[i].bytes != 0);
    repl_descriptor_put(&text, &descriptor);
    for (int i = 2; i < argc; i++)
        must(memmem(text.ptr, text.len, argv[i].ptr, argv[i].len) != NULL);
    buf_deinit(&text);
}

static void check_records(struct bytes input) {
    struct bytes records[STREAMS_MAX];
    struct buf_span spans[STREAMS_MAX], again[STREAMS_MAX];
    struct repl_summary sum = {0};
    struct buf merged = {0}, padded = {0};
    unsigned count = split(input, BYTES_LIT("||"), records, STREAMS_MAX);
    for (unsigned i = 0; i < count; i++)
        spans[i] = buf_span_plain(records[i]);
    repl_cut(spans, count);
    memcpy(again, spans, count * sizeof *spans);
    repl_cut(again, count);
    for (unsigned i = 0; i < count; i++) {
        struct repl_summary one = {0};
        must(again[i].text.len == spans[i].text.len && repl_summary_add_records(&one, spans[i]));
        repl_summary_add(&sum, &one);
    }
    struct repl_extent extent = repl_merge(repl_sink_of_buf(&merged), spans, count, 0);
    struct repl_extent estimate = repl_merge_estimate(&sum, 0);
    must(extent.bytes == (int64_t)merged.len && extent.bytes >= (int64_t)sum.command_bytes);
    if (repl_merge_into(repl_sink_of_buf(&padded), spans, count, &estimate))
        must((int64_t)padded.len == estimate.bytes);
    buf_deinit(&merged);
    buf_deinit(&padded);
}

/* The input is one command, in which each pair of '|' is replaced by a large value with the bytes between them. */
static void check_large_command(struct bytes input) {
    struct buf marked = with_large_values(input), command = {0};
    struct buf_ref_range values = buf_ref_range_of(buf_span_all(&marked));
    struct repl_record_args args = {0};
    for (size_t at = 0; at < marked.len; at++) {
        if (values.first != values.end && values.first->at == at + 1 && at + 2 < marked.len) {
            buf_put_ref(&command, values.first->blob, values.first->data);
            values.first++;
            at += 2;
        }
        buf_put_char(&command, marked.ptr[at]);
    }
    if (repl_record_parse_args(buf_span_all(&command), &args))
        must(args.argv.count != 0 && args.blobs.count == (command.refs != NULL ? command.refs->count : 0));
    repl_record_deinit_args(&args);
    buf_deinit(&command);
    buf_deinit(&marked);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct bytes input = size != 0 ? bytes_of(data, size) : BYTES_LIT("");
    check_frames(input);
    check_descriptor(input);
    check_records(input);
    check_large_command(input);
    return 0;
}
