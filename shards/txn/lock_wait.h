/* lock_wait.h: requests that wait for keys locked by a transaction. The caller holds the shard's baton. */
#pragma once

#include "core/base/bytes.h"

struct request;
struct shard;

/* Copies the request and waits for its keys; runs and answers when they are free. While a script is busy it is
 * refused, if it may be. */
void lock_wait_begin(struct shard *shard, const struct request *request);

/* May a request that has come to its owner be refused because a script is busy? What other shards have begun must
 * wait, unless it only reads; so must what the coordinator has taken for done (WATCH, EXEC), and what the script's
 * own client has sent behind it. */
bool lock_wait_may_refuse(const struct shard *shard, const struct request *request);

/* Answers such a request with an error. It must not run. */
void lock_wait_refuse(struct shard *shard, const struct request *request, struct bytes error);

/* A script has become busy: refuses those that wait for keys already. It may have these, or a transaction that waits
 * for it. */
void lock_wait_refuse_all(struct shard *shard);
