/* signals.h: graceful shutdown on SIGTERM and SIGINT. */
#pragma once

struct server;

/* Makes a write beyond RLIMIT_FSIZE fail with EFBIG instead of killing the process. Call it before the first log
 * line. */
void signals_ignore_file_limit(void);

/* Keeps shutdown signals pending for the signal thread. Call it before any thread is created. */
void signals_block(void);

/* Starts the signal thread. Returns false, and logs the reason, if it cannot be created. */
bool signals_start(struct server *server);

/* Stops and joins the signal thread. */
void signals_stop(struct server *server);
