/* tool_fix.h: --fix-aof and --cut-aof, which truncate an AOF offline and keep the original files. */
#pragma once

#include "core/exec/exec.h"

#include <stdio.h>

/* Entry points: argv[0] is the program, argv[1] the option that names the tool. They return the exit code.
 * Unless `answers` is NULL, a repair asks before its first change and reads y or n from there. */
int tool_fix_aof(int argc, char **argv, exec_handler *const *handlers, FILE *answers);
int tool_cut_aof(int argc, char **argv);
