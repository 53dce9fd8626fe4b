/* search_phase.h: the initiator of a query asks the other nodes, and follows their redirects.
 *
 * A *phase* ends when every redirect has been answered, or within a tick of a failure. It belongs to the query's
 * coordinator, whose baton the caller holds. It goes on while the initiator's own shards run their passes. */
#pragma once

#include "core/base/dynarray.h"
#include "shards/search/query/search_owner.h"

struct search_phase {
    /* Set by the caller, at any time. */
    void (*on_ended)(struct shard *shard, void *ctx); /* may be NULL; may free the phase */
    void *ctx;
    int64_t timeout_ms; /* of the query; a silent node is given up sooner if it is not 0 */
    int64_t delay_ms;   /* before each call */

    /* The results so far. The caller may take them when the phase has ended. */
    struct buf why;                       /* not empty: the phase has failed; the caller may also fail it */
    struct search_statistics *statistics; /* the sum of all responses that have statistics; may be NULL */
    struct DYNARRAY(struct buf) results;  /* what the other responses have exported */
    int64_t longest_ns;                   /* the execution time of the slowest shard */
    bool has_unflushed;                   /* some response lacks is_flushed; the caller adds its own */

    /* Private. */
    const struct search_input *input;
    struct buf user;
    struct link calls;
    bool has_response, is_statistics; /* with `fingerprint`: what all responses must have in common */
    uint64_t fingerprint;
    size_t bytes, counted_bytes;
};

/* Gives a phase without calls. It borrows `input`. */
struct search_phase *search_phase_new(const struct shard *shard, const struct search_input *input);

/* Cancels the remaining calls. */
void search_phase_free(const struct shard *shard, struct search_phase *phase);

/* Asks the nodes that the initiator's own packed redirects name. `listed` is as in struct search_response. This
 * function and the next may fail the phase, but never call on_ended. */
void search_phase_follow(struct shard *shard, struct search_phase *phase, struct bytes redirects,
                         struct bytes listed);

/* Checks that the other nodes' responses, earlier and later ones, are of the same index and kind as the initiator's
 * own. */
void search_phase_compare(struct search_phase *phase, uint64_t fingerprint, bool is_statistics);

static inline bool search_phase_has_ended(const struct search_phase *phase) {
    return link_is_empty(&phase->calls);
}
