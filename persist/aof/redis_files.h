/* redis_files.h: the files in which a stock Redis left its data, for a server that is to go on with them.
 *
 * What Redis 7 writes is a manifest in the log's directory, a base and the commands since; older ones had a single file
 * beside that directory; and there may be a snapshot only. Owner: one thread. Texts `why` are one line. */
#pragma once

#include "persist/aof/manifest.h"

enum redis_files_kind {
    REDIS_FILES_NONE,
    REDIS_FILES_MULTI_PART, /* named by a manifest */
    REDIS_FILES_SINGLE,     /* one append-only file, as before version 7 */
    REDIS_FILES_SNAPSHOT,   /* no log: an RDB file */
};

struct redis_files {
    enum redis_files_kind kind;
    char **paths; /* in the order in which they are to be read */
    size_t count;
};

/* Whether the text is a manifest of Redis, and none of ours. */
bool redis_files_is_manifest(struct bytes text);

/* Reads a manifest of Redis. False: `why` tells. Free in any case. */
bool redis_files_parse(const struct manifest_location *place, struct bytes text,
                       struct redis_files *files_out, char *why, size_t why_size);

/* Appends the text of the manifest that is there, whosever it is. */
enum err redis_files_read_manifest(const struct manifest_location *place, struct buf *text) ATTR_MUST_USE;

/* Looks for what there is to go on with, in this order; `snapshot` is the path of the RDB file. Whoever has a
 * manifest of our own need not ask. ERR_CORRUPT: a manifest is there, but cannot be understood. Free in any case. */
enum err redis_files_find(const struct manifest_location *place, const char *snapshot,
                          struct redis_files *files_out, char *why, size_t why_size) ATTR_MUST_USE;
void redis_files_deinit(struct redis_files *files);
