/* execute.h: runs one request on this shard, now or when its keys are unlocked. The caller holds the shard's baton. */
#pragma once

#include "core/base/buf.h"
#include "core/resp/resp_write.h"
#include "shards/runtime/request.h"

struct shard;

/* Runs the request, appends its reply to `out`, and outputs the LSN that the reply depends on (0: none). Returns
 * false if the reply is deferred because a key is lent or the handler is asynchronous; then nothing is appended and
 * the arguments are copied. */
bool execute_request(struct shard *shard, const struct request *request, struct buf *out, uint64_t *lsn_out);

/* Like execute_request, for a request whose keys are unlocked or locked by itself. */
bool execute_request_unlocked(struct shard *shard, const struct request *request, struct buf *out,
                              uint64_t *lsn_out);

/* Checks maxmemory again for a request that waited in the inbox or for a key lock after its admission. Returns false
 * after appending the OOM error to `out`. One part of a multi-shard command is never refused. */
bool execute_check_maxmemory(struct shard *shard, const struct request *request, struct buf *out);

/* Calls slot_check_allows. Returns false after appending the redirection to `out`; a redirected EXEC is also unwatched
 * and its commands are freed. */
bool execute_check_slot(struct shard *shard, const struct request *request, struct buf *out);
