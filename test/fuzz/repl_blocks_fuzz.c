/* repl_blocks_fuzz.c: snapshot blocks on a shard stream. Each 4 bytes of input describe a frame with a valid checksum:
 * its kind, number, offset and size. Blocks must be within their limits, precede all records, and not depend on how the
 * bytes are split. The input is also read as it is. */
#include "cluster/replication/repl_frames.h"

static void on_block(void *ctx, uint64_t offset, uint64_t block_end, struct buf data) {
    must(offset + data.len <= block_end);
    must(data.len != 0 && data.len <= REPL_BLOCK_BYTES_MAX && offset <= INT64_MAX - data.len);
    *(uint64_t *)ctx += repl_frames_range_sum(offset, data.len);
    buf_deinit(&data);
}

static uint64_t run(struct bytes stream, size_t piece) {
    uint64_t sum = 0;
    struct repl_frame_reader reader = {.on_block = on_block, .ctx = &sum};
    for (size_t at = 0; at < stream.len; at += piece) {
        uint64_t before = sum;
        bool has_records = repl_frames_records(&reader).text.len != 0;
        repl_frames_feed(&reader,
                         bytes_of(stream.ptr + at, stream.len - at < piece ? stream.len - at : piece));
        must(!has_records || sum == before);
    }
    sum += repl_frames_records(&reader).text.len + (reader.error != NULL);
    repl_frames_deinit(&reader);
    return sum;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    static const char zeros[REPL_BLOCK_BYTES_MAX + 1];
    struct buf stream = {0};
    uint64_t seqs[3] = {0};
    for (size_t at = 0; at + 4 <= size && stream.len < 4 * sizeof zeros; at += 4) {
        struct segment_frame frame = {.kind = (enum segment_kind)(data[at] % 3),
                                      .seq = seqs[data[at] % 3] +=
                                      data[at + 1] % 8 ? 1 : data[at + 1] / 8 % 3,
                                      .txn_id = (uint64_t)data[at + 2] << (data[at + 2] % 64),
                                      .participants = {{((uint64_t)1 << data[at] / 4) + data[at + 2]}}};
        size_t bytes = data[at + 3] < 254 ? data[at + 3] : sizeof zeros + data[at + 3] - 255;
        segment_put_frame(&stream, 0, &frame, bytes_of(zeros, bytes));
    }
    must(run(buf_bytes(&stream), stream.len) == run(buf_bytes(&stream), 7 + size % 97));
    must(run(bytes_of(data, size), size) == run(bytes_of(data, size), 1 + size % 13));
    buf_deinit(&stream);
    return 0;
}
