/* txn_publishing.h: starts a script or EXEC that publishes to subscribers on other shards (publish_txn.h). */
#pragma once

#include "core/base/shard_set.h"
#include "shards/runtime/request.h"

struct conn;
struct key_list;
struct shard;

struct txn_publishing {
    const struct request *request;
    const struct key_list *keys;
    struct shard_set subscribers;
    bool needs_conn; /* it must run on the connection's shard */
};

/* Runs the request on the owner of its keys, or on lent keys if that is not possible. Takes the slot, and copies the
 * request. Only on the coordinator's own thread. */
void txn_publishing_begin(struct shard *shard, struct conn *conn, uint64_t slot,
                          const struct txn_publishing *how);
