/* client.h: a blocking client for the threads of the operator and the writers.
 *
 * A command is sent inline, so its arguments are separated by spaces. A reply is returned as raw RESP2 with a null byte
 * at its end, and stays valid until the thread's next command. A failed connection gives the reply "-CLOSED", and a
 * timeout "-TIMEOUT". */
#pragma once

#include "test/sim/group/machine.h"

struct connection {
    int port;
    int fd; /* 0: not connected */
};

/* Connects if necessary, and closes the connection after a failure. */
const char *connection_ask(struct connection *connection, int64_t timeout_ms, const char *command);
void connection_close(struct connection *connection);

/* Sends one command on a new connection. */
const char *ask(const struct machine *machine, const char *format, ...) ATTR_PRINTF(2, 3);

/* Like ask, and logs the command and its reply. Returns false for an error. */
bool order(const struct machine *machine, const char *format, ...) ATTR_PRINTF(2, 3);

bool reply_has(const char *reply, const char *text);

/* Returns the number after the first `prefix` in the reply, or -1 if there is no such text. */
int64_t reply_number(const char *reply, const char *prefix);
