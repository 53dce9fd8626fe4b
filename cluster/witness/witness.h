/* witness.h: a data node's part in elections under min-replicas-to-ack (ADR 151), as a deterministic state machine.
 *
 * The host calls witness_update before any other function whenever a fact may have changed, and saves the promise when
 * witness_is_saved is false. Thread: one at a time. Times are milliseconds of a monotonic clock. */
#pragma once

#include "cluster/witness/witness_record.h"

enum witness_data {
    WITNESS_DATA_INTACT,
    WITNESS_DATA_SYNCING, /* a full sync may replace it */
    WITNESS_DATA_LOST,    /* it matches no offset */
};

struct witness_facts {
    int64_t now_ms;
    unsigned needed;    /* min-replicas-to-ack */
    int64_t absence_ms; /* after which a replica leaves the roster */
    bool is_supervised; /* by a Basalt sentinel or a cluster; otherwise a primary begins no term */
    uint64_t upstream;  /* identifies a replica's primary; 0 on a primary */
    bool is_link_up;
    enum witness_data data;
    int64_t offset;
};

/* What a replica was told in its handshake. All zeros for one that sent no record. */
struct witness_ticket {
    uint64_t id, term, version;
};

/* A replica's connection, as its primary sees it. */
struct witness_follower {
    struct witness_ticket ticket;
    uint64_t address; /* a hash of its host and port */
    uint64_t serial;  /* greater for a later connection */
    bool has_acked;
};

/* A primary's notes on a member of its roster. */
struct witness_presence {
    int64_t seen_ms;
    uint64_t address, serial; /* of its latest connection */
    bool is_told;             /* it has adopted the current roster */
    struct witness_record call;
};

/* What a node keeps through a crash. */
struct witness_identity {
    uint64_t id, promised;
};

/* Private. */
struct witness {
    struct witness_record self;
    struct witness_record prior; /* from a forced promotion until the next real term: the record before it */
    struct witness_facts facts;
    struct rng rng;
    uint64_t saved_id, saved_promised;
    int64_t fenced_until_ms; /* until then it neither calls nor bids, so that an election can finish */

    /* A replica. */
    uint64_t link_id, link_promised; /* under which the link was opened */
    struct witness_record offer;     /* the primary's record, until the data has caught up with it */
    bool is_async;                   /* the primary has said that it waits for no replica */
    bool is_termless; /* the link is to a replica or a provisional primary, and so gives no term */
    struct witness_identity former[4]; /* in the groups that it has left, the latest first; not saved */

    /* A primary. */
    uint64_t bid;    /* the term with which it tries to succeed itself */
    bool is_raising; /* a greater `needed` waits to be completed */
    int64_t superseded_until_ms;
    int64_t followed_until_ms; /* shortly after it has last seen any replica that acknowledges */
    struct witness_presence presence[WITNESS_MEMBERS_MAX];
};

/* `saved` is all zeros, or from witness_export. Its term must be 0 unless the data and the role are exactly as then. */
void witness_init(struct witness *w, uint64_t seed, const struct witness_record *saved,
                  const struct witness_facts *facts);
void witness_update(struct witness *w, const struct witness_facts *facts);

/* False if the node behaves as if this module did not exist, and will until min-replicas-to-ack is set. */
bool witness_is_active(const struct witness *w);

/* The state to save; witness_note_saved takes it back once it is durable. A term beyond the promise is provisional. */
struct witness_record witness_export(const struct witness *w);
void witness_note_saved(struct witness *w, const struct witness_record *saved);
bool witness_is_saved(const struct witness *w);

/* ---- for electors ---- */

/* The record that others may rely on; all zeros unless the witness is active. */
struct witness_record witness_publish(const struct witness *w);

/* Promises `term`, unless a promise rules that out. Returns NULL, or a static text that says why no elector can have
 * chosen that term. */
const char *witness_fence(struct witness *w, uint64_t term);

/* True if the promise and the data are still those that a proof for `term` has seen. */
bool witness_can_lead(const struct witness *w, uint64_t term);

/* The node becomes, or stays, a primary with a proof for `term`. Any other promotion counts as forced, and its term
 * is provisional until enough replicas follow it. */
void witness_lead(struct witness *w, uint64_t term);

/* What a cluster's elections have decided so far. A field that has changed takes effect. */
struct witness_orders {
    uint64_t group; /* changes when the node seems to have joined another primary's group */
    uint64_t fence; /* the term to promise */
    uint64_t lead;  /* the term that it has won; it applies before the role changes */
};

/* Carries out what differs from `done`. */
void witness_obey(struct witness *w, const struct witness_orders *done, const struct witness_orders *orders);

/* ---- on a replica ---- */

bool witness_may_connect(const struct witness *w);

/* A link opens. Returns the record to send in the handshake, or all zeros. */
struct witness_record witness_call(struct witness *w);

/* Takes the answer, all zeros if there was none. Returns NULL, or a static text that says why the link must close. */
const char *witness_accept(struct witness *w, const struct witness_record *answer, bool is_from_primary);

bool witness_may_keep_link(const struct witness *w);
bool witness_may_ack(const struct witness *w);

/* ---- on the node that it connects to ---- */

/* Returns the answer to a handshake. `doubt_out` is NULL, or a static text that says why the call was ignored. */
struct witness_record witness_answer(struct witness *w, const struct witness_record *call,
                                     struct witness_ticket *ticket_out, const char **doubt_out);

/* Call for every connected replica after each witness_update. */
void witness_see(struct witness *w, const struct witness_follower *follower);

/* True if its acknowledgements count for min-replicas-to-ack. */
bool witness_counts(const struct witness *w, const struct witness_follower *follower);

/* True if it must reconnect to learn the current term and roster. */
bool witness_is_outdated(const struct witness *w, const struct witness_follower *follower);

/* True for a primary that may lack acknowledged writes, and so must be replaced. */
bool witness_is_superseded(const struct witness *w);
