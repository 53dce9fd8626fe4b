/* acceptor.h: a data node's part in elections under min-replicas-to-ack, as a deterministic
 * state machine.
 *
 * The host calls acceptor_update before any other function whenever a fact may have changed, and saves the state when
 * acceptor_should_save is true. Thread: one at a time. Times are milliseconds of a monotonic clock. */
#pragma once

#include "cluster/acceptor/acceptor_record.h"

enum acceptor_data {
    ACCEPTOR_DATA_INTACT,
    ACCEPTOR_DATA_SYNCING, /* a full sync may replace it */
    ACCEPTOR_DATA_LOST,    /* it matches no offset */
};

struct acceptor_facts {
    int64_t now_ms;
    unsigned needed; /* min-replicas-to-ack */
    /* A majority of Basalt's sentinels, or of a cluster, takes it for the primary (I14 of acceptor.c). */
    bool is_supervised;
    bool is_among_members; /* that supervisor may also watch a member of some group */
    uint64_t upstream;     /* identifies a replica's primary; 0 on a primary */
    bool is_link_up;
    bool
        may_have_lost_group; /* it has just started as an empty primary, at the address of a member's primary */
    enum acceptor_data data;
    uint64_t history; /* changes when a full sync replaces the data */
    int64_t offset;
};

/* What an acceptor keeps through a restart. All zeros: nothing. */
struct acceptor_state {
    struct acceptor_record record;
    uint64_t upstream; /* acceptor_facts.upstream when it last followed or led its group */
    uint64_t shard;    /* see acceptor_decisions */
};

/* A primary's notes on one connection of a replica. All zeros for one that sent no record. */
struct acceptor_ticket {
    uint64_t id, primary_id; /* of both nodes at the handshake */
    uint64_t term, version;  /* of the membership that the replica is known to have */
    struct {
        uint64_t term, version;
        int64_t end; /* the offset after it; 0: there is none */
    } sent;          /* the announcement that it has not acknowledged yet */
    bool has_setting, was_member;
};

/* A replica's connection, as its primary sees it. The pointers are borrowed. */
struct acceptor_follower {
    struct acceptor_ticket *ticket;
    const char *host;
    int port;
    uint64_t serial;      /* greater for a later connection */
    int64_t acked_offset; /* -1: none */
};

/* A primary's notes on one of its members. */
struct acceptor_presence {
    int64_t seen_ms;
    int64_t address_kept_until_ms; /* the address changes no earlier */
    uint64_t serial;               /* earlier connections no longer speak for it */
    bool is_told;                  /* it has adopted the current membership */
    int64_t called_ms;
    struct acceptor_record call; /* from its latest handshake, while the primary is out of office */
};

/* The part of a record that must be durable before others rely on it. */
struct acceptor_identity {
    uint64_t group, id, promised, newcomer_term;
};

static inline struct acceptor_identity acceptor_identity_of(const struct acceptor_record *record) {
    return (struct acceptor_identity){record->group, record->id, record->promised,
                                      acceptor_record_newcomer_term(record)};
}

static inline void acceptor_set_identity(struct acceptor_record *record, struct acceptor_identity identity) {
    record->group = identity.group;
    record->id = identity.id;
    record->promised = identity.promised;
}

/* Private. */
struct acceptor {
    struct acceptor_state kept;
    bool is_current; /* the claim follows the offset; on a primary: it is in office */
    struct acceptor_facts facts;
    struct rng rng;
    struct acceptor_identity saved;
    struct acceptor_identity checked; /* as of the last acceptor_check, which follows every update */
    bool has_changed;                 /* `kept` has, apart from the offset */
    uint64_t void_term;               /* a proof for it may have seen data that the node no longer has */
    /* Until then it neither calls nor stands, so that an election can finish. */
    int64_t fenced_until_ms;

    /* A replica, or a primary that fetches. */
    struct {
        uint64_t id, promised; /* under which it is open */
        uint64_t peer_id;
        int64_t offset;  /* the peer's, at the handshake */
        bool is_trusted; /* the peer has every write of the claim */
        bool is_fetch;
    } link;
    struct acceptor_record offer; /* the claim to adopt once the data has reached `offer_end`; ID 0: none */
    int64_t offer_end;
    bool has_followed; /* any node, in this process */
    bool owes_call;    /* to a primary that stands */
    struct acceptor_address source;
    int64_t fetch_until_ms;

    /* A primary. */
    struct acceptor_record provisional; /* the term and membership until they are confirmed; term 0: none */
    struct acceptor_address address;
    uint64_t member_ids[ACCEPTOR_MEMBERS_MAX];
    uint64_t standing_term; /* with which it tries to elect itself */
    unsigned shard_size;    /* see acceptor_decisions, also for member_ids */
    unsigned former_needed; /* an election may still rely on this `needed` (I11); 0: none can */
    bool has_crashed;       /* and has not been elected since */
    bool may_lack_writes;   /* it has elected itself without a proof */
    int64_t idle_since_ms;  /* out of office */
    int64_t called_until_ms, superseded_until_ms, accepted_until_ms;
    int64_t followed_until_ms; /* shortly after it has last seen any replica that acknowledges */
    struct acceptor_presence presence[ACCEPTOR_MEMBERS_MAX];
};

/* `saved` must have a claim only if that is true of the loaded data (node_state.h). `has_stopped`: the data is exactly
 * that of a clean stop. */
void acceptor_init(struct acceptor *w, uint64_t seed, const struct acceptor_state *saved, bool has_stopped,
                   const struct acceptor_facts *facts);
void acceptor_update(struct acceptor *w, const struct acceptor_facts *facts);

/* False if the node is in no group, has no setting and is not superseded. The host may then skip everything but
 * handshakes. */
bool acceptor_is_active(const struct acceptor *w);

/* The node's own view, for logs and operators. A term beyond the promise is provisional. */
const struct acceptor_record *acceptor_view(const struct acceptor *w);

/* ---- saving ---- */

/* Returns the state to save. acceptor_should_save is false until it changes again. */
const struct acceptor_state *acceptor_export(struct acceptor *w);
bool acceptor_should_save(const struct acceptor *w);

/* Takes the identity of an exported state once that is durable. */
void acceptor_note_saved(struct acceptor *w, struct acceptor_identity saved);

/* The node's claim or estimate, with its identity and membership. */
static inline const struct acceptor_record *acceptor_claim(const struct acceptor *w) {
    return &w->kept.record;
}

/* True if the node may acknowledge or count writes under its claim, which then follows its offset. */
static inline bool acceptor_is_current(const struct acceptor *w) {
    return w->is_current;
}

/* ---- for operators. Each command returns NULL, or a static text that says why it has done
 * nothing. ---- */

/* Makes a primary's data that of its group: begins a provisional term, with only this node as a member. */
const char *acceptor_accept_data(struct acceptor *w);

/* Makes a primary remove the members that are away and have this address or ID, even if too few remain. */
const char *acceptor_remove(struct acceptor *w, struct bytes member);

/* Makes the node forget its group and promise, as if it had lost its file. */
const char *acceptor_leave(struct acceptor *w);

/* On a primary: true if this member of acceptor_view has been connected within the last second. */
bool acceptor_is_present(const struct acceptor *w, unsigned index);

/* The settled members that must return before a primary can count its replicas, with a bit for each. */
unsigned acceptor_find_awaited(const struct acceptor *w);

/* True for a primary that would found a membership if it were supervised. */
bool acceptor_lacks_supervisor(const struct acceptor *w);

/* ---- for electors ---- */

/* The record that others may rely on; all zeros unless the acceptor is active. */
struct acceptor_record acceptor_publish(const struct acceptor *w);

/* Promises `term`, unless a promise rules that out. Returns NULL, or a static text that says why no elector can have
 * chosen that term. */
const char *acceptor_fence(struct acceptor *w, uint64_t term);

/* Makes a candidate for `term` copy the data of another member. Repeat it every few seconds until that has begun. */
void acceptor_fetch(struct acceptor *w, uint64_t term, const struct acceptor_address *source);

/* True if the promise and the data are still those that an election for `term` has seen. */
bool acceptor_can_lead(const struct acceptor *w, uint64_t term);

/* The node becomes, or stays, a primary that has won `term`. Any other promotion counts as forced, and its term is
 * provisional until enough replicas follow it. */
void acceptor_lead(struct acceptor *w, uint64_t term);

/* What a cluster has decided so far. A field that has changed takes effect. It has no padding, so that it can be
 * compared as bytes. */
struct acceptor_decisions {
    uint64_t shard;     /* identifies the node's shard; a claim proves nothing in another one */
    uint64_t resets;    /* counts CLUSTER RESET, which has the same effect */
    unsigned may_stand; /* for the host: 1 unless the node has cluster-replica-no-failover */
    unsigned may_found; /* for the host: see acceptor_facts.is_supervised */
    uint64_t fence;     /* the term to promise */
    uint64_t fetches;   /* counts the requests to fetch from `source`, for that term */
    uint64_t lead;      /* the term that it has won; it applies before the role changes */
    /* What `shard` was before the node learned its shard's real ID, or 0. That change is no move. */
    uint64_t former_shard;
    uint64_t member_ids[ACCEPTOR_MEMBERS_MAX]; /* announced by the shard's other nodes; the rest is 0 */
    struct acceptor_address source;
    unsigned shard_size; /* the cluster's nodes in the shard; further members have been taken out */
};

/* Carries out what differs from `done`. */
void acceptor_apply_decisions(struct acceptor *w, const struct acceptor_decisions *done,
                              const struct acceptor_decisions *decisions);

/* ---- on a node that connects to another ---- */

/* The member to connect to instead of the primary, also on a primary. Port 0: there is none. */
static inline const struct acceptor_address *acceptor_source(const struct acceptor *w) {
    return &w->source;
}

/* True for a member that has not been pointed at another node since it last followed its group. */
bool acceptor_has_same_upstream(const struct acceptor *w);

bool acceptor_may_connect(const struct acceptor *w);

/* True if the next attempt to connect should not wait, because an election needs this node's call. */
bool acceptor_is_awaited(const struct acceptor *w);

/* A link opens. Returns the record to send in the handshake. */
struct acceptor_record acceptor_call(struct acceptor *w);

/* Returns NULL, or a static text that says why the link must close. */
const char *acceptor_accept(struct acceptor *w, const struct acceptor_answer *answer);

/* Takes an announcement from the stream, before any offset beyond it is acknowledged. */
void acceptor_hear(struct acceptor *w, const struct acceptor_record *announcement);

bool acceptor_may_keep_link(const struct acceptor *w);
bool acceptor_may_ack(const struct acceptor *w);

/* True if the acknowledgements must say that this node has min-replicas-to-ack, which its call may not have said. */
bool acceptor_asks_to_join(const struct acceptor *w);

/* ---- on the node that it connects to ---- */

/* Tells a primary where its replicas reach it. The next handshake puts that into the membership. */
void acceptor_set_address(struct acceptor *w, const struct acceptor_address *address);

/* Answers a replica. `doubt_out` is NULL, or a static text that says why the call was ignored. */
struct acceptor_answer acceptor_answer(struct acceptor *w, const struct acceptor_record *call,
                                       struct acceptor_ticket *ticket_out, const char **doubt_out);

/* Answers a candidate that fetches. */
struct acceptor_answer acceptor_answer_fetch(const struct acceptor *w);

/* What the host must do for a follower. */
enum acceptor_duty {
    ACCEPTOR_DUTY_NONE,
    ACCEPTOR_DUTY_ANNOUNCE,   /* append acceptor_view to the stream, and call acceptor_note_announced */
    ACCEPTOR_DUTY_DISCONNECT, /* it must call again */
};

/* Call for every connected replica after each acceptor_update. */
enum acceptor_duty acceptor_see(struct acceptor *w, const struct acceptor_follower *follower);

/* `end` is the offset after the announcement. */
void acceptor_note_announced(const struct acceptor *w, struct acceptor_ticket *ticket, int64_t end);

/* True if its acknowledgements count for min-replicas-to-ack. */
bool acceptor_counts(const struct acceptor *w, const struct acceptor_follower *follower);

/* True for a primary that may lack acknowledged writes, and so serves nobody until an election. */
bool acceptor_is_superseded(const struct acceptor *w);

/* True if the primary has elected itself without a proof. */
static inline bool acceptor_may_lack_writes(const struct acceptor *w) {
    return w->may_lack_writes;
}
