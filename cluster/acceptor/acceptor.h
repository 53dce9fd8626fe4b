/* acceptor.h: a data node's part in elections under min-replicas-to-ack (ADR 151), as a deterministic state machine.
 *
 * The host calls acceptor_update before any other function whenever a fact may have changed, and saves the promise when
 * acceptor_is_saved is false. Thread: one at a time. Times are milliseconds of a monotonic clock. */
#pragma once

#include "cluster/acceptor/acceptor_record.h"

enum acceptor_data {
    ACCEPTOR_DATA_INTACT,
    ACCEPTOR_DATA_SYNCING, /* a full sync may replace it */
    ACCEPTOR_DATA_LOST,    /* it matches no offset */
};

struct acceptor_facts {
    int64_t now_ms;
    unsigned needed;    /* min-replicas-to-ack */
    int64_t absence_ms; /* after which a replica leaves the membership */
    bool is_supervised; /* by a Basalt sentinel or a cluster; otherwise a primary begins no term */
    uint64_t upstream;  /* identifies a replica's primary; 0 on a primary */
    bool is_link_up;
    enum acceptor_data data;
    int64_t offset;
    /* Only a simulator sets these (shards/runtime/injected_bugs.h). */
    bool injects_own_term_counts, injects_any_claim_deposes;
};

/* What a replica was told in its handshake. All zeros for one that sent no record. */
struct acceptor_ticket {
    uint64_t id, term, version;
};

/* A replica's connection, as its primary sees it. */
struct acceptor_follower {
    struct acceptor_ticket ticket;
    uint64_t address; /* a hash of its host and port */
    uint64_t serial;  /* greater for a later connection */
    bool has_acked;
};

/* A primary's notes on one of its members. */
struct acceptor_presence {
    int64_t seen_ms;
    uint64_t address, serial; /* of its latest connection */
    bool is_told;             /* it has adopted the current membership */
    struct acceptor_record call;
};

/* What a node keeps through a crash. */
struct acceptor_identity {
    uint64_t id, promised;
};

/* Private. */
struct acceptor {
    struct acceptor_record self;
    struct acceptor_record prior; /* from a forced promotion until the next real term: the record before it */
    struct acceptor_facts facts;
    struct rng rng;
    uint64_t saved_id, saved_promised;
    struct acceptor_identity checked; /* as of the last acceptor_check, which follows every update */
    int64_t
        fenced_until_ms; /* until then it neither calls nor starts a candidacy, so that an election can finish */

    /* A replica. */
    uint64_t link_id, link_promised; /* under which the link was opened */
    struct acceptor_record offer;    /* the primary's record, until the data has caught up with it */
    bool is_async;                   /* the primary has said that it waits for no replica */
    bool is_termless; /* the link is to a replica or a provisional primary, and so gives no term */
    struct acceptor_identity former[4]; /* in the groups that it has left, the latest first; not saved */

    /* A primary. */
    uint64_t candidacy; /* the term with which it tries to succeed itself */
    bool is_raising;    /* a greater `needed` waits to be completed */
    int64_t superseded_until_ms;
    int64_t followed_until_ms; /* shortly after it has last seen any replica that acknowledges */
    struct acceptor_presence presence[ACCEPTOR_MEMBERS_MAX];
};

/* `saved` is all zeros, or from acceptor_export. Its term must be 0 unless the data and the role are exactly as
 * then. */
void acceptor_init(struct acceptor *w, uint64_t seed, const struct acceptor_record *saved,
                   const struct acceptor_facts *facts);
void acceptor_update(struct acceptor *w, const struct acceptor_facts *facts);

/* False if the node behaves as if this module did not exist, and will until min-replicas-to-ack is set. */
bool acceptor_is_active(const struct acceptor *w);

/* The state to save; acceptor_note_saved takes it back once it is durable. A term beyond the promise is provisional. */
struct acceptor_record acceptor_export(const struct acceptor *w);
void acceptor_note_saved(struct acceptor *w, const struct acceptor_record *saved);
bool acceptor_is_saved(const struct acceptor *w);

/* ---- for electors ---- */

/* The record that others may rely on; all zeros unless the acceptor is active. */
struct acceptor_record acceptor_publish(const struct acceptor *w);

/* Promises `term`, unless a promise rules that out. Returns NULL, or a static text that says why no elector can have
 * chosen that term. */
const char *acceptor_fence(struct acceptor *w, uint64_t term);

/* True if the promise and the data are still those that a proof for `term` has seen. */
bool acceptor_can_lead(const struct acceptor *w, uint64_t term);

/* The node becomes, or stays, a primary with a proof for `term`. Any other promotion counts as forced, and its term
 * is provisional until enough replicas follow it. */
void acceptor_lead(struct acceptor *w, uint64_t term);

/* What a cluster's elections have decided so far. A field that has changed takes effect. */
struct acceptor_orders {
    uint64_t group; /* changes when the node seems to have joined another primary's group */
    uint64_t fence; /* the term to promise */
    uint64_t lead;  /* the term that it has won; it applies before the role changes */
};

/* Carries out what differs from `done`. */
void acceptor_obey(struct acceptor *w, const struct acceptor_orders *done,
                   const struct acceptor_orders *orders);

/* ---- on a replica ---- */

bool acceptor_may_connect(const struct acceptor *w);

/* A link opens. Returns the record to send in the handshake, or all zeros. */
struct acceptor_record acceptor_call(struct acceptor *w);

/* Takes the answer, all zeros if there was none. Returns NULL, or a static text that says why the link must close. */
const char *acceptor_accept(struct acceptor *w, const struct acceptor_record *answer, bool is_from_primary);

bool acceptor_may_keep_link(const struct acceptor *w);
bool acceptor_may_ack(const struct acceptor *w);

/* ---- on the node that it connects to ---- */

/* Returns the answer to a handshake. `doubt_out` is NULL, or a static text that says why the call was ignored. */
struct acceptor_record acceptor_answer(struct acceptor *w, const struct acceptor_record *call,
                                       struct acceptor_ticket *ticket_out, const char **doubt_out);

/* Call for every connected replica after each acceptor_update. */
void acceptor_see(struct acceptor *w, const struct acceptor_follower *follower);

/* True if its acknowledgements count for min-replicas-to-ack. */
bool acceptor_counts(const struct acceptor *w, const struct acceptor_follower *follower);

/* True if it must reconnect to learn the current term and membership. */
bool acceptor_is_outdated(const struct acceptor *w, const struct acceptor_follower *follower);

/* True for a primary that may lack acknowledged writes, and so must be replaced. */
bool acceptor_is_superseded(const struct acceptor *w);
