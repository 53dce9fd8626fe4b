/* acceptor.c: promises, terms and the membership. acceptor_record.c shows why a proof suffices if these hold:
 *
 *   I1  a node acknowledges, or as a primary counts, only in the term that it has promised. Others see a promise only
 *       once it is durable.
 *   I2  a replica adopts a term and membership only when its data has reached the primary's offset at the handshake,
 *       and acknowledges nothing before. It gives them up with its data.
 *   I3  a primary counts only settled members, once each, and only if they have adopted the current membership.
 *   I4  a member is settled or removed, or `needed` raised, only when every quorum of the settled members includes one
 *       that has adopted the announcement. A replaced primary can therefore complete no change.
 *   I5  a membership shrinks only to a primary and at least `needed` settled replicas, so that I4 can still be met.
 *   I6  a promise is never withdrawn. After a failed election the primary needs a proof for a later term.
 *   I7  a term that begins without a proof is *provisional*, and is no evidence of data. No node publishes it as the
 *       term of its data, and no acknowledgement counts in it. Its primary publishes the record that it had before. A
 *       replica that copies the primary's data gives up its own term, and gets none in return.
 *   I8  the primary *confirms* a provisional term, by promising it, when `needed` settled members have promised it and
 *       follow it. If the primary is demoted or fenced first, it gives the term up.
 *   I9  a caller's record is only a claim. No claim supersedes a primary that has its replicas, and only the claim of a
 *       member that is away makes it start a candidacy. Ignoring a claim is safe, because safety rests on the replicas'
 *       own promises.
 *   I10 no call or fence raises the promise by more than ACCEPTOR_STEPS_MAX elections, and calls raise it by at most
 *       one election per CANDIDACY_STEP_MS on average. Using up all terms therefore takes more than a year.
 *
 * Three events begin a provisional term: a forced promotion such as REPLICAOF NO ONE, min-replicas-to-ack 0 on a
 * primary, and a group's first term. By I7, a replica that is promoted by mistake returns as one that has fallen
 * behind: it neither deposes its primary nor outranks another replica. A primary that has never promised anything
 * counts every replica, also in its provisional first term: there is no earlier term whose writes it could lack.
 *
 * A write that is acknowledged in such a term survives like any other. By I8, the primary and `needed` members have
 * durably promised the term before then, and by I2 those that acknowledge the write publish the term. Every quorum of
 * the membership includes one of them, and that one supports no candidate of an earlier term. The argument needs these
 * nodes to be in the candidate's membership too, which is why a promoted member keeps its membership. A primary that
 * starts a new membership has founded a new group, and a failover among the rest of the old group knows nothing of its
 * writes. */
#include "cluster/acceptor/acceptor.h"

#include "core/base/min_max.h"

enum {
    FENCE_MS = 5000,
    SUPERSEDED_MS = 5000, /* outlasts the pause between a replica's calls */
    PRESENT_MS = 1000,
    CANDIDACY_STEP_MS = 10,
    FORCED_STEPS = 1024, /* beyond the promises of failed elections that this node has not seen */
};

static const char too_far_ahead[] = "its term is implausibly far ahead";

static bool is_primary(const struct acceptor *w) {
    return w->facts.upstream == 0;
}

static bool is_leading(const struct acceptor *w) {
    return is_primary(w) && w->self.term != 0 && w->self.term == w->self.promised; /* I1 */
}

/* A node has promised every other term that it has. */
static bool is_provisional(const struct acceptor_record *record) {
    return record->term > record->promised;
}

/* True for a primary that has promised a later term than its own, and needs a proof to go on. */
static bool is_fenced(const struct acceptor_record *record) {
    return record->term != 0 && record->term < record->promised;
}

static uint64_t latest_term(const struct acceptor_record *record) {
    return MAX_OF(record->term, record->promised);
}

/* What the node can state about its data (I7). */
static struct acceptor_record evidence(const struct acceptor *w) {
    struct acceptor_record record = w->self.term == 0 || is_provisional(&w->self) ? w->prior : w->self;
    record.id = w->self.id;
    record.promised = w->self.promised;
    return record;
}

static void leave_term(struct acceptor *w) {
    w->self = (struct acceptor_record){.id = w->self.id, .promised = w->self.promised};
}

/* Afterwards the node proves nothing. */
static void drop_term(struct acceptor *w) {
    leave_term(w);
    w->prior = (struct acceptor_record){0};
}

/* Every ID has 19 digits, so that the sizes of messages do not depend on it. */
static void forget(struct acceptor *w) {
    uint64_t id = rng_next(&w->rng) >> 2 | UINT64_C(1) << 62;
    w->self = (struct acceptor_record){.id = id & ~(uint64_t)ACCEPTOR_ANONYMOUS};
    w->offer = w->prior = (struct acceptor_record){0};
    w->fenced_until_ms = w->superseded_until_ms = 0;
}

static void reset_presence(struct acceptor *w) {
    for (size_t i = 0; i < ACCEPTOR_MEMBERS_MAX; i++)
        w->presence[i] = (struct acceptor_presence){.seen_ms = w->facts.now_ms - PRESENT_MS};
}

void acceptor_init(struct acceptor *w, uint64_t seed, const struct acceptor_record *saved,
                   const struct acceptor_facts *facts) {
    *w = (struct acceptor){.facts = *facts, .saved_id = saved->id, .saved_promised = saved->promised};
    rng_init(&w->rng, seed);
    forget(w);
    if (saved->id != 0 && facts->needed != 0)
        w->self = *saved;
    reset_presence(w);
}

bool acceptor_is_active(const struct acceptor *w) {
    return w->facts.needed != 0 || w->self.promised != 0;
}

struct acceptor_record acceptor_export(const struct acceptor *w) {
    return w->self;
}

void acceptor_note_saved(struct acceptor *w, const struct acceptor_record *saved) {
    w->saved_id = saved->id;
    w->saved_promised = saved->promised;
}

bool acceptor_is_saved(const struct acceptor *w) {
    return w->saved_promised == w->self.promised && (w->saved_id == w->self.id || latest_term(&w->self) == 0);
}

/* ---- elections ---- */

struct acceptor_record acceptor_publish(const struct acceptor *w) {
    struct acceptor_record record = evidence(w);
    if (!acceptor_is_active(w))
        return (struct acceptor_record){0};
    if (record.term == 0 || w->facts.data != ACCEPTOR_DATA_INTACT)
        record = (struct acceptor_record){.id = record.id, .needed = w->is_async ? 0 : w->facts.needed};
    record.promised = w->saved_id == record.id ? w->saved_promised : 0; /* I1 */
    return record;
}

const char *acceptor_fence(struct acceptor *w, uint64_t term) {
    if (w->self.promised == 0 || !acceptor_term_is_allowed(term, w->self.promised) || term == w->self.term)
        return NULL;
    if (!acceptor_term_is_plausible(term, w->self.promised)) /* I10 */
        return too_far_ahead;
    if (is_provisional(&w->self)) /* I8 */
        leave_term(w);
    w->self.promised = term;
    w->fenced_until_ms = w->facts.now_ms + FENCE_MS;
    return NULL;
}

bool acceptor_can_lead(const struct acceptor *w, uint64_t term) {
    return acceptor_is_saved(w) && w->self.promised == term && acceptor_publish(w).term != 0;
}

static void begin_term(struct acceptor *w, uint64_t term) {
    w->self.term = term;
    w->offer = w->prior = (struct acceptor_record){0};
    w->is_async = w->is_raising = false;
    w->superseded_until_ms = 0;
    reset_presence(w);
}

void acceptor_lead(struct acceptor *w, uint64_t term) {
    w->facts.upstream = 0;
    w->self = evidence(w);
    if (acceptor_publish(w).term == 0 || !acceptor_term_is_allowed(term, w->self.term))
        drop_term(w);
    else if (term != w->self.term)
        begin_term(w, term);
}

static void leave_group(struct acceptor *w) {
    if (w->self.promised != 0) {
        memmove(w->former + 1, w->former, sizeof w->former - sizeof *w->former);
        w->former[0] = (struct acceptor_identity){w->self.id, w->self.promised};
    }
    forget(w);
}

void acceptor_obey(struct acceptor *w, const struct acceptor_orders *done,
                   const struct acceptor_orders *orders) {
    if (orders->group != done->group)
        leave_group(w);
    if (orders->fence != done->fence)
        (void)acceptor_fence(w, orders->fence);
    if (orders->lead != done->lead)
        acceptor_lead(w, orders->lead);
}

static void change_membership(struct acceptor *w) {
    w->self.version++;
    for (size_t i = 0; i < ACCEPTOR_MEMBERS_MAX; i++)
        w->presence[i].is_told = false;
}

static void clear_membership(struct acceptor *w) {
    w->self.members[0] = w->self.id;
    w->self.count = w->self.settled = 1;
    w->self.needed = w->facts.needed;
    reset_presence(w);
    change_membership(w);
}

/* Begins a provisional term, `steps` elections after the latest that the node knows. */
static void seize_term(struct acceptor *w, unsigned steps) {
    begin_term(w, acceptor_term_after(latest_term(&w->self), steps, &w->rng));
    if (!acceptor_record_is_settled(&w->self, w->self.id))
        clear_membership(w);
}

static void force_promotion(struct acceptor *w, bool is_data_intact) {
    struct acceptor_record prior = w->self = evidence(w);
    seize_term(w, FORCED_STEPS);
    if (w->facts.injects_own_term_counts)
        w->self.promised = w->self.term;
    if (is_data_intact)
        w->prior = prior;
}

/* ---- a primary ---- */

static void start_candidacy(struct acceptor *w, uint64_t beyond) {
    if (w->facts.now_ms < w->fenced_until_ms || acceptor_is_superseded(w))
        return;
    uint64_t term = acceptor_term_after(MAX_OF(beyond, latest_term(&w->self)), 1, &w->rng);
    w->fenced_until_ms = w->facts.now_ms + (int64_t)acceptor_term_steps(latest_term(&w->self), term) *
                                               CANDIDACY_STEP_MS; /* I10 */
    if (is_provisional(&w->self)) {                               /* it had no proof before either */
        w->self.term = term;
        change_membership(w);
    } else {
        w->self.promised = w->candidacy = term;
    }
}

/* I6 */
static void advance_candidacy(struct acceptor *w) {
    if (w->self.promised != w->candidacy) {
        start_candidacy(w, 0);
        return;
    }
    struct acceptor_record self = acceptor_publish(w);
    struct acceptor_proof proof = acceptor_proof_begin(&self, w->candidacy);
    for (unsigned i = 0; i < self.count; i++)
        acceptor_proof_add(&proof, &w->presence[i].call);
    if (acceptor_proof_holds(&proof))
        begin_term(w, w->candidacy);
}

/* An anonymous member is in no quorum. Even so, a forced primary admits no stranger on the strength of one that does
 * not follow it. */
static bool is_membership_known(const struct acceptor *w) {
    const struct acceptor_record *r = &w->self;
    unsigned unaware = 0;
    for (unsigned i = 0; i < r->settled; i++)
        unaware += r->members[i] != r->id && !w->presence[i].is_told &&
                   (!(r->members[i] & ACCEPTOR_ANONYMOUS) || w->prior.term != 0);
    return unaware < acceptor_quorum(r->settled, r->needed);
}

static bool is_present(const struct acceptor *w, unsigned index) {
    return w->facts.now_ms - w->presence[index].seen_ms < PRESENT_MS;
}

static unsigned count_present(const struct acceptor *w) {
    unsigned present = 0;
    for (unsigned i = 0; i < w->self.settled; i++)
        present += is_present(w, i);
    return present;
}

/* True if the primary's own connections refute a claim that it has been replaced: a proof for a later term would have
 * taken one of these replicas away. Before the first term there is no membership, so any replica will do. */
static bool has_replicas(const struct acceptor *w) {
    if (w->self.term == 0)
        return w->facts.now_ms < w->followed_until_ms && !acceptor_is_superseded(w);
    return !is_fenced(&w->self) && count_present(w) >= w->facts.needed;
}

/* True if the member has been away for long, or another one has its address. */
static bool has_left(const struct acceptor *w, unsigned index) {
    const struct acceptor_presence *p = &w->presence[index];
    if (w->self.members[index] == w->self.id || is_present(w, index))
        return false;
    for (unsigned i = 0; i < w->self.count; i++)
        if (is_present(w, i) && w->presence[i].address == p->address)
            return true;
    return w->facts.now_ms - p->seen_ms > w->facts.absence_ms;
}

static void swap_members(struct acceptor *w, unsigned a, unsigned b) {
    uint64_t id = w->self.members[a];
    struct acceptor_presence presence = w->presence[a];
    w->self.members[a] = w->self.members[b];
    w->presence[a] = w->presence[b];
    w->self.members[b] = id;
    w->presence[b] = presence;
}

/* The first step of a change: nothing here lowers the quorum or lets another replica count. */
static void announce_changes(struct acceptor *w) {
    struct acceptor_record *r = &w->self;
    unsigned present = count_present(w);
    if (w->facts.needed < r->needed || w->is_raising != (w->facts.needed > r->needed))
        change_membership(w);
    w->is_raising = w->facts.needed > r->needed;
    if (!w->is_raising)
        r->needed = w->facts.needed;
    for (unsigned i = r->settled; i-- > 0 && present >= w->facts.needed;) { /* I5 */
        if (has_left(w, i)) {
            swap_members(w, i, --r->settled);
            change_membership(w);
        }
    }
}

/* I4 */
static void complete_changes(struct acceptor *w) {
    struct acceptor_record *r = &w->self;
    if ((r->settled == r->count && !w->is_raising) || !is_membership_known(w))
        return;
    for (unsigned i = r->count; i-- > r->settled;)
        if (has_left(w, i))
            swap_members(w, i, --r->count);
    r->settled = r->count;
    r->needed = w->facts.needed;
    w->is_raising = false;
    change_membership(w);
}

/* I8. The new version of the membership makes the members reconnect, and adopt the term. They then list this node's ID,
 * so that must be durable. */
static void confirm_term(struct acceptor *w) {
    unsigned told = 0;
    for (unsigned i = 0; i < w->self.settled; i++)
        told += w->presence[i].is_told;
    if (w->facts.needed == 0 || told < w->facts.needed || !acceptor_is_saved(w))
        return;
    w->self.promised = w->self.term;
    w->prior = (struct acceptor_record){0};
    change_membership(w);
}

static void update_primary(struct acceptor *w) {
    if (w->self.term == 0)
        return;
    if (w->facts.needed == 0 && (w->self.needed != 0 || !is_provisional(&w->self))) {
        clear_membership(w);
        seize_term(w, 1);
    }
    if (is_fenced(&w->self)) {
        advance_candidacy(w);
        return;
    }
    if (has_replicas(w) && !w->facts.injects_any_claim_deposes) /* I9 */
        w->superseded_until_ms = 0;
    announce_changes(w);
    complete_changes(w);
    if (is_provisional(&w->self))
        confirm_term(w);
}

/* I9. Returns NULL, or why the claim of a later term or promise is ignored. `index` is the caller's in the
 * membership. */
static const char *check_claim(const struct acceptor *w, const struct acceptor_record *call, int index,
                               bool is_deposing) {
    if (is_deposing && w->facts.injects_any_claim_deposes)
        return NULL;
    if (index >= 0 && is_present(w, (unsigned)index) && !is_fenced(&w->self))
        return "it has the ID of a replica that is connected";
    if (is_deposing && has_replicas(w))
        return "it claims a later term, but this primary still has its replicas";
    if (is_deposing)
        return w->self.term == 0 || index >= 0 || acceptor_record_find(call, w->self.id) >= 0
                   ? NULL
                   : "it is of another group";
    if (index < 0)
        return "it claims a later promise, but is not a member";
    return acceptor_term_is_plausible(call->promised, latest_term(&w->self)) ? NULL : too_far_ahead; /* I10 */
}

/* True if the caller's data shows that this primary has been replaced. Two forced promotions can reach the same number
 * of elections. A provisional term then yields to the confirmed one, in which writes may have been acknowledged. */
static bool shows_successor(const struct acceptor *w, const struct acceptor_record *call) {
    if (w->self.term == 0)
        return call->promised != 0;
    return is_provisional(&w->self) ? !acceptor_term_is_allowed(w->self.term, call->term)
                                    : acceptor_term_is_later(call->term, w->self.term);
}

static const char *note_call(struct acceptor *w, const struct acceptor_record *call) {
    int index = call->id == w->self.id ? -1 : acceptor_record_find(&w->self, call->id);
    bool is_deposing = shows_successor(w, call);
    bool is_ahead = is_deposing || !acceptor_term_is_allowed(latest_term(&w->self), call->promised);
    const char *doubt = is_ahead ? check_claim(w, call, index, is_deposing) : NULL;
    if (doubt != NULL)
        return doubt;
    if (index >= 0)
        w->presence[index].call = *call;
    if (is_deposing)
        w->superseded_until_ms = w->facts.now_ms + SUPERSEDED_MS;
    else if (is_ahead)
        start_candidacy(w, call->promised);
    update_primary(w);
    return NULL;
}

struct acceptor_record acceptor_answer(struct acceptor *w, const struct acceptor_record *call,
                                       struct acceptor_ticket *ticket_out, const char **doubt_out) {
    *doubt_out = is_primary(w) ? note_call(w, call) : NULL;
    struct acceptor_record answer = w->self;
    if (answer.term == 0)
        answer.needed = w->is_async ? 0 : w->facts.needed;
    *ticket_out = is_primary(w) ? (struct acceptor_ticket){call->id, answer.term, answer.version}
                                : (struct acceptor_ticket){.id = call->id};
    return answer;
}

static uint64_t member_id(const struct acceptor_follower *follower) {
    return follower->ticket.id ? follower->ticket.id : follower->address | ACCEPTOR_ANONYMOUS;
}

bool acceptor_is_outdated(const struct acceptor *w, const struct acceptor_follower *follower) {
    const struct acceptor_ticket *ticket = &follower->ticket;
    if (ticket->id == 0 || !is_primary(w))
        return false;
    return ticket->term != w->self.term || ticket->version != w->self.version ||
           w->self.term < w->self.promised;
}

void acceptor_see(struct acceptor *w, const struct acceptor_follower *follower) {
    struct acceptor_record *r = &w->self;
    if (!is_primary(w) || w->facts.needed == 0)
        return;
    if (follower->has_acked)
        w->followed_until_ms = w->facts.now_ms + PRESENT_MS;
    if (latest_term(r) == 0 && w->facts.is_supervised && follower->has_acked && !acceptor_is_superseded(w))
        seize_term(w, 0);
    int index = acceptor_record_find(r, member_id(follower));
    if (index < 0 && r->term != 0 && !is_fenced(r) && follower->has_acked &&
        r->count < ACCEPTOR_MEMBERS_MAX) {
        index = (int)r->count++;
        r->members[index] = member_id(follower);
        w->presence[index] = (struct acceptor_presence){0};
        change_membership(w);
    }
    if (index < 0 || r->members[index] == r->id || follower->serial < w->presence[index].serial)
        return;
    struct acceptor_presence *p = &w->presence[index];
    p->seen_ms = w->facts.now_ms;
    p->address = follower->address;
    p->serial = follower->serial;
    p->is_told |= follower->has_acked && !acceptor_is_outdated(w, follower); /* I2 */
}

bool acceptor_counts(const struct acceptor *w, const struct acceptor_follower *follower) {
    if (w->self.promised == 0 || w->facts.needed == 0)
        return !acceptor_is_superseded(w);
    int index = acceptor_record_find(&w->self, member_id(follower));
    return is_leading(w) && acceptor_is_saved(w) && index >= 0 && (unsigned)index < w->self.settled &&
           w->presence[index].serial == follower->serial && !acceptor_is_outdated(w, follower); /* I3 */
}

bool acceptor_is_superseded(const struct acceptor *w) {
    return is_primary(w) && w->facts.needed != 0 &&
           ((w->self.term == 0 && w->self.promised != 0) || w->facts.now_ms < w->superseded_until_ms);
}

/* ---- a replica ---- */

bool acceptor_may_connect(const struct acceptor *w) {
    return w->facts.now_ms >= w->fenced_until_ms;
}

static uint64_t active_id(const struct acceptor *w) {
    return acceptor_is_active(w) ? w->self.id : 0;
}

struct acceptor_record acceptor_call(struct acceptor *w) {
    w->link_id = active_id(w);
    w->link_promised = w->self.promised;
    w->offer = (struct acceptor_record){0};
    return acceptor_publish(w);
}

/* A node may return to a group, or have missed some gossip and taken its primary's successor for another group's. By
 * I4, the membership might never admit its new ID. So it resumes the old one without a term, as after a crash, unless
 * that one's promise would force the primary into a candidacy for which this node could not vouch. */
static bool rejoin_group(struct acceptor *w, const struct acceptor_record *answer) {
    if (evidence(w).term != 0 || acceptor_record_find(answer, w->self.id) >= 0)
        return false;
    for (size_t i = 0; i < COUNT_OF(w->former); i++) {
        struct acceptor_identity former = w->former[i];
        if (former.id == 0 || acceptor_record_find(answer, former.id) < 0 ||
            !acceptor_term_is_allowed(latest_term(answer), former.promised))
            continue;
        w->former[i] = (struct acceptor_identity){w->self.id, w->self.promised};
        w->self = (struct acceptor_record){.id = former.id, .promised = former.promised};
        return true;
    }
    return false;
}

/* True if only a promise keeps this node from following a primary that does not list it. By I9, that primary will not
 * start a candidacy for it. The node may take a new ID, like one that has lost its file: the old ID never acknowledges
 * again, and the data has no acknowledged write of a later term than the primary's. A chained replica does the same,
 * because its upstream may have dropped their common promise in this way. `term` is the one that following would
 * promise. */
static bool needs_new_id(const struct acceptor *w, const struct acceptor_record *answer, uint64_t term) {
    return answer->term != 0 && acceptor_record_find(answer, w->self.id) < 0 &&
           !acceptor_term_is_allowed(term, w->self.promised) &&
           acceptor_term_is_allowed(answer->term, evidence(w).term);
}

const char *acceptor_accept(struct acceptor *w, const struct acceptor_record *answer, bool is_from_primary) {
    bool is_candidate = is_from_primary && is_fenced(answer);
    uint64_t term = is_from_primary ? answer->term : answer->promised;
    if (!acceptor_may_keep_link(w))
        return "an election has begun";
    if (w->link_id == 0)
        return NULL;
    if (rejoin_group(w, answer))
        return "its membership has this node's former ID; reconnecting with that";
    if (is_candidate && w->self.promised != 0 && acceptor_term_is_allowed(answer->promised, w->self.promised))
        w->self.promised = answer->promised;
    if (is_candidate)
        return "the primary is renewing its term after a failed election";
    if (needs_new_id(w, answer, term)) {
        leave_group(w);
        return "this node has left its membership; reconnecting with a new ID";
    }
    if (!acceptor_term_is_allowed(term, w->self.promised)) /* I1 */
        return "it may lack acknowledged writes; setting min-replicas-to-ack to 0 here overrides this";
    w->is_async = answer->needed == 0;
    w->is_termless = !is_from_primary || is_provisional(answer); /* I7 */
    if (w->is_async)
        drop_term(w);
    /* Only a settled member helps to confirm a term. Another replica stays free to follow this node back. */
    if (is_from_primary && is_provisional(answer) && !acceptor_record_is_settled(answer, w->self.id))
        term = w->self.promised;
    w->link_promised = w->self.promised = w->is_async ? 0 : term;
    if (!w->is_termless && !w->is_async)
        w->offer = *answer;
    return NULL;
}

bool acceptor_may_keep_link(const struct acceptor *w) {
    return w->link_id == active_id(w) && w->link_promised == w->self.promised;
}

bool acceptor_may_ack(const struct acceptor *w) {
    return acceptor_may_keep_link(w) && w->offer.term == 0 && /* I2 */
           (w->self.promised == 0 || acceptor_is_saved(w));
}

static void update_replica(struct acceptor *w) {
    const struct acceptor_facts *facts = &w->facts;
    bool is_receiving =
        facts->is_link_up || facts->data == ACCEPTOR_DATA_SYNCING || facts->offset != w->self.offset;
    if (is_provisional(&w->self)) /* I8 */
        leave_term(w);
    if (facts->data == ACCEPTOR_DATA_LOST || (w->is_termless && is_receiving)) /* I2 */
        drop_term(w);
    if (w->offer.term == 0 || !acceptor_may_keep_link(w) || !facts->is_link_up ||
        facts->data != ACCEPTOR_DATA_INTACT || facts->offset < w->offer.offset) /* I2 */
        return;
    w->offer.id = w->self.id;
    w->self = w->offer;
    w->offer = w->prior = (struct acceptor_record){0};
}

/* ---- every step ---- */

/* Asserts the invariants that one node's state can show. I3 to I5, I9 and I10 restrict single decisions instead, and
 * are marked where those are made. Terms are compared by their elections, because the last election has no
 * successor. */
static void acceptor_check(struct acceptor *w) {
    const struct acceptor_record *self = &w->self;
    bool is_replica = !is_primary(w);
    dcheck(self->settled <= self->count && self->count <= ACCEPTOR_MEMBERS_MAX);
    for (unsigned i = 0; i < self->count; i++) /* I3: no member counts twice */
        dcheck(acceptor_record_find(self, self->members[i]) == (int)i);
    if (is_replica && w->offer.term != 0 && acceptor_may_keep_link(w))
        dcheck(w->offer.term == self->promised); /* I1 */
    if (is_replica && w->facts.data == ACCEPTOR_DATA_LOST)
        dcheck(evidence(w).term == 0); /* I2 */
    if (self->id == w->checked.id && self->promised != 0)
        dcheck(!acceptor_term_is_later(w->checked.promised, self->promised)); /* I6 */
    dcheck(!acceptor_term_is_later(evidence(w).term, self->promised));        /* I7 */
    dcheck(!is_replica || !is_provisional(self));                             /* I8 */
    w->checked = (struct acceptor_identity){self->id, self->promised};
}

void acceptor_update(struct acceptor *w, const struct acceptor_facts *facts) {
    bool is_promoted = !is_primary(w) && facts->upstream == 0;
    bool is_turned_off = facts->needed == 0 && (w->facts.needed != 0 || w->self.promised != 0);
    bool was_intact = w->facts.data == ACCEPTOR_DATA_INTACT;
    if (facts->upstream != w->facts.upstream)
        w->fenced_until_ms = 0;
    w->facts = *facts;
    w->is_async &= !is_primary(w);
    w->is_termless &= !is_primary(w);
    if (is_turned_off)
        memset(w->former, 0, sizeof w->former);
    if (is_turned_off && (!is_primary(w) || is_promoted || w->self.term == 0))
        forget(w);
    if (is_promoted && w->self.promised != 0)
        force_promotion(w, was_intact);
    if (!is_primary(w))
        update_replica(w);
    w->self.offset = w->self.term != 0 ? facts->offset : 0;
    if (is_primary(w))
        update_primary(w);
    acceptor_check(w);
}
