/* keys_file.h: the *note* that makes the keys file of a warm restart valid (FORMATS.md, "Warm restart").
 *
 * The file begins with an RDB file. The note is in its trailer, unless a flash tier keeps it. The functions block. */
#pragma once

#include "core/io/io.h"

/* Two hashes of what the server would load without the keys file. A warm start requires those of the shutdown. */
struct keys_file_context {
    uint64_t settings; /* of the directives that choose the files, and the cluster's node ID */
    uint64_t files;    /* of the state of those files; 0 if there is no snapshot */
};

struct keys_file_note {
    struct keys_file_context context;
    uint64_t rdb_bytes, rdb_crc; /* of the RDB part */
    uint64_t dirty;              /* changes since the last snapshot */
    uint64_t is_only_copy;       /* 1 if neither a snapshot nor an AOF has the same keys */
};

/* Writes the trailer after the RDB part. */
enum err keys_file_write_note(struct io_fs *fs, int fd, const struct keys_file_note *note) ATTR_MUST_USE;

/* Returns false, and a zeroed note, if the trailer is unreadable or damaged, or if the file is a copy. */
bool keys_file_read_note(struct io_fs *fs, int fd, struct keys_file_note *note_out);
