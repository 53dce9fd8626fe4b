/* whole_file.c: replaces a file by writing a temporary file, fsync and rename. The new file's permissions are no
 * wider than the old one's. A bind-mounted file cannot be renamed over, and is overwritten instead, behind a
 * redo record (config_redo.h). */
#include "core/os/whole_file.h"

#include "core/config/config_redo.h"
#include "core/io/atomic_file.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <unistd.h>

/* Converts a result of core/io to the convention of this file: false, with errno set. */
static bool is_success(enum err e) {
    if (e != ERR_OK)
        errno = err_to_errno(e);
    return e == ERR_OK;
}

bool whole_file_read(struct io_fs *fs, const char *path, struct buf *text) {
    bool is_read = is_success(io_fs_read_file(fs, path, text));
    config_redo_apply(text);
    return is_read;
}

static bool replace_by_rename(struct io_fs *fs, const char *path, struct bytes text) {
    char temporary[PATH_MAX];
    struct atomic_file file = {.fs = fs, .path = path, .temporary = temporary, .kind = ATOMIC_FILE_KEEP_MODE};
    int len = snprintf(temporary, sizeof temporary, "%s.%d.tmp", path, (int)getpid());
    bool is_too_long = len < 0 || (size_t)len >= sizeof temporary;
    return is_success(is_too_long ? ERR_NAME_TOO_LONG : atomic_file_replace(&file, text));
}

static bool write_durably(struct io_fs *fs, int fd, struct bytes text, size_t offset) {
    return is_success(io_fs_write(fs, fd, text, offset)) && is_success(io_fs_fsync(fs, fd));
}

/* Appends empty lines, which leave a text valid, until it has `len` bytes. */
static void pad(struct buf *text, size_t len) {
    while (text->len < len)
        buf_put_char(text, '\n');
}

/* Writes `text` over the first `len` bytes, and cuts off what follows once that is durable. */
static bool overwrite(struct io_fs *fs, int fd, struct bytes text, size_t len) {
    struct buf padded = {0};
    buf_put_bytes(&padded, text);
    pad(&padded, len);
    bool is_done = write_durably(fs, fd, buf_bytes(&padded), 0) &&
                   is_success(io_fs_truncate(fs, fd, text.len)) && is_success(io_fs_fsync(fs, fd));
    buf_deinit(&padded);
    return is_done;
}

/* Durably appends to a file of `len` bytes, or leaves it as it was. */
static bool append(struct io_fs *fs, int fd, size_t len, struct bytes more) {
    if (write_durably(fs, fd, more, len))
        return true;
    int why = errno;
    (void)!io_fs_truncate(fs, fd, len);
    errno = why;
    return false;
}

static bool is_disk_full(int error) {
    return error == ENOSPC || error == EDQUOT;
}

/* Pads the old text, which has `len` bytes, to the length of the new `text`, and appends the redo record of the new
 * text. With `is_record_optional`, the record is left out if the disk has no room for it. */
static bool prepare_overwrite(struct io_fs *fs, int fd, size_t len, struct bytes text,
                              bool is_record_optional) {
    struct buf more = {0};
    pad(&more, text.len > len ? text.len - len : 0);
    size_t room = more.len;
    config_redo_put(&more, text);
    bool is_done = append(fs, fd, len, buf_bytes(&more)) || (is_record_optional && is_disk_full(errno) &&
                                                             append(fs, fd, len, bytes_of(more.ptr, room)));
    buf_deinit(&more);
    return is_done;
}

/* Replaces the file's text without a rename. It first completes or undoes an update that a crash has interrupted, so
 * that a file has at most one redo record. */
static bool replace_in_place(struct io_fs *fs, const char *path, struct bytes text, bool is_record_optional) {
    int fd;
    if (!is_success(io_fs_open(fs, path, O_WRONLY, 0, &fd)))
        return false;
    struct buf old = {0};
    bool is_done = is_success(io_fs_read_file(fs, path, &old));
    size_t record_at = config_redo_offset(buf_bytes(&old));
    if (is_done && record_at < old.len) {
        config_redo_apply(&old);
        is_done = overwrite(fs, fd, buf_bytes(&old), record_at);
    }
    is_done = is_done && prepare_overwrite(fs, fd, old.len, text, is_record_optional) &&
              overwrite(fs, fd, text, old.len);
    int why = errno;
    buf_deinit(&old);
    io_fs_close(fs, fd);
    errno = why;
    return is_done;
}

bool whole_file_replace(struct io_fs *fs, const char *path, struct bytes text) {
    return io_fs_is_mount_point(fs, path) ? replace_in_place(fs, path, text, false)
                                          : replace_by_rename(fs, path, text);
}

/* Creates the missing directories above `path`, durably. */
static bool make_parents(struct io_fs *fs, const char *path) {
    char prefix[PATH_MAX];
    for (const char *end = path; (end = strchr(end + 1, '/')) != NULL;) {
        snprintf(prefix, sizeof prefix, "%.*s", (int)(end - path), path);
        if (!io_fs_exists(fs, prefix) && (!is_success(io_fs_mkdir_with_mode(fs, prefix, 0750)) ||
                                          !is_success(atomic_file_sync_parent(fs, prefix))))
            return false;
    }
    return true;
}

bool whole_file_save_state(struct io_fs *fs, const char *path, struct bytes text) {
    if (whole_file_replace(fs, path, text))
        return true;
    int why = errno;
    if (why == ENOENT)
        return make_parents(fs, path) && whole_file_replace(fs, path, text);
    if ((is_disk_full(why) || why == EACCES || why == EPERM) && replace_in_place(fs, path, text, true))
        return true;
    errno = why;
    return false;
}
