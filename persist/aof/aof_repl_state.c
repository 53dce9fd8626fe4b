/* aof_repl_state.c: the file .NAME.replication holds the opaque state, followed by a CRC64.
 *
 * A shutdown writes it in place, without a temporary file. A torn file fails its checksum, which only costs a full
 * sync. */
#include "persist/aof/aof_repl_state.h"

#include "core/base/digest/crc64.h"
#include "core/io/atomic_file.h"

#include <fcntl.h>
#include <stdio.h>

void aof_repl_state_path(const struct manifest_location *location, char *path_out) {
    snprintf(path_out, MANIFEST_PATH_MAX, "%s/.%s.replication", location->dir, location->name);
}

static enum err checksum(const struct manifest_location *location, struct bytes state, uint64_t *crc_out) {
    struct manifest manifest = {0};
    char why[256], path[MANIFEST_PATH_MAX];
    enum err e = manifest_read(location, &manifest, why, sizeof why);
    *crc_out = crc64_feed(0, state.ptr, state.len);
    for (unsigned k = 0; e == ERR_OK && k < manifest.generations[manifest.count - 1].shard_count; k++) {
        const struct manifest_generation *newest = &manifest.generations[manifest.count - 1];
        uint64_t id_and_size[2] = {newest->segments[k].id, 0};
        int fd;
        manifest_segment_path(location, newest, k, path);
        if ((e = io_fs_open(location->fs, path, O_RDONLY, 0, &fd)) != ERR_OK)
            break;
        e = io_fs_size(location->fs, fd, &id_and_size[1]);
        io_fs_close(location->fs, fd);
        *crc_out = crc64_feed(*crc_out, id_and_size, sizeof id_and_size);
    }
    manifest_deinit(&manifest);
    return e;
}

enum err aof_repl_state_write(const struct manifest_location *location, struct bytes state) {
    char path[MANIFEST_PATH_MAX];
    uint64_t crc;
    int fd;
    aof_repl_state_path(location, path);
    enum err e = checksum(location, state, &crc);
    if (e != ERR_OK ||
        (e = io_fs_open(location->fs, path, O_WRONLY | O_CREAT | O_TRUNC, 0644, &fd)) != ERR_OK)
        return e;
    e = io_fs_write(location->fs, fd, state, 0);
    if (e == ERR_OK)
        e = io_fs_write(location->fs, fd, bytes_of(&crc, sizeof crc), state.len);
    if (e == ERR_OK)
        e = io_fs_fsync(location->fs, fd);
    io_fs_close(location->fs, fd);
    return e == ERR_OK ? io_fs_sync_dir(location->fs, location->dir) : e;
}

enum err aof_repl_state_remove(const struct manifest_location *location) {
    char path[MANIFEST_PATH_MAX];
    aof_repl_state_path(location, path);
    enum err e = io_fs_unlink(location->fs, path);
    if (e == ERR_NOTFOUND)
        return ERR_OK;
    return e == ERR_OK ? atomic_file_sync_parent(location->fs, path) : e;
}

static bool is_valid_state(const struct manifest_location *location, struct bytes state) {
    uint64_t stored, crc;
    memcpy(&stored, state.ptr + state.len, sizeof stored);
    return checksum(location, state, &crc) == ERR_OK && crc == stored;
}

bool aof_repl_state_peek(const struct manifest_location *location, uint32_t *head_out) {
    char path[MANIFEST_PATH_MAX];
    size_t got = 0;
    int fd;
    *head_out = 0;
    aof_repl_state_path(location, path);
    if (io_fs_open(location->fs, path, O_RDONLY, 0, &fd) != ERR_OK)
        return false;
    enum err e = io_fs_read(location->fs, fd, head_out, sizeof *head_out, 0, &got);
    io_fs_close(location->fs, fd);
    return e == ERR_OK && got == sizeof *head_out;
}

void aof_repl_state_read(const struct manifest_location *location, struct buf *state_out) {
    char path[MANIFEST_PATH_MAX];
    uint64_t size = 0;
    size_t got = 0;
    int fd;
    aof_repl_state_path(location, path);
    if (io_fs_open(location->fs, path, O_RDONLY, 0, &fd) != ERR_OK)
        return;
    bool is_read = io_fs_size(location->fs, fd, &size) == ERR_OK && size > sizeof(uint64_t) &&
                   io_fs_read(location->fs, fd, buf_room(state_out, size), size, 0, &got) == ERR_OK &&
                   got == size;
    io_fs_close(location->fs, fd);
    state_out->len = is_read ? got - sizeof(uint64_t) : 0;
    if (!is_read || !is_valid_state(location, buf_bytes(state_out)))
        buf_deinit(state_out);
}
