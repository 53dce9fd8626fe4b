/* tool.h: offline tools built into the server binary, such as `basalt-server --check-rdb FILE`.
 *
 * Only the first argument can select a tool, so directives are never mistaken for one. Tools report to standard
 * output and exit with 0 on success. Through a link named like redis-check-rdb or redis-check-aof, the program takes
 * the command line of that program. */
#pragma once

#include <stdbool.h>
#include <stdio.h>

/* Runs the tool that argv[0] or argv[1] names and sets its exit code. Returns false if they name none. */
bool tool_run(int argc, char **argv, int *code_out);

/* The first words of --version: Redis's under its names. `program` is argv[0]; the result may borrow it. */
const char *tool_version_title(const char *program);

/* The part of --help that is about tools. */
void tool_print_help(FILE *out);

/* ---- the tools, in files of their own; argv[0] is the program, argv[1] the tool's name ---- */

int tool_check_config(int argc, char **argv);
int tool_export_rdb(int argc, char **argv);
int tool_export_aof(int argc, char **argv);
