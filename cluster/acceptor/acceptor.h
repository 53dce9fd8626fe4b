/* acceptor.h: a data node's part in elections under min-replicas-to-ack (docs/design/failover.md), as a deterministic
 * state machine.
 *
 * The host calls acceptor_update before any other function whenever a fact may have changed, and saves the state when
 * acceptor_should_save is true. Thread: one at a time. Times are milliseconds of a monotonic clock. */
#pragma once

#include "cluster/acceptor/acceptor_file.h"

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
    bool has_copied_files; /* it has started from copies, which may be an old backup */
    enum acceptor_data data;
    uint64_t history; /* changes when a full sync replaces the data, and with it the replication ID */
    int64_t offset;
    /* Only a simulator sets these (shards/runtime/injected_bugs.h). */
    bool injects_own_term_counts, injects_any_claim_deposes;
};

/* What a replica was told in its handshake. All zeros for one that sent no record. */
struct acceptor_ticket {
    uint64_t id, term, version;
    bool was_member; /* the record that the replica has sent lists it */
};

/* A replica's connection, as its primary sees it. */
struct acceptor_follower {
    struct acceptor_ticket ticket;
    const char *host; /* borrowed */
    int port;
    uint64_t serial; /* greater for a later connection */
    bool has_acked;
};

/* A primary's notes on one of its members. */
struct acceptor_presence {
    int64_t seen_ms;
    int64_t address_kept_until_ms; /* the address changes no earlier */
    uint64_t serial;               /* earlier connections no longer speak for it */
    bool is_told;                  /* it has adopted the current membership */
    struct {
        uint64_t promised, term, version;
        int64_t offset;
    } call; /* from its latest handshake */
};

/* Private. */
struct acceptor {
    struct acceptor_record self;
    struct acceptor_record prior; /* while `self` has no confirmed term: the last one that it had (I7) */
    struct acceptor_facts facts;
    struct rng rng;
    struct acceptor_identity previous; /* in the group that it has left last */
    uint64_t upstream;                 /* facts.upstream when it last followed or led its group */
    struct {
        struct acceptor_identity identity;
        uint64_t term, version, upstream;
    } saved;
    struct {
        uint64_t promised;
        uint64_t version;             /* of the membership, if it was in the term that it had promised */
    } crash;                          /* from its file; all zeros if its last stop was clean */
    struct acceptor_identity checked; /* as of the last acceptor_check, which follows every update */
    /* Until then it neither calls nor starts a re-election, so that an election can finish. */
    int64_t fenced_until_ms;

    /* A replica. */
    uint64_t link_id, link_promised; /* under which the link was opened */
    struct acceptor_record offer;    /* the primary's record, until the data has caught up with it */
    bool is_async;                   /* the primary has said that it waits for no replica */
    bool awaits_async_sync; /* it has given up its promise for such a primary, and has not synced since */
    bool has_moved;         /* to another shard of a cluster, and it has followed no node there yet */

    /* A primary. */
    struct acceptor_address address;
    uint64_t reelection_term; /* the term with which it tries to succeed itself */
    /* A primary that continues its term after a clean stop skips the versions between these two (I13). */
    struct {
        enum { ACCEPTOR_SKIP_NONE, ACCEPTOR_SKIP_DUE, ACCEPTOR_SKIP_DONE } state;
        uint64_t from, to;
    } skip;
    bool is_raising;         /* a greater `needed` waits to be completed */
    bool has_own_membership; /* it has started the membership itself, and has been a primary since */
    int64_t superseded_until_ms;
    int64_t
        accepted_until_ms; /* an operator has accepted its data, and the term for that is not confirmed yet */
    int64_t followed_until_ms; /* shortly after it has last seen any replica that acknowledges */
    struct acceptor_presence presence[ACCEPTOR_MEMBERS_MAX];
};

/* `saved` is all zeros, or from acceptor_export. `is_intact`: the data and the role are exactly as they were then.
 * Otherwise the node keeps its identity and its membership, but not its term, unless it is a primary that last ran
 * with min-replicas-to-ack 0. */
void acceptor_init(struct acceptor *w, uint64_t seed, const struct acceptor_file *saved, bool is_intact,
                   const struct acceptor_facts *facts);
void acceptor_update(struct acceptor *w, const struct acceptor_facts *facts);

/* False if the node behaves as if this module did not exist, and will until min-replicas-to-ack is set. */
bool acceptor_is_active(const struct acceptor *w);

/* The node's own view, for logs and operators. A term beyond the promise is provisional. */
static inline const struct acceptor_record *acceptor_view(const struct acceptor *w) {
    return &w->self;
}

/* The state to save; acceptor_note_saved takes it back once it is durable. */
struct acceptor_file acceptor_export(const struct acceptor *w);
void acceptor_note_saved(struct acceptor *w, const struct acceptor_file *saved);

/* The evidence of a node that is in no confirmed term, such as a chained replica; otherwise NULL. Its data may have
 * gone beyond that record's offset, so after a clean restart the record belongs to acceptor_recover. */
const struct acceptor_record *acceptor_find_prior(const struct acceptor *w);

/* True if the identity and the promise are durable. Until then the node neither acknowledges nor vouches. */
bool acceptor_is_saved(const struct acceptor *w);

/* True if any part of the file is outdated. Nothing waits for the membership to be saved. */
bool acceptor_should_save(const struct acceptor *w);

/* ---- for a host whose data survives a crash (docs/design/failover.md) ---- */

/* The record to keep with the data as a checkpoint, or NULL if there is none at the moment. */
const struct acceptor_record *acceptor_find_evidence(const struct acceptor *w);

/* True if earlier checkpoints must go, because the node takes or has data that may lack acknowledged writes. */
bool acceptor_gives_up_data(const struct acceptor *w);

/* Call after acceptor_init, with the last checkpoint. The data must have every acknowledged write up to it, and the
 * node must have acknowledged none beyond it. Returns false, and changes nothing, if it is not of this identity. */
bool acceptor_recover(struct acceptor *w, const struct acceptor_record *checkpoint);

/* ---- for operators (docs/design/failover.md). Each command returns NULL, or a static text that says why it has done
 * nothing. ---- */

/* Makes a primary's data that of its group: begins a provisional term, with only this node as a member. */
const char *acceptor_accept_data(struct acceptor *w);

/* Makes a primary remove the members that are away and have this address or ID, even if too few remain. */
const char *acceptor_remove(struct acceptor *w, struct bytes member);

/* Makes the node forget its groups and promises, as if it had lost its file. */
const char *acceptor_leave(struct acceptor *w);

/* On a primary: true if this member of acceptor_view has been connected within the last second. */
bool acceptor_is_present(const struct acceptor *w, unsigned index);

/* True if a primary has replicas that it cannot count until absent members return. Then appends those members. */
bool acceptor_put_awaited(const struct acceptor *w, struct buf *text);

/* ---- for electors ---- */

/* The record that others may rely on; all zeros unless the acceptor is active. */
struct acceptor_record acceptor_publish(const struct acceptor *w);

/* Promises `term`, unless a promise rules that out. Returns NULL, or a static text that says why no elector can have
 * chosen that term. */
const char *acceptor_fence(struct acceptor *w, uint64_t term);

/* True if the promise and the data are still those that a proof for `term` has seen. */
bool acceptor_can_lead(const struct acceptor *w, uint64_t term);

/* True for a primary that has started without a term, but with evidence from before a promise of a later term. Usually
 * it has won that term, and was stopped before it could begin it. It may stand and vouch as a replica would. */
bool acceptor_is_electable(const struct acceptor *w);

/* The node becomes, or stays, a primary with a proof for `term`. Any other promotion counts as forced, and its term
 * is provisional until enough replicas follow it. */
void acceptor_lead(struct acceptor *w, uint64_t term);

/* What a cluster's elections have decided so far. A field that has changed takes effect. */
struct acceptor_decisions {
    uint64_t group; /* changes when the node seems to have joined another primary's group */
    uint64_t fence; /* the term to promise */
    uint64_t lead;  /* the term that it has won; it applies before the role changes */
    /* 1 while a restart would drop the term. A bool would add padding, and decisions are compared as bytes. */
    uint64_t has_moved;
};

/* Carries out what differs from `done`. */
void acceptor_apply_decisions(struct acceptor *w, const struct acceptor_decisions *done,
                              const struct acceptor_decisions *decisions);

/* ---- on a replica ---- */

bool acceptor_may_connect(const struct acceptor *w);

/* A link opens. Returns the record to send in the handshake, or all zeros. */
struct acceptor_record acceptor_call(struct acceptor *w);

/* Takes the answer, all zeros if there was none. Returns NULL, or a static text that says why the link must close. */
const char *acceptor_accept(struct acceptor *w, const struct acceptor_record *answer, bool is_from_primary);

bool acceptor_may_keep_link(const struct acceptor *w);
bool acceptor_may_ack(const struct acceptor *w);

/* ---- on the node that it connects to ---- */

/* Tells a primary where its replicas reach it. The next handshake puts that into the membership. */
void acceptor_set_address(struct acceptor *w, const struct acceptor_address *address);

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
