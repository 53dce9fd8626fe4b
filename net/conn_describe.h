/* conn_describe.h: a connection as one line of text, as CLIENT LIST and the server's log show it. */
#pragma once

#include "net/conn.h"

#include <limits.h>

/* A log keeps only this much of a name that the client has chosen, because its entries outlast the client. */
enum { CONN_LOGGED_LABEL_BYTES = 1024 };

/* Appends "id=7 addr=127.0.0.1:5000 ..." without a newline. The client's name and its library's name and version are
 * cut after `label_bytes_max`. Shard's own thread only: it reads the socket state. */
void conn_describe(const struct conn *conn, int label_bytes_max, struct buf *text);

/* Appends only the letters of the field `flags`. */
void conn_describe_flags(const struct conn *conn, struct buf *text);

/* Like conn_describe, for the log. Under hide-user-data-from-log it has only the ID and the addresses. */
void conn_describe_for_log(const struct conn *conn, const struct config *config, struct buf *text);

/* Parses a client type, ignoring case; "slave" means "replica". Returns false for unknown names and for "master". */
bool conn_class_from_name(struct bytes name, enum config_client_class *class_out);
