/* keys_file.c: the trailer's checksum is seeded with the identity of the file. So a copy that returns with a backup of
 * the directory is invalid, although nothing remembers that the original has been used. */
#include "persist/rdb/keys_file.h"

#include "core/base/keyhash.h"

struct keys_trailer {
    struct keys_file_note note;
    uint64_t checksum;
};

static_assert(sizeof(struct keys_trailer) == 56, "the struct is the format");

static uint64_t keys_checksum(const struct io_fs *fs, int fd, const struct keys_file_note *note) {
    return keyhash_hash(bytes_of(note, sizeof *note), io_fs_identify(fs, fd));
}

enum err keys_file_write_note(struct io_fs *fs, int fd, const struct keys_file_note *note) {
    struct keys_trailer trailer = {*note, keys_checksum(fs, fd, note)};
    return io_fs_write(fs, fd, bytes_of(&trailer, sizeof trailer), note->rdb_bytes);
}

bool keys_file_read_note(struct io_fs *fs, int fd, struct keys_file_note *note_out) {
    struct keys_trailer trailer;
    uint64_t size;
    size_t got;
    bool is_valid = io_fs_size(fs, fd, &size) == ERR_OK && size >= sizeof trailer &&
                    io_fs_read(fs, fd, &trailer, sizeof trailer, size - sizeof trailer, &got) == ERR_OK &&
                    got == sizeof trailer && trailer.checksum == keys_checksum(fs, fd, &trailer.note);
    *note_out = is_valid ? trailer.note : (struct keys_file_note){0};
    return is_valid;
}
