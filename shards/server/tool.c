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
    {"--check-rdb", "FILE", 3, tool_check_rdb,
     "Reads an RDB file, of this server or any Redis, and tells whether it is whole."},
    {"--check-aof", "FILE|FOLDER", 3, run_check_aof,
     "Does the same with an append-only file, or with a folder of them and its manifest."},
    {"--fix-aof", "FILE|FOLDER", 3, run_fix_aof,
     "Lets a damaged log end before the damage. The original files are kept beside it, as NAME.damaged."},
    {"--cut-aof", "SECONDS FOLDER", 4, tool_cut_aof,
     "Lets a log that was written with aof-timestamp-enabled end at that Unix time. The original files are "
     "kept "
     "beside it, as NAME.whole."},
    {"--export-rdb", "FILE [configuration as for the server]", 3, tool_export_rdb,
     "Writes the data that the server would start with into one RDB file, which Redis 7.0 can load. Changes "
     "nothing."},
    {"--export-aof", "FOLDER [configuration as for the server]", 3, tool_export_aof,
     "Writes the same as a new folder that Redis 7.0 can take for its appendonlydir."},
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
    fputs("\nTools, named by the first argument:\n", out);
    for (size_t i = 0; i < COUNT_OF(tools); i++)
        fprintf(out, "  %s %s\n      %s\n", tools[i].name, tools[i].arguments, tools[i].help);
}
