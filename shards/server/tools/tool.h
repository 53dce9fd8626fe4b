/* tool.h: offline tools built into the server binary, such as `basalt-server --check-rdb FILE`.
 *
 * Only the first argument can select a tool, so directives are never mistaken for one. Tools report to standard
 * output and exit with 0 on success. Through a link named like redis-check-rdb or redis-check-aof, the program takes
 * the command line of that program. */
#pragma once

#include <stdio.h>

struct config;
struct server;

/* Runs the tool that argv[0] or argv[1] names and sets its exit code. Returns false if they name none. */
bool tool_run(int argc, char **argv, int *code_out);

/* The first words of --version: Redis's under its names. `program` is argv[0]; the result may borrow it. */
const char *tool_version_title(const char *program);

/* The part of --help that is about tools. */
void tool_print_help(FILE *out);

/* ---- for the tools that load data ---- */

/* Reads the server options that follow the path in argv[2]. Returns false after printing what is wrong. */
bool tool_read_options(int argc, char **argv, struct config *config);

/* Calls `run` with a server that has not been started and logs to standard output. Returns the exit code. */
int tool_with_server(struct config *config, const char *program,
                     int (*run)(struct server *server, const void *ctx), const void *ctx);

/* ---- the tools, in files of their own; argv[0] is the program, argv[1] the tool's name ---- */

int tool_check_config(int argc, char **argv);
int tool_check_settings(int argc, char **argv);
int tool_verify_rdb(int argc, char **argv);
int tool_verify_aof(int argc, char **argv);
/* Repairs the AOF with tool_fix_aof, which gets `answers`, and then checks it. */
int tool_verify_fixed_aof(int argc, char **argv, FILE *answers);
int tool_export_rdb(int argc, char **argv);
int tool_export_aof(int argc, char **argv);
