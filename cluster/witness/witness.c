/* witness.c: promises, terms and the roster. witness_record.c shows why a proof suffices if these hold:
 *
 *   I1  a node acknowledges, or as a primary counts, only in the term that it has promised. Others see a promise only
 *       once it is durable.
 *   I2  a replica adopts a term and roster only when its data has reached the primary's offset at the handshake, and
 *       acknowledges nothing before. It gives them up with its data.
 *   I3  a primary counts only settled members, once each, and only if they have adopted the current roster.
 *   I4  a member is settled or removed, or `needed` raised, only when every quorum of the settled members includes one
 *       that has adopted the announcement. A replaced primary can therefore complete no change.
 *   I5  a roster shrinks only to a primary and at least `needed` settled replicas, so that I4 can still be met.
 *   I6  a promise is never withdrawn. After a failed election the primary needs a proof for a later term. */
#include "cluster/witness/witness.h"

#include "core/base/min_max.h"

enum {
    FENCE_MS = 5000,
    SUPERSEDED_MS = 5000, /* outlasts the pause between a replica's calls */
    PRESENT_MS = 1000,
    FORCED_STEPS = 1024, /* beyond the promises of failed elections that this node has not seen */
};

static bool is_primary(const struct witness *w) {
    return w->facts.upstream == 0;
}

static bool is_leading(const struct witness *w) {
    return is_primary(w) && w->self.term != 0 && w->self.term == w->self.promised; /* I1 */
}

static void drop_term(struct witness *w) {
    w->self = (struct witness_record){.id = w->self.id, .promised = w->self.promised};
}

/* Every ID has 19 digits, so that the sizes of messages do not depend on it. */
static void forget(struct witness *w) {
    uint64_t id = rng_next(&w->rng) >> 2 | UINT64_C(1) << 62;
    w->self = (struct witness_record){.id = id & ~(uint64_t)WITNESS_ANONYMOUS};
    w->offer = (struct witness_record){0};
    w->fenced_until_ms = w->superseded_until_ms = 0;
}

static void reset_presence(struct witness *w) {
    for (size_t i = 0; i < WITNESS_MEMBERS_MAX; i++)
        w->presence[i] = (struct witness_presence){.seen_ms = w->facts.now_ms - PRESENT_MS};
}

void witness_init(struct witness *w, uint64_t seed, const struct witness_record *saved,
                  const struct witness_facts *facts) {
    *w = (struct witness){.facts = *facts, .saved_id = saved->id, .saved_promised = saved->promised};
    rng_init(&w->rng, seed);
    forget(w);
    if (saved->id != 0 && facts->needed != 0)
        w->self = *saved;
    reset_presence(w);
}

bool witness_is_active(const struct witness *w) {
    return w->facts.needed != 0 || w->self.promised != 0;
}

struct witness_record witness_export(const struct witness *w) {
    return w->self;
}

void witness_note_saved(struct witness *w, const struct witness_record *saved) {
    w->saved_id = saved->id;
    w->saved_promised = saved->promised;
}

bool witness_is_saved(const struct witness *w) {
    return w->saved_promised == w->self.promised && (w->saved_id == w->self.id || w->self.promised == 0);
}

/* ---- elections ---- */

struct witness_record witness_publish(const struct witness *w) {
    struct witness_record record = w->self;
    if (!witness_is_active(w))
        return (struct witness_record){0};
    if (record.term == 0 || w->facts.data != WITNESS_DATA_INTACT)
        record = (struct witness_record){.id = record.id, .needed = w->is_async ? 0 : w->facts.needed};
    record.promised = w->saved_id == record.id ? w->saved_promised : 0; /* I1 */
    return record;
}

void witness_fence(struct witness *w, uint64_t term) {
    if (w->self.promised == 0 || !witness_term_is_allowed(term, w->self.promised) || term == w->self.term)
        return;
    w->self.promised = term;
    w->fenced_until_ms = w->facts.now_ms + FENCE_MS;
}

bool witness_can_lead(const struct witness *w, uint64_t term) {
    return witness_is_saved(w) && w->self.promised == term && witness_publish(w).term != 0;
}

static void begin_term(struct witness *w, uint64_t term) {
    w->self.term = term;
    w->offer = (struct witness_record){0};
    w->is_async = w->is_raising = false;
    w->superseded_until_ms = 0;
    reset_presence(w);
}

void witness_lead(struct witness *w, uint64_t term) {
    w->facts.upstream = 0;
    if (witness_publish(w).term == 0 || !witness_term_is_allowed(term, w->self.term))
        drop_term(w);
    else if (term != w->self.term)
        begin_term(w, term);
}

static void leave_group(struct witness *w) {
    if (w->self.promised != 0) {
        memmove(w->former + 1, w->former, sizeof w->former - sizeof *w->former);
        w->former[0] = (struct witness_identity){w->self.id, w->self.promised};
    }
    forget(w);
}

void witness_obey(struct witness *w, const struct witness_orders *done, const struct witness_orders *orders) {
    if (orders->group != done->group)
        leave_group(w);
    if (orders->fence != done->fence)
        witness_fence(w, orders->fence);
    if (orders->lead != done->lead)
        witness_lead(w, orders->lead);
}

static void change_roster(struct witness *w) {
    w->self.version++;
    for (size_t i = 0; i < WITNESS_MEMBERS_MAX; i++)
        w->presence[i].is_told = false;
}

static void clear_roster(struct witness *w) {
    w->self.members[0] = w->self.id;
    w->self.count = w->self.settled = 1;
    w->self.needed = w->facts.needed;
    reset_presence(w);
    change_roster(w);
}

/* Begins a term without a proof. */
static void seize_term(struct witness *w, uint64_t term) {
    int index = witness_record_find(&w->self, w->self.id);
    w->self.promised = term;
    begin_term(w, term);
    if (index < 0 || (unsigned)index >= w->self.settled)
        clear_roster(w);
}

/* ---- a primary ---- */

static void start_bid(struct witness *w, uint64_t beyond) {
    if (w->facts.now_ms < w->fenced_until_ms || witness_is_superseded(w))
        return;
    w->self.promised = w->bid = witness_term_after(MAX_OF(beyond, w->self.promised), 1, &w->rng);
    if (w->facts.needed == 0)
        begin_term(w, w->bid);
}

/* I6 */
static void advance_bid(struct witness *w) {
    if (w->self.promised != w->bid) {
        start_bid(w, 0);
        return;
    }
    struct witness_record self = witness_publish(w);
    struct witness_proof proof = witness_proof_begin(&self, w->bid);
    for (unsigned i = 0; i < self.count; i++)
        witness_proof_add(&proof, &w->presence[i].call);
    if (witness_proof_holds(&proof))
        begin_term(w, w->bid);
}

/* An anonymous member is in no quorum. */
static bool is_roster_known(const struct witness *w) {
    const struct witness_record *r = &w->self;
    unsigned unaware = 0;
    for (unsigned i = 0; i < r->settled; i++)
        unaware += r->members[i] != r->id && !(r->members[i] & WITNESS_ANONYMOUS) && !w->presence[i].is_told;
    return unaware < witness_quorum(r->settled, r->needed);
}

static bool is_present(const struct witness *w, unsigned index) {
    return w->facts.now_ms - w->presence[index].seen_ms < PRESENT_MS;
}

/* True if the member has been away for long, or another one has its address. */
static bool has_left(const struct witness *w, unsigned index) {
    const struct witness_presence *p = &w->presence[index];
    if (w->self.members[index] == w->self.id || is_present(w, index))
        return false;
    for (unsigned i = 0; i < w->self.count; i++)
        if (is_present(w, i) && w->presence[i].address == p->address)
            return true;
    return w->facts.now_ms - p->seen_ms > w->facts.absence_ms;
}

static void swap_members(struct witness *w, unsigned a, unsigned b) {
    uint64_t id = w->self.members[a];
    struct witness_presence presence = w->presence[a];
    w->self.members[a] = w->self.members[b];
    w->presence[a] = w->presence[b];
    w->self.members[b] = id;
    w->presence[b] = presence;
}

/* The first step of a change: nothing here lowers the quorum or lets another replica count. */
static void announce_changes(struct witness *w) {
    struct witness_record *r = &w->self;
    unsigned present = 0;
    if (w->facts.needed < r->needed || w->is_raising != (w->facts.needed > r->needed))
        change_roster(w);
    w->is_raising = w->facts.needed > r->needed;
    if (!w->is_raising)
        r->needed = w->facts.needed;
    for (unsigned i = 0; i < r->settled; i++)
        present += is_present(w, i);
    for (unsigned i = r->settled; i-- > 0 && present >= w->facts.needed;) { /* I5 */
        if (has_left(w, i)) {
            swap_members(w, i, --r->settled);
            change_roster(w);
        }
    }
}

/* I4 */
static void complete_changes(struct witness *w) {
    struct witness_record *r = &w->self;
    if ((r->settled == r->count && !w->is_raising) || !is_roster_known(w))
        return;
    for (unsigned i = r->count; i-- > r->settled;)
        if (has_left(w, i))
            swap_members(w, i, --r->count);
    r->settled = r->count;
    r->needed = w->facts.needed;
    w->is_raising = false;
    change_roster(w);
}

static void update_primary(struct witness *w) {
    if (w->self.term == 0)
        return;
    if (w->facts.needed == 0 && w->self.needed != 0) {
        clear_roster(w);
        seize_term(w, witness_term_after(w->self.promised, 1, &w->rng));
    }
    if (!is_leading(w)) {
        advance_bid(w);
        return;
    }
    announce_changes(w);
    complete_changes(w);
}

/* A replica with the data of another group has no say here. */
static void note_call(struct witness *w, const struct witness_record *call) {
    int index = witness_record_find(&w->self, call->id);
    bool is_related = index >= 0 || call->term == 0 || witness_record_find(call, w->self.id) >= 0;
    if (index >= 0)
        w->presence[index].call = *call;
    if (w->self.term == 0 ? call->promised != 0
                          : is_related && witness_term_is_later(call->term, w->self.term))
        w->superseded_until_ms = w->facts.now_ms + SUPERSEDED_MS;
    else if (is_related && !witness_term_is_allowed(w->self.promised, call->promised))
        start_bid(w, call->promised);
    update_primary(w);
}

struct witness_record witness_answer(struct witness *w, const struct witness_record *call,
                                     struct witness_ticket *ticket_out) {
    if (is_primary(w))
        note_call(w, call);
    struct witness_record answer = w->self;
    if (answer.term == 0)
        answer.needed = w->is_async ? 0 : w->facts.needed;
    *ticket_out = is_primary(w) ? (struct witness_ticket){call->id, answer.term, answer.version}
                                : (struct witness_ticket){.id = call->id};
    return answer;
}

static uint64_t member_id(const struct witness_follower *follower) {
    return follower->ticket.id ? follower->ticket.id : follower->address | WITNESS_ANONYMOUS;
}

bool witness_is_outdated(const struct witness *w, const struct witness_follower *follower) {
    const struct witness_ticket *ticket = &follower->ticket;
    if (ticket->id == 0 || !is_primary(w))
        return false;
    return ticket->term != w->self.term || ticket->version != w->self.version ||
           w->self.term != w->self.promised;
}

void witness_see(struct witness *w, const struct witness_follower *follower) {
    struct witness_record *r = &w->self;
    if (!is_primary(w) || w->facts.needed == 0)
        return;
    if (r->promised == 0 && w->facts.is_supervised && follower->has_acked && !witness_is_superseded(w))
        seize_term(w, witness_term_after(0, 0, &w->rng));
    int index = witness_record_find(r, member_id(follower));
    if (index < 0 && is_leading(w) && follower->has_acked && r->count < WITNESS_MEMBERS_MAX) {
        index = (int)r->count++;
        r->members[index] = member_id(follower);
        w->presence[index] = (struct witness_presence){0};
        change_roster(w);
    }
    if (index < 0 || r->members[index] == r->id || follower->serial < w->presence[index].serial)
        return;
    struct witness_presence *p = &w->presence[index];
    p->seen_ms = w->facts.now_ms;
    p->address = follower->address;
    p->serial = follower->serial;
    p->is_told |= follower->has_acked && !witness_is_outdated(w, follower); /* I2 */
}

bool witness_counts(const struct witness *w, const struct witness_follower *follower) {
    if (w->self.promised == 0 || w->facts.needed == 0)
        return !witness_is_superseded(w);
    int index = witness_record_find(&w->self, member_id(follower));
    return is_leading(w) && index >= 0 && (unsigned)index < w->self.settled &&
           w->presence[index].serial == follower->serial && !witness_is_outdated(w, follower); /* I3 */
}

bool witness_is_superseded(const struct witness *w) {
    return is_primary(w) && w->facts.needed != 0 &&
           ((w->self.term == 0 && w->self.promised != 0) || w->facts.now_ms < w->superseded_until_ms);
}

/* ---- a replica ---- */

bool witness_may_connect(const struct witness *w) {
    return w->facts.now_ms >= w->fenced_until_ms;
}

static uint64_t active_id(const struct witness *w) {
    return witness_is_active(w) ? w->self.id : 0;
}

struct witness_record witness_call(struct witness *w) {
    w->link_id = active_id(w);
    w->link_promised = w->self.promised;
    w->offer = (struct witness_record){0};
    return witness_publish(w);
}

/* A node may return to a group, or have missed some gossip and taken its primary's successor for another group's. By
 * I4, the roster might never admit its new ID. So it resumes the old one without a term, as after a crash, unless that
 * one's promise would force the primary into a bid for which this node could not vouch. */
static bool rejoin_group(struct witness *w, const struct witness_record *answer) {
    if (w->self.term != 0 || witness_record_find(answer, w->self.id) >= 0)
        return false;
    for (size_t i = 0; i < COUNT_OF(w->former); i++) {
        struct witness_identity former = w->former[i];
        if (former.id == 0 || witness_record_find(answer, former.id) < 0 ||
            !witness_term_is_allowed(answer->promised, former.promised))
            continue;
        w->former[i] = (struct witness_identity){w->self.id, w->self.promised};
        w->self = (struct witness_record){.id = former.id, .promised = former.promised};
        return true;
    }
    return false;
}

const char *witness_accept(struct witness *w, const struct witness_record *answer, bool is_from_primary) {
    bool is_bidding = is_from_primary && answer->term != 0 && answer->promised != answer->term;
    uint64_t term = is_from_primary ? answer->term : answer->promised;
    if (!witness_may_keep_link(w))
        return "an election has begun";
    if (w->link_id == 0)
        return NULL;
    if (rejoin_group(w, answer))
        return "its roster has this node's former ID; reconnecting with that";
    if (is_bidding && w->self.promised != 0 && witness_term_is_allowed(answer->promised, w->self.promised))
        w->self.promised = answer->promised;
    if (is_bidding)
        return "the primary is renewing its term after a failed election";
    if (!witness_term_is_allowed(term, w->self.promised)) /* I1 */
        return "it may lack acknowledged writes; setting min-replicas-to-ack to 0 here overrides this";
    w->is_async = answer->needed == 0;
    w->is_chained = !is_from_primary;
    if (w->is_async)
        drop_term(w);
    w->link_promised = w->self.promised = w->is_async ? 0 : term;
    if (is_from_primary && !w->is_async)
        w->offer = *answer;
    return NULL;
}

bool witness_may_keep_link(const struct witness *w) {
    return w->link_id == active_id(w) && w->link_promised == w->self.promised;
}

bool witness_may_ack(const struct witness *w) {
    return witness_may_keep_link(w) && w->offer.term == 0 && /* I2 */
           (w->self.promised == 0 || witness_is_saved(w));
}

static void update_replica(struct witness *w) {
    const struct witness_facts *facts = &w->facts;
    bool is_receiving =
        facts->is_link_up || facts->data == WITNESS_DATA_SYNCING || facts->offset != w->self.offset;
    if (facts->data == WITNESS_DATA_LOST || (w->is_chained && is_receiving)) /* I2 */
        drop_term(w);
    if (w->offer.term == 0 || !witness_may_keep_link(w) || !facts->is_link_up ||
        facts->data != WITNESS_DATA_INTACT || facts->offset < w->offer.offset) /* I2 */
        return;
    w->offer.id = w->self.id;
    w->self = w->offer;
    w->offer = (struct witness_record){0};
}

void witness_update(struct witness *w, const struct witness_facts *facts) {
    bool is_promoted = !is_primary(w) && facts->upstream == 0;
    bool is_turned_off = facts->needed == 0 && (w->facts.needed != 0 || w->self.promised != 0);
    if (facts->upstream != w->facts.upstream)
        w->fenced_until_ms = 0;
    w->facts = *facts;
    w->is_async &= !is_primary(w);
    w->is_chained &= !is_primary(w);
    if (is_turned_off)
        memset(w->former, 0, sizeof w->former);
    if (is_turned_off && (!is_primary(w) || is_promoted || w->self.term == 0))
        forget(w);
    if (is_promoted && w->self.promised != 0)
        seize_term(w, witness_term_after(w->self.promised, FORCED_STEPS, &w->rng));
    if (!is_primary(w))
        update_replica(w);
    w->self.offset = w->self.term != 0 ? facts->offset : 0;
    if (is_primary(w))
        update_primary(w);
}
