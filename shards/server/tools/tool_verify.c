/* tool_verify.c: --check-rdb, --check-aof and --fix-aof, each followed by one path and by optional server options.
 *
 * A first pass looks for damage (persist/tools/tool_check.h). Undamaged files are then loaded by the code of the start
 * itself, so that the check refuses what a start would. The path alone says what to load. A check changes and locks no
 * file, so the server may be running.
 *
 * The options are read before anything else. Otherwise a second path, as from `*.seg`, could be ignored, and the tool
 * would report success for a file that it has not read. */
#include "core/config/sections/basalt.h"
#include "core/config/sections/process.h"
#include "persist/tools/tool_check.h"
#include "persist/tools/tool_fix.h"
#include "shards/runtime/server.h"
#include "shards/server/tools/export.h"
#include "shards/server/tools/tool.h"
#include "shards/storage/recovery/loading.h"
#include "shards/storage/recovery/recovery.h"

#include <inttypes.h>
#include <string.h>

/* Without a configuration file it is unknown how many databases the server has. A low guess would refuse good files. */
enum { ASSUMED_DATABASES = 1 << 16 };

#define NO_ERRORS "No errors found."

struct verification {
    struct config config;
    const char *program;
    char *path;
    FILE *answers; /* for tool_fix_aof */
    struct recovery_check check;
    struct tool_check_loss loss;
};

/* Prints the last lines for files that load. */
static void print_verdict(const struct tool_check_loss *loss, bool has_skipped) {
    if (has_skipped)
        puts("All that was not skipped can be loaded.");
    else if (loss->is_garbled)
        puts(
            "The AOF loads only up to an invalid frame. Nothing shows that this frame had been fsynced, so a "
            "start takes it for a power loss. If the machine has not crashed, the file is damaged.");
    else
        puts(NO_ERRORS);
    if (loss->dropped_bytes != 0)
        printf("A start drops the last %" PRIu64 " of %" PRIu64 " bytes of the open segments.\n",
               loss->dropped_bytes, loss->total_bytes);
}

static int try_load(struct server *server, const void *verification) {
    const struct verification *v = verification;
    int code = export_try_load(server, &v->check);
    if (code == 0)
        print_verdict(&v->loss, atomic_load(&server->loading->skipped) != 0);
    return code;
}

static int load(struct verification *v, struct recovery_check check) {
    fflush(stdout); /* the log bypasses the buffer of stdout */
    config_process_mut(&v->config)->loglevel = LOGLEVEL_WARNING;
    config_basalt_mut(&v->config)->io_backend =
        IO_BACKEND_EPOLL; /* there are no clients, and epoll needs no permission */
    v->check = check;
    return tool_with_server(&v->config, v->program, try_load, v);
}

static int check_rdb(struct verification *v) {
    uint64_t end;
    return tool_check_rdb_file(v->path, &end) ? load(v, (struct recovery_check){.file = v->path}) : 1;
}

static int check_aof(struct verification *v) {
    char dir[MANIFEST_PATH_MAX], name[MANIFEST_PATH_MAX];
    struct recovery_check check = {.is_aof = true};
    switch (tool_check_aof(v->path, dir, name, &check.location, &v->loss)) {
    case TOOL_CHECK_FAILED: return 1;
    case TOOL_CHECK_PART:
        puts("This is one part of an AOF, so its commands were not replayed. For that, give the manifest.");
        puts(NO_ERRORS);
        return 0;
    case TOOL_CHECK_FILE: check.file = v->path; break;
    case TOOL_CHECK_DIRECTORY: break;
    }
    return load(v, check);
}

static int fix_and_check_aof(struct verification *v) {
    struct tool_fix_loss loss = {0};
    int code = tool_fix_aof(v->path, v->answers, &loss) ? check_aof(v) : 1;
    tool_fix_print_loss(&loss); /* last, so that NO_ERRORS does not read as "nothing was lost" */
    return code;
}

/* Reads the server options that follow the path, and calls `run`. Returns the exit code. */
static int run_with_options(int argc, char **argv, FILE *answers, int (*run)(struct verification *v)) {
    struct verification v = {.program = argv[0], .path = argv[2], .answers = answers};
    bool has_config_file = argc > 3 && strncmp(argv[3], "--", 2) != 0;
    int code = 1;
    config_init_defaults(&v.config);
    if (!has_config_file)
        config_process_mut(&v.config)->databases = ASSUMED_DATABASES;
    if (tool_read_options(argc, argv, &v.config))
        code = run(&v);
    else if (has_config_file)
        fprintf(stderr, "%s takes one path. What follows it is read as the server's configuration.\n",
                argv[1]);
    config_deinit(&v.config);
    return code;
}

int tool_verify_rdb(int argc, char **argv) {
    return run_with_options(argc, argv, NULL, check_rdb);
}

int tool_verify_aof(int argc, char **argv) {
    return run_with_options(argc, argv, NULL, check_aof);
}

int tool_verify_fixed_aof(int argc, char **argv, FILE *answers) {
    return run_with_options(argc, argv, answers, fix_and_check_aof);
}

#undef NO_ERRORS
