/* execute.h: running one request on this shard, now or when its keys are free. */
#pragma once

#include "core/base/buf.h"
#include "shards/runtime/request.h"

struct shard;

/* Runs the request and appends its reply to `out`; *lsn_out is the log record the reply stands on, or 0. False: the
 * reply will come by itself (a key is lent away, or the handler answers later); nothing was appended. The request's
 * arguments are copied in that case. */
bool execute_request(struct shard *shard, const struct request *request, struct buf *out, uint64_t *lsn_out);

/* The same for a request whose keys are known to be free (a parked one whose turn has come). */
bool execute_request_unlocked(struct shard *shard, const struct request *request, struct buf *out,
                              uint64_t *lsn_out);

/* Checks maxmemory again for a request that waited in the inbox or for a key lock after its admission. False: it is
 * refused, and the error is appended to `out`. One part of a multi-shard command is never refused. */
bool execute_check_maxmemory(struct shard *shard, const struct request *request, struct buf *out);
