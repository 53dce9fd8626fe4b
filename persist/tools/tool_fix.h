/* tool_fix.h: --fix-aof and --cut-aof, which truncate an AOF offline and keep the original files. */
#pragma once

#include <stdbool.h>
#include <stdio.h>

/* Repairs the AOF that `path` names; false if it could not. Unless `answers` is NULL, it asks before its first change
 * and reads y or n from there. */
bool tool_fix_aof(char *path, FILE *answers);

/* argv[0] is the program, argv[1] the option that names the tool. Returns the exit code. */
int tool_cut_aof(int argc, char **argv);
