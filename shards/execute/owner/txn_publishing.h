/* txn_publishing.h: starts an EXEC that publishes to subscribers on other shards (publish_txn.h). */
#pragma once

struct request;
struct shard;

/* Runs the request on `owner`, the owner of all its keys. Copies the request and takes request->publish. Only on the
 * coordinator's own thread. */
void txn_publishing_begin(struct shard *shard, const struct request *request, unsigned owner);
