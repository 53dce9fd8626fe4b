/* keys_file.c: the trailer's checksum is seeded with the identity of the file. So a copy that returns with a backup of
 * the directory is invalid, although nothing remembers that the original has been used. */
#include "persist/rdb/keys_file.h"

#include "core/base/keyhash.h"
#include "core/base/num.h"
#include "core/rdb/rdb_file_reader.h"
#include "core/rdb/rdb_format.h"

struct keys_trailer {
    struct io_fs_identity identity; /* version 0.3.0 has the end of the RDB part here */
    struct keys_file_note note;
    uint64_t checksum; /* of the note, seeded with identity.id */
};

static_assert(sizeof(struct keys_trailer) == 72, "the struct is the format");

static uint64_t keys_checksum(const struct keys_file_note *note, struct io_fs_identity identity) {
    return keyhash_hash(bytes_of(note, sizeof *note), identity.id);
}

enum err keys_file_write_note(struct io_fs *fs, int fd, const struct keys_file_note *note) {
    struct io_fs_identity identity = io_fs_identify(fs, fd);
    struct keys_trailer trailer = {identity, *note, keys_checksum(note, identity)};
    return io_fs_write(fs, fd, bytes_of(&trailer, sizeof trailer), note->rdb_bytes);
}

/* Version 0.3.0 did not store the identity, so this also tries each seed that it can have used for this file. */
static bool keys_is_own_trailer(const struct keys_trailer *trailer, struct io_fs_identity found) {
    const struct io_fs_identity stored[] = {trailer->identity, {.id = found.id}, {.id = found.inode}, {0}};
    for (size_t i = 0; i < COUNT_OF(stored); i++)
        if (trailer->checksum == keys_checksum(&trailer->note, stored[i]))
            return io_fs_is_same_file(stored[i], found);
    return false;
}

bool keys_file_read_note(struct io_fs *fs, int fd, struct keys_file_note *note_out) {
    struct keys_trailer trailer;
    uint64_t size;
    size_t got;
    bool is_valid = io_fs_size(fs, fd, &size) == ERR_OK && size >= sizeof trailer &&
                    io_fs_read(fs, fd, &trailer, sizeof trailer, size - sizeof trailer, &got) == ERR_OK &&
                    got == sizeof trailer && keys_is_own_trailer(&trailer, io_fs_identify(fs, fd));
    *note_out = is_valid ? trailer.note : (struct keys_file_note){0};
    return is_valid;
}

struct keys_source {
    struct io_fs *fs;
    int fd;
};

static enum err keys_read(void *ctx, void *to, size_t len, uint64_t offset, size_t *read_out) {
    const struct keys_source *source = ctx;
    return io_fs_read(source->fs, source->fd, to, len, offset, read_out);
}

bool keys_file_is_newer(struct io_fs *fs, int fd) {
    struct keys_source source = {fs, fd};
    struct rdb_file_reader f;
    uint64_t version = 0;
    rdb_file_open(&f, (struct rdb_source){keys_read, &source});
    while (rdb_file_next(&f) == RDB_ITEM_AUX)
        if (bytes_is_word(f.name.bytes, KEYS_FILE_VERSION_FIELD) && num_parse_uint(f.value.bytes, &version))
            break;
    bool is_newer = version > KEYS_FILE_VERSION || f.version > RDB_VERSION_NEWEST;
    rdb_file_close(&f);
    return is_newer;
}
