/* tool_check.h: judging files, for the tools that check and repair them. All print what they find, one line each,
 * beginning with the path. */
#pragma once

#include "persist/aof/aof_verify.h"
#include "persist/aof/manifest.h"

/* What a check found out about one file. */
struct tool_check {
    bool is_good;
    bool is_torn;   /* only the end is missing or unreadable: it could be cut off */
    uint64_t valid; /* up to this offset all is well */
};

/* The RDB file, or the one that the file begins with; *end_out is behind it. */
bool tool_check_rdb_file(const char *path, uint64_t *end_out);

/* An append-only file of Redis: commands, perhaps behind an RDB file. With v == NULL only the framing is checked. */
struct tool_check tool_check_redis_file(struct aof_verifier *v, const char *path);

/* The place that a path means: a folder with one manifest, or that manifest. False: it is none. `dir` and `name` have
 * room for MANIFEST_PATH_MAX bytes each, and are borrowed by *place_out. */
bool tool_check_find_location(const char *path, char *dir, char *name, struct manifest_location *place_out);

/* Entry points: argv[0] is the program, argv[1] the option that names the tool. They return the exit code. */
int tool_check_rdb(int argc, char **argv);
int tool_check_aof(int argc, char **argv, exec_handler *const *handlers);
