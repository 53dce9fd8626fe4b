/* export.h: writing the data that a server would start with into one RDB file, without starting it: the way back to
 * Redis, and into every tool that reads its files.
 *
 * No file of the server is changed. All shards' threads take part, as in a start. */
#pragma once

struct server;

/* Loads and writes. Instead of server_run; the value is the exit code of the process, and the log tells what went
 * wrong. `path` is replaced when the file is complete. */
int export_run(struct server *server, const char *path);
