/* tool_verify.c: --check-rdb and --check-aof, each followed by a path and by optional server options.
 *
 * A first pass looks for damage (persist/tools/tool_check.h). Undamaged files are then loaded by the code of the start
 * itself, so that the check refuses what a start would. The path alone says what to load. No file is changed or locked,
 * so the server may be running. */
#include "persist/tools/tool_check.h"
#include "shards/recovery/recovery.h"
#include "shards/runtime/server.h"
#include "shards/server/export.h"
#include "shards/server/tool.h"

/* Without options it is unknown how many databases the server has, and a low guess would refuse good files. */
enum { ASSUMED_DATABASES = 1 << 16 };

static int try_load(struct server *server, const void *check) {
    return export_try_load(server, check);
}

static int conclude(int code) {
    if (code == 0)
        puts("No errors found.");
    return code;
}

static int load(int argc, char **argv, struct recovery_check check) {
    struct config config;
    int code = 1;
    fflush(stdout); /* the log does not go through its buffer */
    config_init_defaults(&config);
    if (argc == 3)
        config.databases = ASSUMED_DATABASES;
    if (tool_read_options(argc, argv, &config)) {
        config.loglevel = LOGLEVEL_WARNING;
        config.io_backend = IO_BACKEND_EPOLL; /* there are no clients, and this one needs no permission */
        code = tool_with_server(&config, argv[0], try_load, &check);
    }
    config_deinit(&config);
    return conclude(code);
}

int tool_verify_rdb(int argc, char **argv) {
    uint64_t end;
    return tool_check_rdb_file(argv[2], &end) ? load(argc, argv, (struct recovery_check){.file = argv[2]})
                                              : 1;
}

int tool_verify_aof(int argc, char **argv) {
    char dir[MANIFEST_PATH_MAX], name[MANIFEST_PATH_MAX];
    struct recovery_check check = {.is_aof = true};
    switch (tool_check_aof(argv[2], dir, name, &check.location)) {
    case TOOL_CHECK_FAILED: return 1;
    case TOOL_CHECK_PART:
        puts("This is one part of an AOF, so its commands were not replayed. For that, give the manifest.");
        return conclude(0);
    case TOOL_CHECK_FILE: check.file = argv[2]; break;
    case TOOL_CHECK_DIRECTORY: break;
    }
    return load(argc, argv, check);
}
