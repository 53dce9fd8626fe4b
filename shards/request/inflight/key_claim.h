/* key_claim.h: a request's hold on its keys on one shard. shards/execute/txn/keys.h has the functions. */
#pragma once

#include "shards/runtime/key_locks.h"

struct request;

struct key_claim {
    struct lock_waiter waiter;     /* the user sets only `use` and `passing` */
    const struct request *request; /* borrowed; its arguments and queued commands are read until on_ready */
    void (*on_ready)(struct shard *shard, struct key_claim *claim);
    struct tier_fetch *fetch; /* private: the records of the cold values; NULL if there are none */
    bool is_ready;            /* on_ready was called */
};
