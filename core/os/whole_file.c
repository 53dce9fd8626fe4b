/* whole_file.c: replaces a file by writing a temporary file, fsync and rename. The new file's permissions are no
 * wider than the old one's. A bind-mounted file cannot be renamed over, and is overwritten instead. */
#include "core/os/whole_file.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

bool whole_file_read(const char *path, struct buf *text) {
    FILE *file = fopen(path, "re");
    if (!file)
        return false;
    char block[4096];
    size_t got;
    while ((got = fread(block, 1, sizeof block, file)) > 0)
        buf_put(text, block, got);
    bool is_read = !ferror(file);
    fclose(file);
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

/* Makes a rename durable. Modifies `path`. EINVAL means that the file system cannot sync directories. */
static bool sync_parent(char *path) {
    int fd = open(dirname(path), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return false;
    int error = fsync(fd) == 0 ? 0 : errno;
    close(fd);
    errno = error;
    return error == 0 || error == EINVAL;
}

static bool replace_by_rename(const char *path, struct bytes text) {
    char temp_path[PATH_MAX];
    struct stat old;
    mode_t mode = stat(path, &old) == 0 ? old.st_mode & 0777 : 0644;
    int len = snprintf(temp_path, sizeof temp_path, "%s.%d.tmp", path, (int)getpid());
    if (len < 0 || (size_t)len >= sizeof temp_path) {
        errno = ENAMETOOLONG;
        return false;
    }
    int fd = open(temp_path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, mode);
    if (fd < 0)
        return false;
    bool is_done = write_all(fd, text) && fsync(fd) == 0;
    is_done = close(fd) == 0 && is_done;
    is_done = is_done && rename(temp_path, path) == 0;
    if (!is_done) {
        int why = errno;
        unlink(temp_path);
        errno = why;
    }
    return is_done && sync_parent(temp_path);
}

/* Space is reserved first, so that a full disk leaves the old text. Empty lines cover the rest of a longer old text, so
 * that the file is valid before it is truncated. */
static bool replace_in_place(const char *path, struct bytes text) {
    struct stat old;
    int fd = open(path, O_WRONLY | O_CLOEXEC);
    if (fd < 0)
        return false;
    bool is_done = fstat(fd, &old) == 0;
    struct buf padded = {0};
    buf_put_bytes(&padded, text);
    while (is_done && (off_t)padded.len < old.st_size)
        buf_put_char(&padded, '\n');
    is_done = is_done && (text.len == 0 || fallocate(fd, FALLOC_FL_KEEP_SIZE, 0, (off_t)text.len) == 0 ||
                          errno == EOPNOTSUPP);
    is_done =
        is_done && write_all(fd, buf_bytes(&padded)) && ftruncate(fd, (off_t)text.len) == 0 && fsync(fd) == 0;
    int why = errno;
    buf_deinit(&padded);
    close(fd);
    errno = why;
    return is_done;
}

static bool is_mount_point(const char *path) {
    struct statx st;
    return statx(AT_FDCWD, path, 0, 0, &st) == 0 && (st.stx_attributes & STATX_ATTR_MOUNT_ROOT);
}

bool whole_file_replace(const char *path, struct bytes text) {
    return is_mount_point(path) ? replace_in_place(path, text) : replace_by_rename(path, text);
}

/* Creates the missing directories above `path`, durably. */
static bool make_parents(const char *path) {
    char prefix[PATH_MAX];
    for (const char *end = path; (end = strchr(end + 1, '/')) != NULL;) {
        snprintf(prefix, sizeof prefix, "%.*s", (int)(end - path), path);
        if (access(prefix, F_OK) != 0 && (mkdir(prefix, 0750) != 0 || !sync_parent(prefix)))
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
    if ((why == ENOSPC || why == EDQUOT || why == EACCES || why == EPERM) && replace_in_place(path, text))
        return true;
    errno = why;
    return false;
}
