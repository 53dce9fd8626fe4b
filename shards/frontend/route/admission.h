/* admission.h: the checks that the connection's shard makes once, before it routes a command.
 *
 * A command that passes them is *admitted*. The router calls admission_check_client, then decides on redirections
 * (slot_check.h, admission_check_role), and then calls admission_check_server. That is the order in which Redis reports
 * errors. Errors are appended to `error` as one line, without '-' and CR LF. */
#pragma once

#include "core/command/command.h"
#include "net/conn.h"

struct shard;

/* Checks the command and its client: that the command is known, has the right number of arguments, is permitted, and
 * may run while loading if the server is. Returns the command, or NULL after appending the error. */
const struct command *admission_check_client(struct shard *shard, struct conn *conn,
                                             const struct conn_request *request, struct buf *error);

/* True if admission_check_client and admission_check_server would accept any simple request (net/conn.h) of this
 * client, apart from maxmemory, and the gate would not make it wait. */
bool admission_allows_fast_path(const struct shard *shard, const struct conn *conn);

/* Checks the state of the server: its health for PING, maxmemory, disk errors and replication (gate.h). Also calls
 * admission_check_subscriber. Returns false after writing the error to `error`, which must be empty. */
bool admission_check_server(struct shard *shard, struct conn *conn, const struct conn_request *request,
                            struct buf *error);

/* Returns false after appending the error, if a subscriber may not send this command. A RESP2 subscriber cannot
 * distinguish replies from messages, so it may send only subscription commands, PING, QUIT and RESET. */
bool admission_check_subscriber(const struct conn *conn, const struct command *command, struct buf *error);

/* True if the command would be denied and must wait first. It waits for the earlier scripts of its pipeline, so that
 * ACL LOG has their denials first. */
bool admission_postpones_denial(const struct shard *shard, struct conn *conn,
                                const struct conn_request *parsed);

/* Call first, if maxmemory is set. True if the command must wait for eviction, or for the earlier commands of its
 * pipeline to change the memory in use. The connection is then resumed automatically. */
bool admission_postpones_for_memory(struct shard *shard, struct conn *conn, const struct command *command);

/* True if that would make the command wait now, for `in_flight` earlier ones. `is_queued`: MULTI will queue it. */
bool admission_may_wait_for_memory(struct shard *shard, int db, const struct command *command, bool is_queued,
                                   uint64_t in_flight);

/* The command flags that decide whether a request is redirected: those of everything that it will run. */
uint32_t admission_redirect_flags(struct shard *shard, const struct conn *conn,
                                  const struct conn_request *request);

/* For a client with CLIENT CAPA redirect. A standalone replica refuses such a client's writes, and its reads unless it
 * has sent READONLY. The function then appends REDIRECT with the primary's address and returns false. */
bool admission_check_role(struct shard *shard, const struct conn *conn, uint32_t flags, struct buf *error);
