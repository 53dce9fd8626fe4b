/* whole_file_test.c: power cuts and a full disk while a file is overwritten in place. */
#include "core/base/min_max.h"
#include "core/io/io_fs_ops.h"
#include "core/os/whole_file.h"

#include <criterion/criterion.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

enum { SECTOR_BYTES = 512, IMAGES_MAX = 16 };

static struct disk {
    char path[32], crashed_path[32];
    size_t size_max;               /* a file cannot grow beyond this */
    struct buf images[IMAGES_MAX]; /* what was durable, in order */
    size_t image_count;
} disk = {.path = "/tmp/basalt-file-XXXXXX", .crashed_path = "/tmp/basalt-file-XXXXXX", .size_max = SIZE_MAX};

static void take_image(void) {
    cr_assert_lt(disk.image_count, IMAGES_MAX);
    struct buf *image = &disk.images[disk.image_count++];
    int fd = open(disk.path, O_RDONLY);
    image->len = 0;
    buf_commit(image, (size_t)read(fd, buf_room(image, 1 << 16), 1 << 16));
    close(fd);
}

/* Fails, so that the file is overwritten in place. */
static enum err refuse_rename(struct io_fs *fs, const char *from, const char *to) {
    (void)fs, (void)from, (void)to;
    return disk.size_max == SIZE_MAX ? ERR_ACCESS : ERR_NOSPACE;
}

static enum err note_fsync(struct io_fs *fs, int fd) {
    if (io_fs_check_name(fs, disk.path, fd) == ERR_OK)
        take_image();
    return ERR_OK;
}

static enum err write_what_fits([[maybe_unused]] struct io_fs *fs, int fd, struct bytes data,
                                uint64_t offset) {
    size_t len = offset < disk.size_max ? MIN_OF(data.len, disk.size_max - offset) : 0;
    cr_assert_eq(io_fs_write(io_fs_real(), fd, bytes_of(data.ptr, len), offset), ERR_OK);
    return len < data.len ? ERR_NOSPACE : ERR_OK;
}

static void set_up(void) {
    close(mkstemp(disk.path));
    close(mkstemp(disk.crashed_path));
}

static void tear_down(void) {
    unlink(disk.path);
    unlink(disk.crashed_path);
}

TestSuite(whole_file, .init = set_up, .fini = tear_down);

static void put_file(const char *path, struct bytes contents) {
    int fd = open(path, O_WRONLY);
    cr_assert(pwrite(fd, contents.ptr, contents.len, 0) == (ssize_t)contents.len &&
              ftruncate(fd, (off_t)contents.len) == 0);
    close(fd);
}

/* A text is `len` copies of a letter, perhaps followed by empty lines. */
struct text {
    char letter;
    size_t len;
};

static bool has_text(const char *path, struct text text) {
    struct buf found = {0};
    bool is_same = whole_file_read(io_fs_real(), path, &found) && found.len >= text.len;
    for (size_t i = 0; is_same && i < found.len; i++)
        is_same = found.ptr[i] == (i < text.len ? text.letter : '\n');
    buf_deinit(&found);
    return is_same;
}

static bool save(struct text text) {
    char letters[4096];
    memset(letters, text.letter, text.len);
    disk.image_count = 0;
    take_image();
    struct io_fs_ops ops = *io_fs_real()->ops;
    struct io_fs fs = {&ops, AT_FDCWD, &fs};
    ops.rename = refuse_rename;
    ops.fsync = note_fsync;
    ops.write = write_what_fits;
    bool is_saved = whole_file_save_state(&fs, disk.path, bytes_of(letters, text.len));
    return is_saved;
}

/* Stores the file that a power cut leaves between two images. The sectors in `mask` have been overwritten, and the
 * size is somewhere between the two. Returns false if `size` is not one that it can have. */
static bool cut_power(const struct buf *before, const struct buf *after, unsigned mask, size_t size) {
    char mixed[1 << 14];
    bool is_growing = size > before->len && size < after->len;
    if (size != before->len && size != after->len && !(is_growing && (size % 97 == 0 || size % 1000 < 20)))
        return false;
    for (size_t i = 0; i < size; i++) {
        bool is_new = i >= before->len || (i < after->len && (mask >> (i / SECTOR_BYTES % 3) & 1));
        mixed[i] = (is_new ? after : before)->ptr[i];
    }
    put_file(disk.crashed_path, bytes_of(mixed, size));
    return true;
}

static void save_with_power_cuts(struct text old, struct text new) {
    cr_assert(save(new) && has_text(disk.path, new));
    cr_assert_eq(disk.images[disk.image_count - 1].len, new.len);
    for (size_t i = 1; i < disk.image_count; i++)
        for (unsigned mask = 0; mask < 8; mask++)
            for (size_t size = 0; size < 1 << 14; size++)
                if (cut_power(&disk.images[i - 1], &disk.images[i], mask, size))
                    cr_assert(has_text(disk.crashed_path, old) || has_text(disk.crashed_path, new),
                              "fsync %zu, sectors %u, size %zu", i, mask, size);
}

Test(whole_file, a_power_cut_leaves_the_old_or_the_new_text) {
    const struct text texts[] = {{'a', 1000}, {'b', 2000}, {'c', 2000}, {'d', 1000}};
    cr_assert(save(texts[0]));
    for (size_t i = 1; i < COUNT_OF(texts); i++)
        save_with_power_cuts(texts[i - 1], texts[i]);
}

Test(whole_file, so_does_a_second_one_during_the_next_save) {
    const struct text old = {'a', 1000}, new = {'b', 2000};
    cr_assert(save(old) && save(new));
    size_t at = 1;
    while (disk.images[at].ptr[0] != new.letter)
        at++;
    cr_assert(cut_power(&disk.images[at - 1], &disk.images[at], 2, disk.images[at - 1].len));
    cr_assert_eq(rename(disk.crashed_path, disk.path), 0);
    close(creat(disk.crashed_path, 0600));
    save_with_power_cuts(new, (struct text){'c', 3000});
}

/* Not every file system can reserve space. */
Test(whole_file, a_full_disk_leaves_the_old_text_unless_the_new_one_fits) {
    const struct text old = {'a', 1000}, fitting = {'c', 1024};
    cr_assert(save(old));
    disk.size_max = 1024;
    cr_expect(!save((struct text){'b', 2000}) && has_text(disk.path, old));
    cr_expect(save(fitting) && has_text(disk.path, fitting));
}

Test(whole_file, zeros_are_not_taken_for_a_record) {
    struct buf found = {0};
    put_file(disk.path, BYTES_LIT("text\n\0\0\0"));
    cr_expect(whole_file_read(io_fs_real(), disk.path, &found) && found.len == 8);
    buf_deinit(&found);
}
