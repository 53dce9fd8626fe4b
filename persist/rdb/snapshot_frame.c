/* snapshot_frame.c: writes the RDB header and trailer. The header's checksum is combined like that of a block. */
#include "persist/rdb/snapshot_frame.h"

#include "core/base/digest/crc64.h"
#include "core/base/min_max.h"
#include "persist/rdb/rdb_index.h"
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
    buf_deinit(&frame->late_info);
    buf_deinit(&frame->index);
}

void snapshot_frame_add_writer(struct snapshot_frame *frame, const struct snapshot_writer *writer) {
    frame->sum ^= writer->sum;
    frame->version = MAX_OF(frame->version, writer->version);
    buf_put_bytes(&frame->index, buf_bytes(&writer->index));
}

void snapshot_frame_put_header(struct snapshot_frame *frame, struct buf *out) {
    struct rdb_writer w;
    size_t start = out->len;
    rdb_writer_init(&w, out, false);
    rdb_file_put_magic(&w, frame->version);
    buf_put_bytes(out, buf_bytes(&frame->info));
    frame->sum ^= snapshot_sum_of_block(crc64_feed(0, out->ptr + start, out->len - start), out->len - start);
}

void snapshot_frame_put_trailer(struct snapshot_frame *frame, struct buf *out) {
    struct rdb_writer w;
    size_t start = out->len;
    uint64_t crc = snapshot_sum_to_crc(frame->sum, frame->end);
    rdb_index_put(out, buf_bytes(&frame->index), frame->end);
    buf_put_bytes(out, buf_bytes(&frame->late_info));
    rdb_index_put_locator(out, frame->end);
    if (out->len != start)
        crc = crc64_feed(crc, out->ptr + start, out->len - start);
    rdb_writer_init(&w, out, false);
    if (frame->has_checksum)
        rdb_file_put_end(&w, crc);
    else
        rdb_file_put_end_no_checksum(&w);
    memcpy(&frame->crc, out->ptr + out->len - sizeof frame->crc, sizeof frame->crc);
    frame->bytes = frame->end + out->len - start;
}

/* Detects a file that another program emptied while it was being written, which is a common way to free a disk. Later
 * writes restore the file's size, but leave zeros in place of the earlier blocks. */
static enum err check_first_block(const struct snapshot_frame *frame, struct io_fs *fs, int fd) {
    uint64_t offset = RDB_FILE_MAGIC_BYTES + frame->info.len;
    uint8_t opcode = 0;
    size_t got;
    if (offset == frame->end)
        return ERR_OK;
    enum err e = io_fs_read(fs, fd, &opcode, 1, offset, &got);
    return e == ERR_OK && opcode != RDB_OP_SELECT_DB ? ERR_TRUNCATED : e;
}

enum err snapshot_frame_write_unsynced(struct snapshot_frame *frame, struct io_fs *fs, int fd) {
    struct buf text = {0};
    snapshot_frame_put_header(frame, &text);
    enum err e = io_fs_write(fs, fd, buf_bytes(&text), 0);
    text.len = 0;
    snapshot_frame_put_trailer(frame, &text);
    if (e == ERR_OK)
        e = io_fs_write(fs, fd, buf_bytes(&text), frame->end);
    buf_deinit(&text);
    return e;
}

enum err snapshot_frame_write(struct snapshot_frame *frame, struct io_fs *fs, int fd) {
    enum err e = snapshot_frame_write_unsynced(frame, fs, fd);
    if (e == ERR_OK)
        e = io_fs_fsync(fs, fd);
    return e == ERR_OK ? check_first_block(frame, fs, fd) : e;
}

enum err snapshot_frame_write_atomic(struct snapshot_frame *frame, struct atomic_file *file) {
    enum err e = snapshot_frame_write_unsynced(frame, file->fs, file->fd);
    if (e == ERR_OK)
        e = atomic_file_sync(file);
    return e == ERR_OK ? check_first_block(frame, file->fs, file->fd) : e;
}
