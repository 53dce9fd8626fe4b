/* banner.h: the start-up banner in the server log. */
#pragma once

struct server;

/* Logs the version, port and PID. For a data node, also logs where the files are, what happens at the memory limit, and
 * what is saved. */
void banner_log_start(const struct server *server);

/* Call once the ports are open. Prints the logo, if `always-show-logo` is set or the log is a terminal, and "Server
 * initialized". Redis's test scripts wait for the logo's "PID: " or (Redis 8) for that line before connecting. */
void banner_log_listening(const struct server *server);
