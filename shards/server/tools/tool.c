/* tool.c: the table of tools, and the command lines of Redis's programs that lead to them. */
#include "shards/server/tools/tool.h"

#include "persist/tools/tool_fix.h"
#include "shards/runtime/server.h"
#include "shards/server/lifecycle/server_lifecycle.h"

#include <string.h>

static int run_fix_aof(int argc, char **argv) {
    return tool_verify_fixed_aof(argc, argv, NULL);
}

static const struct {
    const char *name;
    const char *arguments;
    int argc_min;
    int (*run)(int argc, char **argv);
    const char *help;
} tools[] = {
    {"--check-config", "FILE [OPTIONS]", 3, tool_check_config, "check the directives and the stored files"},
    {"--check-settings", "FILE [OPTIONS]", 3, tool_check_settings,
     "list wrong, ignored and different directives"},
    {"--check-rdb", "FILE [OPTIONS]", 3, tool_verify_rdb, "verify that an RDB file loads"},
    {"--check-aof", "AOF [OPTIONS]", 3, tool_verify_aof, "verify that an AOF file or directory loads"},
    {"--fix-aof", "AOF [OPTIONS]", 3, run_fix_aof, "truncate a corrupt AOF; keeps NAME.damaged"},
    {"--cut-aof", "SECONDS AOF", 4, tool_cut_aof, "cut an AOF at a Unix time; keeps NAME.whole"},
    {"--export-rdb", "FILE [OPTIONS]", 3, tool_export_rdb, "export the data as an RDB file for Redis"},
    {"--export-aof", "DIR [OPTIONS]", 3, tool_export_aof, "export the data as an AOF directory for Redis"},
};

static const char *base_name(const char *path) {
    const char *slash = strrchr(path, '/');
    return slash ? slash + 1 : path;
}

/* The command line of redis-check-rdb. Returns the exit code, or -1 if the arguments are wrong. */
static int run_as_check_rdb(int argc, char **argv) {
    return argc == 2 ? tool_verify_rdb(3, (char *[]){argv[0], argv[0], argv[1], NULL}) : -1;
}

/* The command line of redis-check-aof. Returns the exit code, or -1 if the arguments are wrong. */
static int run_as_check_aof(int argc, char **argv) {
    if (argc == 2)
        return tool_verify_aof(3, (char *[]){argv[0], argv[0], argv[1], NULL});
    if (argc == 3 && strcmp(argv[1], "--fix") == 0)
        return tool_verify_fixed_aof(argc, argv, stdin);
    if (argc == 4 && strcmp(argv[1], "--truncate-to-timestamp") == 0)
        return tool_cut_aof(argc, argv);
    return -1;
}

static const struct {
    const char *name_part;
    const char *arguments;
    int (*run)(int argc, char **argv);
} programs[] = {
    {"-check-rdb", "FILE", run_as_check_rdb},
    {"-check-aof", "[--fix | --truncate-to-timestamp SECONDS] FILE|MANIFEST|DIR", run_as_check_aof},
};

/* Runs the program that argv[0] names. As in Redis, every failure has the exit code 1. */
static bool run_by_name(int argc, char **argv, int *code_out) {
    if (argc < 1 || (argc >= 2 && (strcmp(argv[1], "-v") == 0 || strcmp(argv[1], "--version") == 0)))
        return false;
    const char *name = base_name(argv[0]);
    for (size_t i = 0; i < COUNT_OF(programs); i++) {
        if (!strstr(name, programs[i].name_part))
            continue;
        int code = argc == 2 && strcmp(argv[1], "--help") == 0 ? -1 : programs[i].run(argc, argv);
        if (code < 0)
            fprintf(stderr, "Usage: %s %s\n", name, programs[i].arguments);
        *code_out = code != 0;
        return true;
    }
    return false;
}

const char *tool_version_title(const char *program) {
    const char *name = base_name(program);
    for (size_t i = 0; i < COUNT_OF(programs); i++)
        if (strstr(name, programs[i].name_part))
            return name;
    return strncmp(name, "redis-", strlen("redis-")) == 0 ? "Redis server" : "Basalt server";
}

bool tool_run(int argc, char **argv, int *code_out) {
    if (run_by_name(argc, argv, code_out))
        return true;
    for (size_t i = 0; i < COUNT_OF(tools); i++) {
        if (argc < 2 || strcmp(argv[1], tools[i].name) != 0)
            continue;
        if (argc >= tools[i].argc_min) {
            *code_out = tools[i].run(argc, argv);
        } else {
            fprintf(stderr, "Usage: basalt-server %s %s\n", tools[i].name, tools[i].arguments);
            *code_out = 2;
        }
        return true;
    }
    return false;
}

bool tool_read_options(int argc, char **argv, struct config *config) {
    struct buf error = {0};
    char *path = argv[2];
    argv[2] = argv[0]; /* the rest is a server command line */
    bool is_valid = config_load_args(config, argc - 2, argv + 2, stdin, &error) == CONFIG_ARGS_RUN;
    argv[2] = path;
    if (!is_valid)
        fprintf(stderr, "%.*s\n", (int)error.len, error.ptr ? error.ptr : "");
    buf_deinit(&error);
    return is_valid;
}

int tool_with_server(struct config *config, const char *program,
                     int (*run)(struct server *server, const void *ctx), const void *ctx) {
    char why[512] = "";
    struct buf error = {0};
    bool is_put = config_put(config, config_id_of("logfile"), BYTES_NONE, &error);
    must(is_put);
    struct server *server = server_new(config, program, why, sizeof why);
    if (!server) {
        fprintf(stderr, "basalt-server: %s\n", why);
        return 1;
    }
    int code = 1;
    struct command_names *names;
    if (server_rename_commands(config, &names) && logger_open(&server->logger, config)) {
        server->names = names; /* for the AOF of Redis */
        code = run(server, ctx);
        logger_close(&server->logger);
    }
    server_free(server);
    command_names_free(names);
    return code;
}

void tool_print_help(FILE *out) {
    fputs("\nOffline tools (first argument; see man basalt-server):\n", out);
    for (size_t i = 0; i < COUNT_OF(tools); i++)
        fprintf(out, "  %-16s %-14s %s\n", tools[i].name, tools[i].arguments, tools[i].help);
}
