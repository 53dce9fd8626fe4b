/* tool.c: the table of tools. */
#include "shards/server/tool.h"

#include "core/base/attr.h"
#include "persist/tools/tool_check.h"
#include "persist/tools/tool_fix.h"
#include "shards/server/dispatch.h"

#include <string.h>

static int run_check_aof(int argc, char **argv) {
    return tool_check_aof(argc, argv, dispatch_handlers());
}

static int run_fix_aof(int argc, char **argv) {
    return tool_fix_aof(argc, argv, dispatch_handlers());
}

static const struct {
    const char *name;
    const char *arguments;
    int argc_min;
    int (*run)(int argc, char **argv);
    const char *help;
} tools[] = {
    {"--check-config", "FILE [OPTIONS]", 3, tool_check_config,
     "list wrong, ignored and different directives"},
    {"--check-rdb", "FILE", 3, tool_check_rdb, "verify an RDB file"},
    {"--check-aof", "FILE|DIR", 3, run_check_aof, "verify an AOF file or directory"},
    {"--fix-aof", "FILE|DIR", 3, run_fix_aof, "truncate a corrupt AOF; keeps NAME.damaged"},
    {"--cut-aof", "SECONDS DIR", 4, tool_cut_aof, "truncate an AOF at a Unix time; keeps NAME.whole"},
    {"--export-rdb", "FILE [OPTIONS]", 3, tool_export_rdb, "export the data as an RDB file for Redis"},
    {"--export-aof", "DIR [OPTIONS]", 3, tool_export_aof, "export the data as an AOF directory for Redis"},
};

bool tool_run(int argc, char **argv, int *code_out) {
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

void tool_print_help(FILE *out) {
    fputs("\nOffline tools (first argument; see man basalt-server):\n", out);
    for (size_t i = 0; i < COUNT_OF(tools); i++)
        fprintf(out, "  %-14s %-14s %s\n", tools[i].name, tools[i].arguments, tools[i].help);
}
