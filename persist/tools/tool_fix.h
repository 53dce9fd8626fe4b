/* tool_fix.h: --fix-aof and --cut-aof, which truncate an AOF offline and keep the original files. */
#pragma once

#include "core/exec/exec.h"

/* Entry points: argv[0] is the program, argv[1] the option that names the tool. They return the exit code. */
int tool_fix_aof(int argc, char **argv, exec_handler *const *handlers);
int tool_cut_aof(int argc, char **argv);
