/* journal_file.c: encodes the commit journal, and reduces it to one patch per segment.
 *
 * A block is a frame (segment.h), so it is valid as a whole or not at all. The file is reused from its start, so the
 * newest block may be followed by older ones, which have lower numbers. Reading continues after an invalid block: only
 * the last second's blocks are needed, and damage to an earlier one must not hide them.
 *
 * Example: the records of one segment hold its bytes 100-200, 200-250, 900-950 and 950-990. The gap shows that the
 * segment was fsynced up to 900, so its patch is 900-990. */
#include "persist/aof/journal_file.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"

#include <endian.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>

/* Little-endian. The record's bytes follow. */
struct journal_record {
    uint64_t offset;
    uint32_t bytes;
    uint32_t shard;
};

void journal_file_path(const struct manifest_location *location, const struct manifest_generation *g,
                       char *path_out) {
    snprintf(path_out, MANIFEST_PATH_MAX, "%s/%s.%" PRIu64 JOURNAL_FILE_SUFFIX, location->dir, location->name,
             g->number);
}

/* The ID differs from that of segment 0, or a frame inside an old record could pass for a block. */
uint64_t journal_file_id(const struct manifest_generation *g) {
    return ~g->segments[0].id;
}

void journal_file_put_record(struct buf *records, unsigned shard, uint64_t offset, struct bytes frames) {
    must(frames.len <= JOURNAL_FILE_BYTES_MAX);
    struct journal_record record = {htole64(offset), htole32((uint32_t)frames.len), htole32(shard)};
    buf_put(records, &record, sizeof record);
    buf_put_bytes(records, frames);
}

void journal_file_put_block(struct buf *to, uint64_t id, uint64_t number, struct bytes records) {
    struct segment_frame frame = {.kind = SEGMENT_EFFECTS, .is_always = true, .seq = number};
    segment_put_frame(to, id, &frame, records);
}

/* Adds a block's records to the patches. Returns false at a malformed record. */
static bool journal_parse_records(struct bytes rest, struct segment_patch *patches, unsigned count) {
    struct journal_record record;
    while (rest.len >= sizeof record) {
        memcpy(&record, rest.ptr, sizeof record);
        struct bytes frames = bytes_of(rest.ptr + sizeof record, le32toh(record.bytes));
        uint64_t offset = le64toh(record.offset);
        if (le32toh(record.shard) >= count || frames.len > rest.len - sizeof record || offset > INT64_MAX)
            return false;
        struct segment_patch *patch = &patches[le32toh(record.shard)];
        if (offset != patch->offset + patch->frames.len) {
            patch->offset = offset;
            patch->frames.len = 0;
        }
        buf_put_bytes(&patch->frames, frames);
        rest = bytes_of(frames.ptr + frames.len, rest.len - sizeof record - frames.len);
    }
    return rest.len == 0;
}

static void journal_parse_blocks(struct bytes file, const struct manifest_generation *g,
                                 struct segment_patch *patches) {
    const char *at = file.ptr, *end = file.ptr + file.len;
    uint64_t last = 0, budget = file.len * SEGMENT_SEARCH_FACTOR;
    while ((at = memchr(at, '#', (size_t)(end - at))) != NULL) {
        struct bytes rest = bytes_of(at, (size_t)(end - at));
        struct segment_frame block;
        size_t line_bytes;
        at++;
        if (segment_parse_frame(rest, &block, &line_bytes) != SEGMENT_LINE || block.seq <= last ||
            block.payload_bytes > MIN_OF(rest.len - line_bytes, budget))
            continue;
        struct bytes records = bytes_of(rest.ptr + line_bytes, (size_t)block.payload_bytes);
        budget -= records.len;
        if (!segment_verify(journal_file_id(g), bytes_of(rest.ptr, line_bytes), records) ||
            !journal_parse_records(records, patches, g->shard_count))
            continue;
        last = block.seq;
        at = records.ptr + records.len;
    }
}

enum err journal_file_read(const struct manifest_location *location, const struct manifest_generation *g,
                           struct segment_patch **patches_out) {
    char path[MANIFEST_PATH_MAX];
    uint64_t size;
    int fd;
    *patches_out = mem_zalloc(g->shard_count * sizeof **patches_out);
    if (g->segments[0].is_closed)
        return ERR_OK;
    journal_file_path(location, g, path);
    enum err e = io_fs_open(location->fs, path, O_RDONLY | O_NONBLOCK, 0, &fd);
    if (e != ERR_OK)
        return e == ERR_NOTFOUND ? ERR_OK : e;
    e = io_fs_size(location->fs, fd, &size);
    if (e == ERR_OK && size != 0) {
        size_t len = MIN_OF(size, JOURNAL_FILE_BYTES_MAX);
        char *data = mem_alloc(len);
        e = io_fs_read(location->fs, fd, data, len, 0, &len);
        if (e == ERR_OK)
            journal_parse_blocks(bytes_of(data, len), g, *patches_out);
        mem_free(data);
    }
    io_fs_close(location->fs, fd);
    return e;
}

void journal_file_free_patches(struct segment_patch *patches, unsigned count) {
    for (unsigned k = 0; patches != NULL && k < count; k++)
        buf_deinit(&patches[k].frames);
    mem_free(patches);
}

enum err journal_file_remove(const struct manifest_location *location, const struct manifest_generation *g) {
    char path[MANIFEST_PATH_MAX];
    journal_file_path(location, g, path);
    enum err e = io_fs_unlink(location->fs, path);
    return e == ERR_OK || e == ERR_NOTFOUND ? io_fs_sync_dir(location->fs, location->dir) : e;
}
