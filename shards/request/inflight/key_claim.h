/* key_claim.h: a request's hold on its keys on one shard. shards/execute/txn/keys.h has the functions. */
#pragma once

#include "shards/request/waiting/claim_group.h"
#include "shards/runtime/key_locks.h"

struct lent_key;
struct request;

struct key_claim {
    struct lock_waiter waiter;     /* the user sets only `use`, `passing` and on_recall */
    const struct request *request; /* borrowed; its arguments and queued commands are read until on_ready */
    /* If not NULL, the keys that are about to be lent. They are fetched instead of those that the request names. */
    const struct lent_key *lent;
    unsigned lent_count;
    unsigned lender_count; /* the shards that lend keys to the request at the same time; 0: not known */
    struct claim_group
        *group; /* if the request keeps these values while it waits for other claims; else NULL */
    /* The request holds nothing but these locks, so it may wait until its client has read its earlier replies. */
    bool can_wait_for_client;
    bool is_answered; /* the request's connection and fan-out may be gone */
    void (*on_ready)(struct shard *shard, struct key_claim *claim);
    struct tier_fetch *fetch; /* private: the records of the cold values; NULL if there are none */
    bool is_ready;            /* on_ready was called */
};
