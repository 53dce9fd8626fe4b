/* acceptor_internal.h: what the files of the state machine share. */
#pragma once

#include "cluster/acceptor/acceptor.h"
#include "core/base/min_max.h"

enum {
    FENCE_MS = 5000,
    SUPERSEDED_MS = 5000, /* outlasts the pause between a replica's calls */
    PRESENT_MS = 1000,
    ADDRESS_KEPT_MS = 10000, /* so that two nodes with one ID do not change the membership all the time */
    REELECTION_STEP_MS = 10,
    SKIPPED_VERSIONS_MIN = 1 << 24, /* and at most twice as many */
    FORCED_STEPS = 1024,            /* beyond the promises of failed elections that this node has not seen */
};

#define TOO_FAR_AHEAD "its term is implausibly far ahead"

static inline bool is_primary(const struct acceptor *w) {
    return w->facts.upstream == 0;
}

static inline bool is_leading(const struct acceptor *w) {
    return is_primary(w) && acceptor_record_is_leading(&w->self); /* I1 */
}

/* A node has promised every other term that it has. */
static inline bool is_provisional(const struct acceptor_record *record) {
    return record->term > record->promised;
}

/* True for a primary that has promised a later term than its own, and needs a proof to go on. */
static inline bool is_fenced(const struct acceptor_record *record) {
    return record->term != 0 && record->term < record->promised;
}

static inline uint64_t latest_term(const struct acceptor_record *record) {
    return MAX_OF(record->term, record->promised);
}

static inline bool is_self_settled(const struct acceptor *w) {
    return acceptor_record_is_settled(&w->self, w->self.id);
}

/* The record that describes the node's data (I7). Only `self` has the current identity. */
static inline const struct acceptor_record *evidence(const struct acceptor *w) {
    return w->self.term == 0 || is_provisional(&w->self) ? &w->prior : &w->self;
}

static inline struct acceptor_identity identity_of(const struct acceptor_record *record) {
    return (struct acceptor_identity){record->group, record->id, record->promised};
}

static inline struct acceptor_record with_identity(const struct acceptor_record *record,
                                                   struct acceptor_identity identity) {
    struct acceptor_record result = *record;
    result.group = identity.group;
    result.id = identity.id;
    result.promised = identity.promised;
    return result;
}

/* ---- acceptor.c ---- */

/* The membership stays, for a forced promotion. */
void acceptor__leave_term(struct acceptor *w);

/* Afterwards the node proves nothing. */
void acceptor__drop_term(struct acceptor *w);

/* Every ID and group name has 19 digits, so that the sizes of messages do not depend on it. */
uint64_t acceptor__random_name(struct acceptor *w);

/* Gives a primary's group a random name if it has none. */
void acceptor__name_group(struct acceptor *w);

/* Takes a new ID, which belongs to no group. */
void acceptor__forget(struct acceptor *w);

void acceptor__leave_group(struct acceptor *w);

void acceptor__leave_all_groups(struct acceptor *w);

void acceptor__begin_term(struct acceptor *w, uint64_t term);

void acceptor__change_membership(struct acceptor *w);

unsigned acceptor__add_member(struct acceptor *w, uint64_t id, struct acceptor_address address);

void acceptor__clear_membership(struct acceptor *w);

/* Begins a provisional term, `steps` elections after `term` and every term that the node knows. A node that was not a
 * member joins the membership like a replica. */
void acceptor__seize_term(struct acceptor *w, uint64_t term, unsigned steps);

/* Begins a provisional term far beyond `term`, and keeps the evidence of the node's data (I7). */
void acceptor__force_term(struct acceptor *w, uint64_t term);

/* ---- the part of acceptor_update for each role ---- */

void acceptor__update_primary(struct acceptor *w);
void acceptor__update_replica(struct acceptor *w);
