/* signals.h: graceful shutdown on SIGTERM and SIGINT. */
#pragma once

#include <stdbool.h>

struct server;

/* Blocks the signals in all threads made from now on and starts a thread that waits for them. False: the thread
 * cannot be created, which has been logged. */
bool signals_start(struct server *server);

/* Stops and joins the signal thread. */
void signals_stop(struct server *server);
