/* key_claim.h: a request's hold on its keys on one shard. shards/execute/owner/keys.h acquires and releases it. The
 * caller holds the shard's baton. */
#pragma once

#include "core/base/bytes.h"
#include "shards/request/waiting/claim_group.h"
#include "shards/runtime/key_locks.h"

struct cold_charge;
struct entry;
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
    struct keys_reservation
        *reservation; /* private: the charge for compressed values, if there is no fetch */
    bool is_ready;    /* on_ready was called */
};

/* The entry of a key on this shard, or NULL if the request would not see one. */
const struct entry *key_claim_find_entry(const struct shard *shard, const struct request *request, int db,
                                         struct bytes name);

/* Returns true to end the search. */
typedef bool key_claim_visitor(const struct entry *e, void *ctx);

/* Visits this shard's entries of the keys whose values a request needs, as often as it names them. Returns true if the
 * visitor has ended the search. */
bool key_claim_search_request(const struct shard *shard, const struct request *request,
                              key_claim_visitor *visitor, void *ctx);

/* Like key_claim_search_request, for the lent keys of a claim or else for its request. */
void key_claim_search(const struct shard *shard, const struct key_claim *claim, key_claim_visitor *visitor,
                      void *ctx);

/* The charge for a claim's cold values (cold_budget.h), without `bytes` and on_granted. It borrows the claim. */
struct cold_charge key_claim_charge(const struct key_claim *claim);
