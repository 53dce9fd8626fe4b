/* search_phase.h: the origin of a query asks the other nodes, and follows their referrals (docs/design/search.md).
 *
 * A *round* ends when every referral has been answered, or within a tick of a failure. It belongs to the query's
 * coordinator, whose baton the caller holds. It goes on while the origin's own shards run their passes. */
#pragma once

#include "core/base/dynarray.h"
#include "shards/search/query/search_owner.h"

struct search_round {
    /* Set by the caller, at any time. */
    void (*on_ended)(struct shard *shard, void *ctx); /* may be NULL; may free the round */
    void *ctx;
    int64_t timeout_ms; /* of the query; a silent node is given up sooner if it is not 0 */
    int64_t delay_ms;   /* before each call */

    /* The results so far. The caller may take them when the round has ended. */
    struct buf why;                       /* not empty: the round has failed; the caller may also fail it */
    struct search_statistics *statistics; /* the sum of all answers that have statistics; may be NULL */
    struct DYNARRAY(struct buf) results;  /* what the other answers have exported */
    int64_t longest_ns;                   /* the execution time of the slowest shard */
    bool has_unflushed;                   /* some answer lacks is_flushed; the caller adds its own */

    /* Private. */
    const struct search_input *input;
    struct buf user;
    struct link calls;
    bool has_answer, is_statistics; /* with `fingerprint`: what all answers must have in common */
    uint64_t fingerprint;
    size_t bytes, counted_bytes;
};

/* Gives a round without calls. It borrows `input`. */
struct search_round *search_round_new(const struct shard *shard, const struct search_input *input);

/* Cancels the remaining calls. */
void search_round_free(const struct shard *shard, struct search_round *round);

/* Asks the nodes that the origin's own packed referrals name. `listed` is as in struct search_answer. This function
 * and the next may fail the round, but never call on_ended. */
void search_round_follow(struct shard *shard, struct search_round *round, struct bytes referrals,
                         struct bytes listed);

/* Checks that the other nodes' answers, earlier and later ones, are of the same index and kind as the origin's own. */
void search_round_compare(struct search_round *round, uint64_t fingerprint, bool is_statistics);

static inline bool search_round_has_ended(const struct search_round *round) {
    return link_is_empty(&round->calls);
}
