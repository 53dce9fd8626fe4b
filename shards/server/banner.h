/* banner.h: what the log shows of a server when it starts. */
#pragma once

struct server;

/* The first line, with the version, the port and the process id. */
void banner_log_start(const struct server *server);

/* The ports are open: a drawing with the same facts, if `always-show-logo` asks for it or the log is a terminal, and
 * a line that says so. Scripts wait for the drawing's "PID: ", those of Redis 8 for the line behind it, and then
 * connect. */
void banner_log_listening(const struct server *server);
