/* manifest.h: the manifest, which lists the files of the AOF (docs/internals/FORMATS.md, "Manifest").
 *
 * A generation is a set of segments, one per shard. Starting with a different placement (the shard count, and which
 * keys go to which shard) begins a new generation; older ones are closed and are replayed first. An AOF rewrite also
 * begins a generation, then replaces the older ones with a base: an RDB file of the data set at the start of that
 * generation. Only files listed in the manifest are loaded.
 *
 * Owner: one thread. `why` receives one line without a newline. */
#pragma once

#include "core/base/buf.h"
#include "core/base/err.h"
#include "core/base/placement.h"
#include "core/base/shard_set.h"
#include "core/io/io.h"

enum { MANIFEST_PATH_MAX = 4096 };

struct manifest_segment {
    uint64_t id;         /* random; also in the segment's header */
    bool is_closed;      /* no more frames will be appended */
    uint64_t end_bytes;  /* if closed: file size */
    uint64_t end_frames; /* if closed: seq of the last frame */
};

/* A commit journal that the segments may depend on (journal_file.h). */
struct manifest_journal {
    uint64_t id;    /* random; also in the journal's header. 0: no journal is listed */
    uint64_t bytes; /* size of the file */
};

struct manifest_generation {
    uint64_t number; /* consecutive; starts at 1 if there is no base */
    unsigned shard_count;
    struct placement placement;        /* of the keys in the segments */
    struct manifest_segment *segments; /* shard_count elements */
    struct manifest_journal journal;   /* only in the last generation */
};

struct manifest_base {
    uint64_t number; /* the generation that follows it; 0: no base */
    uint64_t bytes;  /* size of the file */
    uint64_t crc;    /* checksum in the RDB trailer */
};

struct manifest {
    struct manifest_base base;
    struct manifest_generation *generations;
    size_t count;
};

/* The location of an AOF. Borrows its fields. */
struct manifest_location {
    struct io_fs *fs;
    const char *dir;  /* appenddirname; "." for the working directory */
    const char *name; /* appendfilename: the prefix of all file names */
};

/* Adds a generation with one given segment id per shard, and no longer lists the journal of the previous one. The
 * result is valid until `m` changes. */
struct manifest_generation *manifest_add(struct manifest *m, struct placement placement, const uint64_t *ids);
void manifest_deinit(struct manifest *m);

/* Ends `m` after `count` generations, and gives the others. */
struct manifest manifest_split(struct manifest *m, size_t count);

/* The number that the next generation will have. */
uint64_t manifest_next_number(const struct manifest *m);

/* Bytes of the base and of all closed segments. */
uint64_t manifest_closed_bytes(const struct manifest *m);

/* Sets the base and drops the generations before `base->number`. */
void manifest_rebase(struct manifest *m, const struct manifest_base *base);

/* Convert to and from text. manifest_parse returns false and fills `why` if the text is invalid; call
 * manifest_deinit either way. */
void manifest_print(const struct manifest *m, const char *name, struct buf *to);
bool manifest_parse(struct bytes text, const char *name, struct manifest *manifest_out, char *why,
                    size_t why_size);

/* Reads the manifest. Returns ERR_NOTFOUND, ERR_CORRUPT or an I/O error, and then fills `why`. Call manifest_deinit
 * either way. */
enum err manifest_read(const struct manifest_location *location, struct manifest *manifest_out, char *why,
                       size_t why_size) ATTR_MUST_USE;

/* Replaces the manifest atomically. On ERR_OK the new one is durable; after an error either one may be on disk. */
enum err manifest_write(const struct manifest_location *location, const struct manifest *m) ATTR_MUST_USE;

/* Like manifest_write, for a tool that root runs: keeps the file's owner and mode. A server must not use it, because
 * its system call filter may forbid that. */
enum err manifest_write_offline(const struct manifest_location *location,
                                const struct manifest *m) ATTR_MUST_USE;

/* Writes the path of the base of generation `number`; `path_out` has MANIFEST_PATH_MAX bytes. */
void manifest_base_path(const struct manifest_location *location, uint64_t number, char *path_out);

/* Writes the path of a segment; `path_out` has MANIFEST_PATH_MAX bytes. */
void manifest_segment_path(const struct manifest_location *location, const struct manifest_generation *g,
                           unsigned shard, char *path_out);
