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
#include <sys/stat.h>
#include <unistd.h>

static bool read_all(const char *path, struct buf *text) {
    FILE *file = fopen(path, "re");
    if (!file)
        return false;
    char block[4096];
    while (!feof(file) && !ferror(file))
        buf_put(text, block, fread(block, 1, sizeof block, file));
    bool is_read = !ferror(file);
    fclose(file);
    return is_read;
}

bool whole_file_read(const char *path, struct buf *text) {
    bool is_read = read_all(path, text);
    config_redo_apply(text);
    return is_read;
}

static bool write_all(int fd, struct bytes text) {
    while (text.len > 0) {
        ssize_t written = write(fd, text.ptr, text.len);
        if (written < 0 && errno == EINTR)
            continue;
        if (written < 0)
            return false;
        text = bytes_of(text.ptr + written, text.len - (size_t)written);
    }
    return true;
}

/* Converts a result of core/io to the convention of this file: false, with errno set. */
static bool is_success(enum err e) {
    if (e != ERR_OK)
        errno = err_to_errno(e);
    return e == ERR_OK;
}

static bool replace_by_rename(const char *path, struct bytes text) {
    char temporary[PATH_MAX];
    struct atomic_file file = {
        .fs = io_fs_real(), .path = path, .temporary = temporary, .kind = ATOMIC_FILE_KEEP_MODE};
    int len = snprintf(temporary, sizeof temporary, "%s.%d.tmp", path, (int)getpid());
    bool is_too_long = len < 0 || (size_t)len >= sizeof temporary;
    return is_success(is_too_long ? ERR_NAME_TOO_LONG : atomic_file_replace(&file, text));
}

static bool write_at(int fd, size_t offset, struct bytes text) {
    return lseek(fd, (off_t)offset, SEEK_SET) >= 0 && write_all(fd, text);
}

/* Appends empty lines, which leave a text valid, until it has `len` bytes. */
static void pad(struct buf *text, size_t len) {
    while (text->len < len)
        buf_put_char(text, '\n');
}

/* Writes `text` over the first `len` bytes, and cuts off what follows once that is durable. */
static bool overwrite(int fd, struct bytes text, size_t len) {
    struct buf padded = {0};
    buf_put_bytes(&padded, text);
    pad(&padded, len);
    bool is_done = write_at(fd, 0, buf_bytes(&padded)) && fsync(fd) == 0 &&
                   ftruncate(fd, (off_t)text.len) == 0 && fsync(fd) == 0;
    buf_deinit(&padded);
    return is_done;
}

/* Durably appends to a file of `len` bytes, or leaves it as it was. */
static bool append(int fd, size_t len, struct bytes more) {
    if (write_at(fd, len, more) && fsync(fd) == 0)
        return true;
    int why = errno;
    (void)!ftruncate(fd, (off_t)len);
    errno = why;
    return false;
}

static bool is_disk_full(int error) {
    return error == ENOSPC || error == EDQUOT;
}

/* Pads the old text, which has `len` bytes, to the length of the new `text`, and appends the redo record of the new
 * text. With `is_record_optional`, the record is left out if the disk has no room for it. */
static bool prepare_overwrite(int fd, size_t len, struct bytes text, bool is_record_optional) {
    struct buf more = {0};
    pad(&more, text.len > len ? text.len - len : 0);
    size_t room = more.len;
    config_redo_put(&more, text);
    bool is_done = append(fd, len, buf_bytes(&more)) ||
                   (is_record_optional && is_disk_full(errno) && append(fd, len, bytes_of(more.ptr, room)));
    buf_deinit(&more);
    return is_done;
}

/* Replaces the file's text without a rename. It first completes or undoes an update that a crash has interrupted, so
 * that a file has at most one redo record. */
static bool replace_in_place(const char *path, struct bytes text, bool is_record_optional) {
    int fd = open(path, O_WRONLY | O_CLOEXEC);
    if (fd < 0)
        return false;
    struct buf old = {0};
    bool is_done = read_all(path, &old);
    size_t record_at = config_redo_offset(buf_bytes(&old));
    if (is_done && record_at < old.len) {
        config_redo_apply(&old);
        is_done = overwrite(fd, buf_bytes(&old), record_at);
    }
    is_done =
        is_done && prepare_overwrite(fd, old.len, text, is_record_optional) && overwrite(fd, text, old.len);
    int why = errno;
    buf_deinit(&old);
    close(fd);
    errno = why;
    return is_done;
}

static bool is_mount_point(const char *path) {
    struct statx st;
    return statx(AT_FDCWD, path, 0, 0, &st) == 0 && (st.stx_attributes & STATX_ATTR_MOUNT_ROOT);
}

bool whole_file_replace(const char *path, struct bytes text) {
    return is_mount_point(path) ? replace_in_place(path, text, false) : replace_by_rename(path, text);
}

/* Creates the missing directories above `path`, durably. */
static bool make_parents(const char *path) {
    char prefix[PATH_MAX];
    for (const char *end = path; (end = strchr(end + 1, '/')) != NULL;) {
        snprintf(prefix, sizeof prefix, "%.*s", (int)(end - path), path);
        if (access(prefix, F_OK) != 0 &&
            (mkdir(prefix, 0750) != 0 || !is_success(atomic_file_sync_parent(io_fs_real(), prefix))))
            return false;
    }
    return true;
}

bool whole_file_save_state(const char *path, struct bytes text) {
    if (whole_file_replace(path, text))
        return true;
    int why = errno;
    if (why == ENOENT)
        return make_parents(path) && whole_file_replace(path, text);
    if ((is_disk_full(why) || why == EACCES || why == EPERM) && replace_in_place(path, text, true))
        return true;
    errno = why;
    return false;
}
