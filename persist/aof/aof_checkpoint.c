/* aof_checkpoint.c: the file .NAME.checkpoint has two slots of 8 KiB, which are overwritten in turn.
 *
 * A checkpoint therefore costs one write and one fsync, and needs no free space. A power cut can tear only the slot
 * that is being written, on which nothing relies yet. A slot has these little-endian fields:
 *
 *   offset    width
 *   0         8       CRC-64 of the remaining fields
 *   8         8       serial number, from 1; its lowest bit is the slot's index
 *   16        4       N, the number of segments
 *   20        4       T, the length of the text
 *   24        8 * N   the end of each segment
 *   24 + 8N   T       the text */
#include "persist/aof/aof_checkpoint.h"

#include "core/base/digest/crc64.h"
#include "core/io/atomic_file.h"

#include <endian.h>
#include <fcntl.h>
#include <stdio.h>

enum { CHECKPOINT_SLOT_BYTES = 8192, CHECKPOINT_SLOTS = 2 };

struct checkpoint_slot {
    uint64_t crc, serial;
    uint32_t count, text_bytes;
    uint64_t words[CHECKPOINT_SLOT_BYTES / sizeof(uint64_t) - 3]; /* the ends, and then the text */
};

_Static_assert(offsetof(struct checkpoint_slot, words[SHARDS_MAX]) + AOF_CHECKPOINT_TEXT_MAX <=
                   CHECKPOINT_SLOT_BYTES,
               "the largest checkpoint fits its slot");

static void checkpoint_path(const struct manifest_location *location, char *path_out) {
    snprintf(path_out, MANIFEST_PATH_MAX, "%s/.%s.checkpoint", location->dir, location->name);
}

static enum err checkpoint_open(const struct manifest_location *location, int flags, int *fd_out) {
    char path[MANIFEST_PATH_MAX];
    checkpoint_path(location, path);
    return io_fs_open(location->fs, path, flags, 0644, fd_out);
}

static size_t checkpoint_size(const struct checkpoint_slot *slot) {
    return offsetof(struct checkpoint_slot, words) + le32toh(slot->count) * sizeof(uint64_t) +
           le32toh(slot->text_bytes);
}

static uint64_t checkpoint_crc(const struct checkpoint_slot *slot) {
    return htole64(
        crc64_feed(0, (const char *)slot + sizeof slot->crc, checkpoint_size(slot) - sizeof slot->crc));
}

/* Returns NULL if no slot is valid. */
static const struct checkpoint_slot *checkpoint_find_latest(const struct checkpoint_slot *slots) {
    const struct checkpoint_slot *latest = NULL;
    for (const struct checkpoint_slot *slot = slots; slot < slots + CHECKPOINT_SLOTS; slot++)
        if (le64toh(slot->serial) > (latest != NULL ? le64toh(latest->serial) : 0) &&
            le32toh(slot->count) <= SHARDS_MAX && le32toh(slot->text_bytes) <= AOF_CHECKPOINT_TEXT_MAX &&
            slot->crc == checkpoint_crc(slot))
            latest = slot;
    return latest;
}

enum err aof_checkpoint_open(const struct manifest_location *location, struct aof_checkpoint *file_out) {
    struct checkpoint_slot slots[CHECKPOINT_SLOTS] = {0};
    size_t got;
    int fd;
    *file_out = (struct aof_checkpoint){.fd = -1};
    enum err e = checkpoint_open(location, O_RDWR | O_CREAT, &fd);
    if (e != ERR_OK)
        return e;
    e = io_fs_read(location->fs, fd, slots, sizeof slots, 0, &got);
    if (e == ERR_OK && got < sizeof slots)
        e = io_fs_write(location->fs, fd, bytes_of((char *)slots + got, sizeof slots - got), got);
    if (e == ERR_OK) /* after a process crash, the latest slot may be only in the page cache */
        e = io_fs_fsync(location->fs, fd);
    if (e == ERR_OK)
        e = io_fs_sync_dir(location->fs, location->dir);
    const struct checkpoint_slot *latest = checkpoint_find_latest(slots);
    if (e == ERR_OK)
        *file_out = (struct aof_checkpoint){fd, latest != NULL ? le64toh(latest->serial) : 0};
    else
        io_fs_close(location->fs, fd);
    return e;
}

uint64_t aof_checkpoint_encode(struct aof_checkpoint *file, const struct aof_checkpoint_ends *ends,
                               struct bytes text, struct buf *data) {
    must(text.len <= AOF_CHECKPOINT_TEXT_MAX);
    file->serial++;
    struct checkpoint_slot slot = {.serial = htole64(file->serial),
                                   .count = htole32(ends->count),
                                   .text_bytes = htole32((uint32_t)text.len)};
    for (unsigned k = 0; k < ends->count; k++)
        slot.words[k] = htole64(ends->segments[k]);
    memcpy(&slot.words[ends->count], text.ptr, text.len);
    slot.crc = checkpoint_crc(&slot);
    data->len = 0;
    buf_put(data, &slot, checkpoint_size(&slot));
    return file->serial % CHECKPOINT_SLOTS * CHECKPOINT_SLOT_BYTES;
}

enum err aof_checkpoint_write(const struct manifest_location *location,
                              const struct aof_checkpoint_ends *ends, struct bytes text) {
    struct aof_checkpoint file;
    struct buf data = {0};
    enum err e = aof_checkpoint_open(location, &file);
    if (e != ERR_OK)
        return e;
    uint64_t offset = aof_checkpoint_encode(&file, ends, text, &data);
    e = io_fs_write(location->fs, file.fd, buf_bytes(&data), offset);
    if (e == ERR_OK)
        e = io_fs_fsync(location->fs, file.fd);
    io_fs_close(location->fs, file.fd);
    buf_deinit(&data);
    return e;
}

enum err aof_checkpoint_read(const struct manifest_location *location, const struct aof_checkpoint_ends *ends,
                             struct buf *text) {
    struct checkpoint_slot slots[CHECKPOINT_SLOTS] = {0};
    size_t got;
    int fd;
    enum err e = checkpoint_open(location, O_RDONLY, &fd);
    if (e != ERR_OK)
        return e;
    e = io_fs_read(location->fs, fd, slots, sizeof slots, 0, &got);
    io_fs_close(location->fs, fd);
    const struct checkpoint_slot *latest = checkpoint_find_latest(slots);
    if (e != ERR_OK || latest == NULL)
        return e != ERR_OK ? e : ERR_CORRUPT;
    /* Another number of segments means another generation, which any of its segments shows. */
    for (unsigned k = 0; k < le32toh(latest->count); k++)
        if (ends->segments[k % ends->count] < le64toh(latest->words[k]))
            return ERR_TRUNCATED;
    buf_put(text, &latest->words[le32toh(latest->count)], le32toh(latest->text_bytes));
    return ERR_OK;
}

bool aof_checkpoint_exists(const struct manifest_location *location) {
    int fd;
    if (checkpoint_open(location, O_RDONLY, &fd) != ERR_OK)
        return false;
    io_fs_close(location->fs, fd);
    return true;
}

enum err aof_checkpoint_remove(const struct manifest_location *location) {
    char path[MANIFEST_PATH_MAX];
    checkpoint_path(location, path);
    enum err e = io_fs_unlink(location->fs, path);
    if (e == ERR_OK || e == ERR_NOTFOUND) /* an earlier call may have failed after its unlink */
        e = atomic_file_sync_parent(location->fs, path);
    return e == ERR_NOTFOUND ? ERR_OK : e;
}
