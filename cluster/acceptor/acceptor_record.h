/* acceptor_record.h: what a data node states about its data. Pure functions.
 *
 * A *group* is a primary and its replicas. It gets a random name with its first term. A *term* is one primary's time
 * in office. Its high half counts elections and its low half is random, so that no two electors choose the same. Terms
 * of different groups cannot be compared. The *membership* lists the primary and the replicas whose acknowledgements it
 * may count. */
#pragma once

#include "core/base/buf.h"
#include "core/base/min_max.h"
#include "core/base/rng.h"

enum {
    ACCEPTOR_MEMBERS_MAX = 16,    /* of a membership; further replicas are not counted */
    ACCEPTOR_STEPS_MAX = 1 << 16, /* elections that a node can plausibly have missed */
    ACCEPTOR_STARTING = 2, /* the ID of a node that has not read its state file yet; no member has it */
};

/* Where a member listens. All zeros: unknown. A forecast may name a node by a `host` without a port. */
struct acceptor_address {
    char host[UINT8_MAX + 1];
    int port;
};

/* The result is unknown unless `host` could be a host name or an IP address, and the port is valid. */
struct acceptor_address acceptor_address_of(struct bytes host, int64_t port);

/* Reads and writes "host:port". An unknown address is the empty text. */
bool acceptor_address_parse(struct bytes text, struct acceptor_address *address_out);
void acceptor_address_put(const struct acceptor_address *address, struct buf *text);

/* Reads "term@host:port", an order to fetch. */
bool acceptor_order_parse(struct bytes text, uint64_t *term_out, struct acceptor_address *source_out);

/* False if either is unknown. */
bool acceptor_address_equal(const struct acceptor_address *a, const struct acceptor_address *b);

/* All zeros: no record. It has over 4 KiB, so frequent code should not copy it. */
struct acceptor_record {
    uint64_t group;    /* 0: none */
    uint64_t id;       /* a node has a different one in each group */
    uint64_t promised; /* it takes no part in acknowledging the writes of an earlier term */
    /* The *claim*: the node has acknowledged no write beyond this offset of this term and version of the membership,
     * and its data has all acknowledged writes up to there. With term 0 the node has no claim. `version` and `offset`
     * are then an *estimate* of its data's term and offset, which proves nothing. Without a membership, they
     * describe a *newcomer* instead: see acceptor_record_newcomer_term. */
    uint64_t term, version;
    int64_t offset;
    unsigned needed; /* the group's min-replicas-to-ack, which elections rely on (I11 of acceptor.c) */
    unsigned count;
    unsigned settled; /* the first members; the others are joining or leaving, and are not counted */
    uint64_t members[ACCEPTOR_MEMBERS_MAX];
    struct acceptor_address addresses[ACCEPTOR_MEMBERS_MAX];
};

/* The record of a node that is still loading its data, with `needed` as its min-replicas-to-ack. It says only that a
 * failover needs a proof. With 0, there is no record. */
static inline struct acceptor_record acceptor_record_of_starting(unsigned needed) {
    return (struct acceptor_record){.id = needed != 0 ? ACCEPTOR_STARTING : 0, .needed = needed};
}

/* True if the record says that the group has min-replicas-to-ack. A membership exists only with that setting. */
static inline bool acceptor_record_needs_proof(const struct acceptor_record *record) {
    return record->needed != 0;
}

/* A *newcomer* has followed a primary that did not list it, and has adopted no membership since. So none of its
 * acknowledgements has counted in that primary's term or a later one. Returns that term, or 0 for any other node.
 * A newcomer's `offset` is 1 if that term was confirmed, and 0 if it was provisional. */
static inline uint64_t acceptor_record_newcomer_term(const struct acceptor_record *record) {
    return record->count == 0 && record->term == 0 ? record->version : 0;
}

/* The text is "id-promised-term-version-offset-needed-settled[-member...],group[,address...]", with decimal numbers.
 * Failure writes all zeros. */
void acceptor_record_put(const struct acceptor_record *record, struct buf *text);
bool acceptor_record_parse(struct bytes text, struct acceptor_record *record_out);

/* The answer to a handshake. All zeros: the peer has given none. */
struct acceptor_answer {
    enum { ACCEPTOR_FROM_PRIMARY, ACCEPTOR_FROM_REPLICA, ACCEPTOR_FROM_SOURCE } from;
    struct acceptor_record record;
    int64_t end; /* from a source: the offset of its data, which may be beyond its claim */
};

/* The text is "primary RECORD", "replica RECORD" or "source END RECORD". Any other gives all zeros. */
void acceptor_answer_put(const struct acceptor_answer *answer, struct buf *text);
void acceptor_answer_parse(struct bytes text, struct acceptor_answer *answer_out);

/* The member's index, or -1. */
int acceptor_record_find(const struct acceptor_record *record, uint64_t id);
bool acceptor_record_is_settled(const struct acceptor_record *record, uint64_t id);

/* True if the node itself is joining or leaving. Electors choose it last: it accepts no write until more than `needed`
 * settled members follow it, and its membership may have fewer of those than that of a settled candidate. */
static inline bool acceptor_record_is_pending(const struct acceptor_record *record) {
    return record->term != 0 && !acceptor_record_is_settled(record, record->id);
}

/* Unless the set is empty, appends `label` and the members whose bits it has, each as its address or else its ID. */
void acceptor_record_put_members(const struct acceptor_record *record, unsigned set, const char *label,
                                 struct buf *text);

/* True if `a` describes later data than `b`. Either may be an estimate. Only a member describes its data. */
bool acceptor_record_is_ahead(const struct acceptor_record *a, const struct acceptor_record *b);

/* True if the record belongs to another group than the named one. */
static inline bool acceptor_record_is_foreign(const struct acceptor_record *record, uint64_t group) {
    return record->group != 0 && group != 0 && record->group != group;
}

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

/* How many of `count` members an election may do without: `needed`, but fewer than half, and at least 1. */
static inline unsigned acceptor_dispensable(unsigned count, unsigned needed) {
    return MIN_OF(needed, MAX_OF(count - 1, 2U) / 2);
}
