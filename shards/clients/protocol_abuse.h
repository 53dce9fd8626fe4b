/* protocol_abuse.h: what strangers do wrong, and the line about it in the log. */
#pragma once

#include "net/conn.h"

#include <stdatomic.h>

struct server;

/* Per server; any thread. */
struct protocol_abuse {
    atomic_int_fast64_t attack_logged_ms; /* when protocol_abuse.h last wrote of these; 0: never */
    atomic_int_fast64_t accept_fault_logged_ms;
};

/* conn_host.on_client_error. */
void protocol_abuse_report(struct conn *conn, enum conn_error what, const char *detail);

/* A browser that was tricked into talking to us: the first word of an HTTP request's line. Closes the connection, and
 * says so in the log at most once a minute. True when it was one. */
bool protocol_abuse_is_http(struct conn *conn, struct bytes word);

/* io_listener.on_accept_error. */
void protocol_abuse_accept_failed(struct io_listener *listener, int errno_value);
