/* conn_balance.h: spreads busy connections over the shards. It measures a shard and its
 * connections, asks balance_policy.h, and passes the answer to conn_move.h. It adds nothing to the path of a command.
 *
 * Call these functions on the shard's own thread. */
#pragma once

#include "core/base/dynarray.h"
#include "shards/frontend/clients/balance_policy.h"

struct shard;

/* Per shard. Fields are private, except that a test may change the first two. */
struct conn_balance {
    int64_t period_min_ms; /* a period lasts this long, or one tick if that is longer */
    bool is_shuffling;     /* each tick that follows a read moves some connection, whatever the loads */
    struct balance_policy policy;
    /* The connections of the running survey. Until it ends, `usage` is what they had done before it. */
    struct DYNARRAY(struct balance_candidate) surveyed;
};

void conn_balance_init(struct shard *shard);
void conn_balance_deinit(struct conn_balance *balance);

/* Call at each tick. A shard without work may skip its ticks. */
void conn_balance_tick(struct shard *shard);
