/* definitions.h: the definitions of search indexes in a cluster.
 *
 * Thread: the shard's own. */
#pragma once

#include "shards/runtime/request.h"

struct shard;

/* These two create and free shard->definitions, which is NULL outside cluster mode. Jobs end in node_call_stop. */
void definitions_init(struct shard *shard);
void definitions_deinit(struct shard *shard);

/* On shard 0, compares the definitions with those of the other primaries when that is due. Call at each tick,
 * except while loading. */
void definitions_tick(struct shard *shard);

bool definitions__takes(const struct conn *conn, const struct command *command);

/* True if the connection's command needs other nodes, and so must go to definitions_start instead of its handler. */
static inline bool definitions_takes(const struct conn *conn, const struct command *command) {
    return UNLIKELY(command->group == GROUP_SEARCH) && definitions__takes(conn, command);
}

bool definitions__may_lack(const struct conn *conn, const struct request *request);

/* True if the request must go to definitions_start: if definitions_takes it, or if its handler might deny an index that
 * this node has yet to get. */
static inline bool definitions_takes_request(const struct conn *conn, const struct request *request) {
    return UNLIKELY(request->command->group == GROUP_SEARCH) &&
           (definitions__takes(conn, request->command) || definitions__may_lack(conn, request));
}

/* Copies a request, runs it on all primaries, and replies later. Its reply position must be open. */
void definitions_start(struct shard *shard, const struct request *request);

/* Reports that a TEMPORARY index has expired on this primary. The leader drops it if it has expired on all. Call it on
 * shard 0, and again at later ticks while the index exists. */
void definitions_expire(struct shard *shard, uint64_t index_id);
