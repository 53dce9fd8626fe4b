/* tool_check.h: finds damage in RDB and AOF files, without decoding values or running commands.
 *
 * Each finding is a line on stdout that begins with the path. */
#pragma once

#include "persist/aof/manifest.h"

/* The result of checking one file. */
struct tool_check {
    bool ok;
    bool is_torn;         /* only the tail is incomplete, so truncation would repair it */
    uint64_t valid;       /* the file is valid up to this offset */
    uint64_t timestamp_s; /* the latest one read; 0 if none */
};

/* Checks an RDB file or RDB preamble. Returns true if it is valid; *end_out is its end offset. */
bool tool_check_rdb_file(const char *path, uint64_t *end_out);

/* Checks a Redis AOF, with or without an RDB preamble. Stops, successfully,
 * before the first command with a timestamp after `until_s`. */
struct tool_check tool_check_redis_file(const char *path, uint64_t until_s);

/* True if the file begins like a segment of Basalt's AOF. */
bool tool_check_is_segment(const char *path);
bool tool_check_is_directory(const char *path);

/* Resolves the path of an AOF directory or manifest. Returns false if it is neither, or if the directory holds no
 * AOF or several, which it reports. `dir` and `name` have MANIFEST_PATH_MAX bytes each; *location_out borrows them. */
bool tool_check_find_location(const char *path, char *dir, char *name,
                              struct manifest_location *location_out);

enum tool_check_found {
    TOOL_CHECK_FAILED,
    TOOL_CHECK_DIRECTORY, /* an undamaged AOF with a manifest, at *location_out */
    TOOL_CHECK_FILE,      /* an undamaged AOF of Redis in one file */
    TOOL_CHECK_PART,      /* an undamaged segment or incremental file, which cannot be loaded alone */
};

/* What a start would drop from the ends of the open segments. */
struct tool_check_loss {
    uint64_t dropped_bytes;
    uint64_t total_bytes; /* of the open segments */
    bool is_garbled;      /* it includes an invalid frame, which either a power loss or damage has left */
};

/* Checks whatever AOF the path names, and adds to *loss. The other arguments are those of tool_check_find_location. */
enum tool_check_found tool_check_aof(const char *path, char *dir, char *name,
                                     struct manifest_location *location_out, struct tool_check_loss *loss);
