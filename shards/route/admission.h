/* admission.h: whether a command may run at all, decided once, before anything is sent anywhere. */
#pragma once

#include "core/command/command.h"
#include "net/conn.h"

struct shard;

/* The request's command, if it is known, has the right number of arguments and may run now; else NULL, and the error
 * reply is in `error` (the whole line, without CR LF). */
const struct command *admission_check(struct shard *shard, struct conn *conn,
                                      const struct conn_request *request, struct buf *error);

/* True if admission_check has nothing against any simple request (net/conn.h) of this client, while there is memory. */
bool admission_allows_fast_path(const struct shard *shard, const struct conn *conn);

/* The part of these checks that looks at the client and the command only, not at memory, snapshots and log. */
const struct command *admission_check_client(struct shard *shard, struct conn *conn,
                                             const struct conn_request *request, struct buf *error);
