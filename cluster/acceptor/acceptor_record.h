/* acceptor_record.h: what a data node states about its data, and when such statements prove that a node holds every
 * acknowledged write (ADR 151). Pure functions.
 *
 * A *term* names one primary's time in office. Its high half counts elections and its low half is random, so that no
 * two electors choose the same. The *membership* lists the primary and the replicas whose acknowledgements it may
 * count. */
#pragma once

#include "core/base/buf.h"
#include "core/base/rng.h"

enum {
    ACCEPTOR_MEMBERS_MAX = 16,    /* of a membership; further replicas are not counted */
    ACCEPTOR_STEPS_MAX = 1 << 16, /* elections that a node can plausibly have missed */
    ACCEPTOR_ANONYMOUS = 1, /* the bit in the ID of a member that keeps no record, such as a stock replica */
};

/* All zeros: no record. */
struct acceptor_record {
    uint64_t id;
    uint64_t promised; /* it takes no part in acknowledging the writes of an earlier term */
    /* The node's data has every write acknowledged before this version of this term's membership, and ends at this
     * offset. With term 0 it proves nothing and has no membership. */
    uint64_t term, version;
    int64_t offset;
    unsigned needed; /* min-replicas-to-ack; 0: a failover needs no proof */
    unsigned count;
    unsigned settled; /* the first members; the others are joining or leaving, and are not counted */
    uint64_t members[ACCEPTOR_MEMBERS_MAX];
};

/* The text is decimal numbers joined by '-': the fields in order, without `count`. Failure writes all zeros. */
void acceptor_record_put(const struct acceptor_record *record, struct buf *text);
bool acceptor_record_parse(struct bytes text, struct acceptor_record *record_out);

/* The member's index, or -1. */
int acceptor_record_find(const struct acceptor_record *record, uint64_t id);
bool acceptor_record_is_settled(const struct acceptor_record *record, uint64_t id);

/* A new term, `steps` elections after `term`. */
uint64_t acceptor_term_after(uint64_t term, unsigned steps, struct rng *rng);
bool acceptor_term_is_later(uint64_t term, uint64_t than);

/* The number of elections from one term to a later one; 0 if it is not later. */
uint64_t acceptor_term_steps(uint64_t from, uint64_t to);

/* False if `term` is so far beyond a known one that it must be forged or damaged. Terms are finite, so a node that
 * promised the last one could take part in no further election. */
static inline bool acceptor_term_is_plausible(uint64_t term, uint64_t known) {
    return acceptor_term_steps(known, term) <= ACCEPTOR_STEPS_MAX;
}

/* True if a node that has made this promise may take part in `term`. */
static inline bool acceptor_term_is_allowed(uint64_t term, uint64_t promised) {
    return promised == 0 || term == promised || acceptor_term_is_later(term, promised);
}

/* How many of `count` members include one of any primary and `needed` replicas. At least 1. */
static inline unsigned acceptor_quorum(unsigned count, unsigned needed) {
    return count > needed ? count - needed : 1;
}

/* The evidence for one candidate. It is collected by acceptor_proof_begin and acceptor_proof_add. */
struct acceptor_proof {
    const struct acceptor_record *candidate; /* borrowed */
    uint64_t term;
    unsigned supporting, ahead; /* a bit per member: it has no more data than the candidate; it has more */
};

/* Only records that have promised `term` count. With 0 all do, which predicts whether fencing would succeed. */
struct acceptor_proof acceptor_proof_begin(const struct acceptor_record *candidate, uint64_t term);
void acceptor_proof_add(struct acceptor_proof *proof, const struct acceptor_record *record);

/* True if the candidate holds every acknowledged write and, unless the term is 0, no earlier term can add one. */
bool acceptor_proof_holds(const struct acceptor_proof *proof);

/* Appends why it does not hold, as a phrase without ',', ':' or '='. */
void acceptor_proof_explain(const struct acceptor_proof *proof, struct buf *text);
