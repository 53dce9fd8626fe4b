/* tool_fix.h: --fix-aof and --cut-aof, which truncate an AOF offline and keep the original files. */
#pragma once

#include <stdint.h>
#include <stdio.h>

/* What a tool has removed from an AOF. */
struct tool_fix_loss {
    uint64_t files;          /* the files that were truncated or set aside */
    uint64_t original_bytes; /* the former size of those files */
    uint64_t dropped_bytes;
};

/* Repairs the AOF that `path` names; false if it could not. Unless `answers` is NULL, it asks before its first change
 * and reads y or n from there. Adds what it drops to *loss, also if it fails later. */
bool tool_fix_aof(char *path, FILE *answers, struct tool_fix_loss *loss);

/* Prints the total of `loss`, unless no file has changed. */
void tool_fix_print_loss(const struct tool_fix_loss *loss);

/* argv[0] is the program, argv[1] the option that names the tool. Returns the exit code. */
int tool_cut_aof(int argc, char **argv);
