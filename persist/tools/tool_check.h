/* tool_check.h: offline checks of RDB and AOF files. Each finding is a line on stdout that begins with the path. */
#pragma once

#include "persist/aof/aof_verify.h"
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

/* Checks a Redis AOF, with or without an RDB preamble. With v == NULL only the framing is checked. Stops,
 * successfully, before the first command with a timestamp after `until_s`. */
struct tool_check tool_check_redis_file(struct aof_verifier *v, const char *path, uint64_t until_s);

/* True if the file begins like a segment of Basalt's AOF. */
bool tool_check_is_segment(const char *path);
bool tool_check_is_directory(const char *path);

/* Resolves the path of an AOF directory or manifest. Returns false if it is neither, or if the directory holds no
 * AOF or several, which it reports. `dir` and `name` have MANIFEST_PATH_MAX bytes each; *location_out borrows them. */
bool tool_check_find_location(const char *path, char *dir, char *name,
                              struct manifest_location *location_out);

/* Entry points: argv[0] is the program, argv[1] the option that names the tool. They return the exit code. */
int tool_check_rdb(int argc, char **argv);
int tool_check_aof(int argc, char **argv, exec_handler *const *handlers);
