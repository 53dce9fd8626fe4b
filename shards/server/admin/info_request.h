/* info_request.h: answers a command from the published statistics, once they include every command that had been
 * answered when it began. Any shard may do so. */
#pragma once

#include "shards/server/admin/info.h"

/* Per server: the commands that wait for shards to publish. */
struct info_requests {
    pthread_mutex_t mutex; /* guards the next three fields */
    struct link waiting;
    uint64_t last_ticket;
    struct shard_set asked; /* the shards whose item of `asks` is in use */
    struct info_ask *asks;  /* one per shard */
};

void info_request_init(struct server *server);
void info_request_deinit(struct server *server);

/* Writes exactly one reply to the request. */
typedef void info_reply_fn(struct info *info, const struct request *request, struct resp_out *out);

/* Replies to the running command with `reply`: at once if the other shards are asleep or stopped, else later. */
void info_request_run(struct exec *x, struct info_query query, info_reply_fn *reply);
