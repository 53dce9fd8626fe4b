/* acceptor_internal.h: what the files of the state machine share. */
#pragma once

#include "cluster/acceptor/acceptor.h"

enum {
    FENCE_MS = 5000,
    PRESENT_MS = 1000,
    FORCED_STEPS = 1024, /* beyond the promises of failed elections that this node has not seen */
};

#define TOO_FAR_AHEAD "its term is implausibly far ahead"

static inline bool is_primary(const struct acceptor *w) {
    return w->facts.upstream == 0;
}

/* True if the node has been a member of a confirmed term, and has not heard that it no longer is. */
static inline bool is_member(const struct acceptor *w) {
    return w->kept.record.count != 0;
}

/* True if the node promises the terms of elections. See elector_needs_proof. */
static inline bool takes_part(const struct acceptor *w) {
    return w->kept.record.promised != 0 && acceptor_record_needs_proof(&w->kept.record);
}

static inline bool is_provisional(const struct acceptor_record *record) {
    return record->term > record->promised;
}

static inline bool is_listed(const struct acceptor_record *record, uint64_t id) {
    return acceptor_record_find(record, id) >= 0;
}

/* True for a primary that has a current term, which may be provisional. */
static inline bool has_office(const struct acceptor *w) {
    return is_primary(w) && (w->is_current || w->provisional.term != 0);
}

/* The record whose membership a primary maintains. */
static inline struct acceptor_record *office_of(struct acceptor *w) {
    return w->provisional.term != 0 ? &w->provisional : &w->kept.record;
}

/* ---- acceptor.c ---- */

bool acceptor__is_saved(const struct acceptor *w);

/* Replaces the node's claim and membership with those of `record`. */
void acceptor__adopt(struct acceptor *w, const struct acceptor_record *record);

/* Afterwards the node has no claim and no membership. */
void acceptor__end_membership(struct acceptor *w);

/* Takes a new ID, which belongs to no group. */
void acceptor__forget(struct acceptor *w);

/* Every ID and group name has 19 digits, so that the sizes of messages do not depend on it. */
uint64_t acceptor__random_name(struct acceptor *w);

/* ---- acceptor_primary.c ---- */

void acceptor__begin_term(struct acceptor *w, uint64_t term);
void acceptor__leave_office(struct acceptor *w);

/* Begins a provisional term, `steps` elections after `term` and the node's promise. It keeps its membership, if any. */
void acceptor__seize_term(struct acceptor *w, uint64_t term, unsigned steps);

/* ---- acceptor_members.c ---- */

/* Appends a pending member to the office, and returns its index. */
unsigned acceptor__add_member(struct acceptor *w, uint64_t id, struct acceptor_address address);
void acceptor__change_membership(struct acceptor *w);
void acceptor__note_address(struct acceptor *w, unsigned index, const char *host, int port);
void acceptor__update_members(struct acceptor *w);

/* The settled replicas that are connected. */
unsigned acceptor__count_present(const struct acceptor *w);

/* ---- the part of acceptor_update for each side ---- */

void acceptor__update_primary(struct acceptor *w);
void acceptor__update_link(struct acceptor *w);
