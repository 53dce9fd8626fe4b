/* admission.h: the checks that the connection's shard makes once, before it routes a command. */
#pragma once

#include "core/command/command.h"
#include "net/conn.h"

struct shard;

/* The request's command, if it is known, has the right number of arguments and is permitted; else NULL, and the error
 * reply is in `error` (the whole line, without CR LF). */
const struct command *admission_check_client(struct shard *shard, struct conn *conn,
                                             const struct conn_request *request, struct buf *error);

/* True if both checks would accept any simple request (net/conn.h) of this client, apart from maxmemory, and
 * the gate would not make it wait. */
bool admission_allows_fast_path(const struct shard *shard, const struct conn *conn);

/* The checks that follow: maxmemory, RDB, AOF and replication state, and the next one. False after writing the error
 * to the empty buffer. */
bool admission_check_server(struct shard *shard, struct conn *conn, const struct conn_request *request,
                            struct buf *error);

/* A RESP2 subscriber cannot distinguish replies from messages, so it may send only subscription commands, PING, QUIT
 * and RESET. */
bool admission_check_subscriber(const struct conn *conn, const struct command *command, struct buf *error);

/* The command flags that decide whether a request is redirected: those of everything that it will run. */
uint32_t admission_redirect_flags(struct shard *shard, const struct conn *conn,
                                  const struct conn_request *request);

/* For a client with CLIENT CAPA redirect: a standalone replica refuses its writes, and its reads unless it has sent
 * READONLY, with REDIRECT and the primary's address. */
bool admission_check_role(struct shard *shard, const struct conn *conn, uint32_t flags, struct buf *error);
