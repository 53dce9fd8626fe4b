/* elector.h: who may replace a primary. Pure functions.
 *
 * An *elector* is a sentinel, a cluster replica, or a primary that has no current term. It describes the nodes of the
 * group as it last saw them. All rules that use this description are here, so that all electors follow the same. */
#pragma once

#include "cluster/acceptor/acceptor_record.h"
#include "core/base/dynarray.h"

/* Why a replica that is stopped, frozen or cut off may not be promoted. */
#define ELECTOR_WHY_SILENT "does not answer"

/* For the log of a node or elector after a choice with `may_lose_writes`. */
#define ELECTOR_LOSS_WARNING                                                                                 \
    "Acknowledged writes may have been lost: too few members still have their data. The group goes on "      \
    "with the best data of those that have answered."

struct elector_node {
    void *owner; /* the elector's own struct for the node */
    struct acceptor_address address;
    struct acceptor_record record;
    /* Static: why it may not be promoted, as words that follow its address; NULL: it may. */
    const char *why_ineligible;
    /* An election would get its record. A primary vouches only if it takes no more writes: one that does is ahead of
     * every candidate. */
    bool can_vouch;
    bool is_up;          /* the elector does not take it for failed */
    bool is_current;     /* the record is from after the primary's failure, and of a possible member */
    bool is_primary;     /* it is the node to be replaced */
    bool is_foreign;     /* it is not known to be of that node's group */
    bool is_linked;      /* it has reported a working link to the primary */
    bool has_save_error; /* it cannot save a promise */
    bool
        is_setting_off; /* an operator has given it, or the primary that elects itself, min-replicas-to-ack 0 */
    unsigned good_replicas_needed; /* min-replicas-to-write */
    /* Among equally good candidates, the lowest priority wins, then the most data, then the lowest name. */
    int64_t priority, offset;
    bool has_keys;
    /* Unix time of its AOF's last write if its data is still that of its start; otherwise 0. */
    int64_t written_at_ms;
    const char *name; /* borrowed; may be NULL */
};

struct elector {
    bool needs_proof; /* the group has members, or may have */
    /* Only records that have promised this term count. With 0 all do, which predicts the result of fencing. */
    uint64_t term;
    struct DYNARRAY(struct elector_node) nodes; /* the caller frees it */
};

/* True if a failover needs a proof. Reads only `record`, `is_up` and `is_current` of the nodes, whose first is the
 * primary. `knows_primary`: its record is not empty only because the elector has never heard from it. */
bool elector_needs_proof(const struct elector *e, bool knows_primary);

/* The pointers are owners. */
struct elector_choice {
    void *candidate;      /* NULL: no node may be promoted */
    void *source;         /* if not NULL, the candidate must first fetch the data of this node */
    bool may_lose_writes; /* there is no proof, but no member that has answered has better data */
};

/* Chooses the node to promote. Unless `only` is NULL, considers no other owner as the candidate. */
struct elector_choice elector_choose(const struct elector *e, const void *only);

/* Appends why this candidate is not chosen, as a phrase without ',' or '='. It names the members that do not vouch. */
void elector_explain(const struct elector *e, const struct elector_node *node, struct buf *why);

/* A term that follows every promise in the candidate's group, except one that is implausibly far beyond its own. */
uint64_t elector_next_term(const struct elector *e, const struct acceptor_record *candidate, struct rng *rng);

/* A replica, as a primary that is about to stop sees it. */
struct elector_successor {
    const struct acceptor_record *record;
    bool is_linked, is_stopping;
    bool is_persistent, is_primary_persistent; /* a restart keeps the data */
};

/* Returns NULL if the replica is fit to take over, and otherwise a text like `why_ineligible`. */
const char *elector_why_unfit(struct elector_successor successor);

/* The *forecast*: true if some replica would be promoted, and no missing link or joining member would keep it from
 * writing. Otherwise appends why not, without ',' or '='. `is_writing`: the primary still works. Changes `nodes`. */
bool elector_forecast(struct elector *e, bool is_writing, struct buf *why);

/* Adds "; ADDRESS WORDS" to such a refusal. */
void elector_put_obstacle(const struct acceptor_address *address, const char *words, struct buf *why);

/* Appends INFO's line failover_possible, and failover_refusal unless `refusal` is empty. */
void elector_put_forecast(const char *prefix, struct bytes refusal, struct buf *text);
