/* snapshot_frame.c: writes the RDB header and trailer. The header's checksum is combined like that of a block. */
#include "persist/rdb/snapshot_frame.h"

#include "core/base/crc64.h"
#include "persist/rdb/snapshot_writer.h"

void snapshot_frame_init(struct snapshot_frame *frame, const struct rdb_file_info *info, bool has_checksum) {
    struct rdb_writer w;
    *frame = (struct snapshot_frame){.version = RDB_VERSION_COMMON, .has_checksum = has_checksum};
    rdb_writer_init(&w, &frame->info, false);
    rdb_file_put_info(&w, info);
    frame->end = RDB_FILE_MAGIC_BYTES + frame->info.len;
}

void snapshot_frame_deinit(struct snapshot_frame *frame) {
    buf_deinit(&frame->info);
}

static enum err write_header(struct snapshot_frame *frame, struct io_fs *fs, int fd) {
    struct buf text;
    struct rdb_writer w;
    buf_init(&text);
    rdb_writer_init(&w, &text, false);
    rdb_file_put_magic(&w, frame->version);
    buf_put_bytes(&text, buf_bytes(&frame->info));
    frame->sum ^= snapshot_sum_of_block(crc64_feed(0, text.ptr, text.len), text.len);
    enum err e = io_fs_write(fs, fd, buf_bytes(&text), 0);
    buf_deinit(&text);
    return e;
}

static enum err write_end(struct snapshot_frame *frame, struct io_fs *fs, int fd) {
    struct buf text;
    struct rdb_writer w;
    buf_init(&text);
    rdb_writer_init(&w, &text, false);
    if (frame->has_checksum)
        rdb_file_put_end(&w, snapshot_sum_to_crc(frame->sum, frame->end));
    else
        rdb_file_put_end_no_checksum(&w);
    memcpy(&frame->crc, text.ptr + text.len - sizeof frame->crc, sizeof frame->crc);
    frame->bytes = frame->end + text.len;
    enum err e = io_fs_write(fs, fd, buf_bytes(&text), frame->end);
    buf_deinit(&text);
    return e;
}

enum err snapshot_frame_write(struct snapshot_frame *frame, struct io_fs *fs, int fd) {
    enum err e = write_header(frame, fs, fd);
    if (e == ERR_OK)
        e = write_end(frame, fs, fd);
    if (e == ERR_OK)
        e = io_fs_fsync(fs, fd);
    return e;
}
