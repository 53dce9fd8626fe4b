/* tool.h: programs beside the server in the same binary: `basalt-server --check-rdb FILE` and its kin.
 *
 * The first argument names the tool, so that no directive of the server can be taken for one. Tools write what they
 * find to standard output; the exit code is 0 when all is well. */
#pragma once

#include <stdbool.h>
#include <stdio.h>

/* Runs the tool that the arguments name. False: they name none. */
bool tool_run(int argc, char **argv, int *code_out);

/* The part of --help that is about tools. */
void tool_print_help(FILE *out);

/* ---- the tools, in files of their own; argv[0] is the program, argv[1] the tool's name ---- */

int tool_export_rdb(int argc, char **argv);
int tool_export_aof(int argc, char **argv);
