/* protocol_abuse.h: detects HTTP requests sent to the RESP port and logs protocol abuse. */
#pragma once

#include "net/conn.h"

#include <stdatomic.h>

struct server;

/* Per server; any thread. */
struct protocol_abuse {
    atomic_int_fast64_t attack_logged_ms; /* time of the last log line, for rate limiting; 0: never */
    atomic_int_fast64_t accept_fault_logged_ms;
};

/* conn_host.on_client_error: logs a protocol error or query buffer overflow. */
void protocol_abuse_report(struct conn *conn, enum conn_error what, const char *detail);

/* True if the command name `word` is POST or Host:, which an HTTP request has before its body. Any thread. */
bool protocol_abuse_is_http_word(struct bytes word);

/* Detects cross-protocol scripting, in which a web page makes a browser send an HTTP request to this port. If the
 * command name `word` is POST or Host:, closes the connection, logs that at most once a minute, and returns true. */
bool protocol_abuse_is_http(struct conn *conn, struct bytes word);

/* io_listener.on_accept_error: logs the error at most every ten seconds. */
void protocol_abuse_accept_failed(struct io_listener *listener, int errno_value);
