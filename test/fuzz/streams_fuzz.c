/* streams_fuzz.c: arbitrary bytes on shard streams and in their descriptors (ADR 149).
 *
 * The input is used as frames, which must not depend on how they are split and are refused with a changed bit; as
 * a descriptor, whose values must be in range; and as the records of several streams, separated by "||". What the cut
 * keeps of those is well-formed and stable, and can be merged. */
#include "cluster/replication/repl_cut.h"
#include "cluster/replication/repl_descriptor.h"
#include "cluster/replication/repl_frames.h"

enum { STREAMS_MAX = 4, ARGS_MAX = 16, ID = 7 };

static void on_block(void *ctx, ATTR_UNUSED uint64_t offset, ATTR_UNUSED uint64_t block_end,
                     struct buf data) {
    must(data.len != 0 && data.len <= REPL_BLOCK_BYTES_MAX);
    buf_put_bytes(ctx, buf_bytes(&data));
    buf_deinit(&data);
}

/* Gives the blocks and records that a reader accepts. */
static struct buf read_frames(struct bytes input, size_t piece) {
    struct buf all = {0};
    struct repl_frame_reader reader = {.id = ID, .on_block = on_block, .ctx = &all};
    for (size_t at = 0; at < input.len; at += piece) {
        repl_frames_feed(&reader, bytes_of(input.ptr + at, input.len - at < piece ? input.len - at : piece));
        struct buf part = repl_frames_take(&reader, repl_frames_records(&reader).len / 2);
        buf_put_bytes(&all, buf_bytes(&part));
        buf_deinit(&part);
    }
    buf_put_bytes(&all, repl_frames_records(&reader));
    repl_frames_deinit(&reader);
    return all;
}

static void check_frames(struct bytes input) {
    struct repl_frame_writer writer = {.id = ID};
    struct buf wire = {0};
    if (input.len % 2 != 0 && input.len <= REPL_BLOCK_BYTES_MAX)
        repl_frames_put_blocks(&writer, input.len, 2 * input.len, input, &wire);
    else
        repl_frames_put(&writer, input, &wire);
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
    struct bytes records[STREAMS_MAX], again[STREAMS_MAX];
    struct repl_summary sum = {0};
    struct buf merged = {0}, padded = {0};
    unsigned count = split(input, BYTES_LIT("||"), records, STREAMS_MAX);
    repl_cut(records, count);
    memcpy(again, records, count * sizeof *records);
    repl_cut(again, count);
    for (unsigned i = 0; i < count; i++) {
        struct repl_summary one = {0};
        must(again[i].len == records[i].len && repl_summary_add_records(&one, records[i]));
        repl_summary_add(&sum, &one);
    }
    struct repl_extent extent = repl_merge(repl_sink_of_buf(&merged), records, count, 0);
    struct repl_extent estimate = repl_merge_estimate(&sum, 0);
    must(extent.bytes == (int64_t)merged.len && extent.bytes >= (int64_t)sum.command_bytes);
    if (repl_merge_into(repl_sink_of_buf(&padded), records, count, &estimate))
        must((int64_t)padded.len == estimate.bytes);
    buf_deinit(&merged);
    buf_deinit(&padded);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct bytes input = size != 0 ? bytes_of(data, size) : BYTES_LIT("");
    check_frames(input);
    check_descriptor(input);
    check_records(input);
    return 0;
}
