/* claim_group.h: what the claims (key_claim.h) of one request on several shards share, so that they can wait for memory
 * as a whole (cold_budget.h). */
#pragma once

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

/* Zero it, and set `unfinished`. It must outlive the claims. Any shard uses it; its fields publish no other data. */
struct claim_group {
    /* The number of the request's parts that others may still wait for. It only falls. NULL if the request is
     * *open-ended*: it can add claims at any time. */
    const atomic_uint *unfinished;
    atomic_size_t fetched_bytes; /* private to the fetches, which limit it */
    /* An open-ended request has not got some values for lack of memory. It must begin again with keys_reserve. */
    atomic_bool is_refused;

    /* Private to the budget. */
    atomic_uint waiting;          /* charges that wait for admission */
    _Atomic int64_t asked_bytes;  /* the charges that are not released; for a split request, all so far */
    _Atomic int64_t parked_bytes; /* what the request has been admitted with */
};
