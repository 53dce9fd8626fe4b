/* keys_file.h: the *note* that makes the keys file of a warm restart valid (FORMATS.md, "Warm restart").
 *
 * The file begins with an RDB file. The note is in its trailer, unless a flash tier keeps it. The functions block. */
#pragma once

#include "core/io/io.h"

/* The version covers the RDB part with its types and fields, the note, a flash tier's token, table and records, and the
 * formats of an AOF beside them. Raise it if an earlier release cannot read any of these, and go on reading the earlier
 * versions: 2 is that of release 0.2, which has no split or zstd values and needs a flash tier. */
enum { KEYS_FILE_VERSION = 3, KEYS_FILE_VERSION_OLDEST = 2 };

/* In every version, this AUX field has that number in decimal, and only AUX fields precede it. Releases up to 0.3.0
 * lack it. */
#define KEYS_FILE_VERSION_FIELD "basalt-keys-version"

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

/* True if the start of the file shows a later version, whose note may be anywhere. */
bool keys_file_is_newer(struct io_fs *fs, int fd);

/* Writes the trailer after the RDB part. */
enum err keys_file_write_note(struct io_fs *fs, int fd, const struct keys_file_note *note) ATTR_MUST_USE;

/* Returns false, and a zeroed note, if the trailer is unreadable or damaged, or if the file is a copy. */
bool keys_file_read_note(struct io_fs *fs, int fd, struct keys_file_note *note_out);
