/* acceptor.c: identities, promises and terms, and the rules that acceptor_primary.c and acceptor_replica.c follow.
 *
 * This is Raft's election and membership protocol with the quorums of Flexible Paxos: a write needs the primary and
 * `needed` members, and an election all but `needed`. It differs from Raft in four ways (docs/design/failover.md has
 * the reasons):
 *
 *   - A sentinel or a cluster replica collects the votes, and terms are unique by chance, not by one vote per term.
 *   - The stream carries no terms. A replica adopts a term and membership from the handshake, once it has caught up.
 *   - The data need not survive a crash. A crashed node keeps its promise, and abstains until it has caught up,
 *     unless it has a checkpoint (I12).
 *   - An operator can begin a term without an election.
 *
 * Only the term gives the right to acknowledge writes. An epoch of Sentinel or of the cluster tells clients where that
 * node is, and a replication ID names its data. acceptor_record.c shows why a proof suffices if these hold:
 *
 *   I1  a node acknowledges, or as a primary counts, only in the term that it has promised. Others see a promise only
 *       once it is durable.
 *   I2  a replica adopts a term and membership only when its data has reached the primary's offset at the handshake,
 *       and acknowledges nothing before. It gives them up when a full sync replaces its data.
 *   I3  a primary counts only settled members, once each, and only if they have adopted the current membership. It
 *       counts none while it is not settled itself.
 *   I4  a member is settled or removed, or `needed` raised, only when every quorum of the settled members includes one
 *       that has adopted the announcement. A replaced primary can therefore complete no change.
 *   I5  a membership shrinks only to a primary and at least `needed` settled replicas, so that I4 can still be met.
 *   I6  a promise is never withdrawn. After a failed election the primary needs a proof for a later term.
 *   I7  a term that begins without a proof is *provisional*, and is no evidence of data. No node publishes it as the
 *       term of its data, and no acknowledgement counts in it. Its primary and its replicas publish the records that
 *       they had before, for as long as they have that data.
 *   I8  the primary *confirms* a provisional term, by promising it, when it and the settled members that have promised
 *       the term and follow it are more than `needed` settled members. Until then it completes no change of the
 *       membership, unless there are too few members for that, too few are present in a membership that it has
 *       started itself, or it has never promised a term. If it is demoted or fenced first, it gives the term up.
 *   I9  a caller's record is only a claim. No claim supersedes a primary that has its replicas, and only the claim of a
 *       member that is away makes it start a re-election. Ignoring a claim is safe, because safety rests on the
 *       replicas' own promises.
 *   I10 no call or fence raises the promise by more than ACCEPTOR_STEPS_MAX elections, and calls raise it by at most
 *       one election per REELECTION_STEP_MS on average. Using up all terms therefore takes more than a year.
 *   I11 a record of another group changes nothing. A replica joins another group only after it has been pointed at
 *       another node, and with another ID. It takes an ID back only together with the promise that it made under it.
 *   I12 a crashed node's checkpoint is evidence of its data, but gives it no term. It leads again only with a proof
 *       from after the crash, because an earlier proof may have seen more data than has survived.
 *   I13 a primary that continues after a clean stop skips a random number of versions before it answers a member. So
 *       if its files are restored and started again, each replica of the first run has a version that the second never
 *       had. The primary lets no such replica follow it, and gives up its term unless another member has called first.
 *       If it knows that its files are copies, it lets no replica follow before all settled members have called.
 *   I14 a primary with min-replicas-to-ack 0 serves whatever data it has, so that data is the group's, as after
 *       acceptor_accept_data. It stays in its group, in a provisional term that every member follows, and a crash does
 *       not supersede it. Otherwise a member with older data would replace it once the setting is on again.
 *
 * Four events begin a provisional term: a group's first term, a forced promotion such as REPLICAOF NO ONE,
 * min-replicas-to-ack 0 on a primary, and acceptor_accept_data. By I7, a replica that is promoted by mistake returns as
 * one that has fallen behind. A primary that has never promised anything counts every replica, also in its provisional
 * first term: there is no earlier term whose writes it could lack.
 *
 * A write that is acknowledged after a forced promotion survives like any other. The promoted node keeps the last
 * membership that it has seen, also through a crash. By I8 and I4, more than `needed` of those members have the term
 * before a write is acknowledged. Every quorum includes one of them, and that one supports no candidate of an earlier
 * term. That holds unless the old primary has changed the membership meanwhile. The other three events start a new
 * membership, so they protect later writes from a failover among the old members only once `needed` of those follow. */
#include "cluster/acceptor/acceptor_internal.h"

/* Makes `self` describe the node's data again, if it has any evidence. */
static void restore_evidence(struct acceptor *w) {
    if (evidence(w)->term != 0)
        w->self = with_identity(evidence(w), identity_of(&w->self));
}

void acceptor__leave_term(struct acceptor *w) {
    w->self.term = w->self.version = 0;
    w->self.offset = 0;
}

void acceptor__drop_term(struct acceptor *w) {
    acceptor__leave_term(w);
    w->prior.term = 0;
}

uint64_t acceptor__random_name(struct acceptor *w) {
    return (rng_next(&w->rng) >> 2 | UINT64_C(1) << 62) & ~(uint64_t)ACCEPTOR_ANONYMOUS;
}

void acceptor__forget(struct acceptor *w) {
    w->self = (struct acceptor_record){.id = acceptor__random_name(w)};
    w->offer.term = w->prior.term = 0;
    w->fenced_until_ms = w->superseded_until_ms = w->accepted_until_ms = 0;
}

void acceptor__leave_group(struct acceptor *w) {
    if (w->self.promised != 0)
        w->previous = identity_of(&w->self);
    acceptor__forget(w);
}

void acceptor__leave_all_groups(struct acceptor *w) {
    w->previous = (struct acceptor_identity){0};
    acceptor__forget(w);
}

static void reset_presence(struct acceptor *w) {
    for (size_t i = 0; i < ACCEPTOR_MEMBERS_MAX; i++)
        w->presence[i] = (struct acceptor_presence){.seen_ms = w->facts.now_ms - PRESENT_MS};
}

void acceptor_init(struct acceptor *w, uint64_t seed, const struct acceptor_file *saved, bool is_intact,
                   const struct acceptor_facts *facts) {
    *w = (struct acceptor){.facts = *facts, .previous = saved->previous, .upstream = saved->upstream};
    rng_init(&w->rng, seed);
    acceptor_note_saved(w, saved);
    acceptor__forget(w);
    if (saved->record.id != 0)
        w->self = saved->record;
    if (is_primary(w) && is_provisional(&w->self) && w->self.needed == 0) { /* I14 */
        /* The file may be a backup. Members that have since confirmed its term must not take this run for that one. */
        w->self.term = acceptor_term_after(w->self.term, 0, &w->rng);
    } else if (!is_intact) {
        w->crash.promised = w->self.promised;
        w->crash.version = acceptor_record_is_leading(&w->self) ? w->self.version : 0;
        acceptor__leave_term(w);
    }
    if (latest_term(&w->self) == 0)
        w->self = (struct acceptor_record){.id = w->self.id};
    if (is_leading(w))
        w->skip.state = ACCEPTOR_SKIP_DUE;
    reset_presence(w);
}

bool acceptor_is_active(const struct acceptor *w) {
    return w->facts.needed != 0 || w->self.promised != 0;
}

struct acceptor_file acceptor_export(const struct acceptor *w) {
    const struct acceptor_record *record = !is_primary(w) && evidence(w)->term != 0 ? evidence(w) : &w->self;
    return (struct acceptor_file){.record = with_identity(record, identity_of(&w->self)),
                                  .previous = w->previous,
                                  .upstream = w->upstream};
}

const struct acceptor_record *acceptor_find_prior(const struct acceptor *w) {
    return evidence(w) == &w->prior && w->prior.term != 0 ? &w->prior : NULL;
}

void acceptor_note_saved(struct acceptor *w, const struct acceptor_file *saved) {
    w->saved.identity = identity_of(&saved->record);
    w->saved.term = saved->record.term;
    w->saved.version = saved->record.version;
    w->saved.upstream = saved->upstream;
}

bool acceptor_is_saved(const struct acceptor *w) {
    const struct acceptor_identity *saved = &w->saved.identity;
    return saved->promised == w->self.promised &&
           ((saved->id == w->self.id && saved->group == w->self.group) || latest_term(&w->self) == 0);
}

bool acceptor_should_save(const struct acceptor *w) {
    const struct acceptor_record *r = &w->self;
    return !acceptor_is_saved(w) || (r->promised != 0 && w->saved.upstream != w->upstream) ||
           (r->term != 0 && (r->term != w->saved.term || r->version != w->saved.version));
}

/* ---- checkpoints ---- */

const struct acceptor_record *acceptor_find_evidence(const struct acceptor *w) {
    bool is_valid = evidence(w)->term != 0 && w->facts.data == ACCEPTOR_DATA_INTACT && acceptor_is_saved(w);
    return is_valid ? evidence(w) : NULL;
}

/* Only a primary with a confirmed term makes an offer, and its data has every acknowledged write. */
bool acceptor_gives_up_data(const struct acceptor *w) {
    if (is_primary(w) || w->self.promised == 0)
        return evidence(w)->term == 0;
    return w->offer.term == 0 &&
           (w->facts.data == ACCEPTOR_DATA_SYNCING || (w->facts.is_link_up && evidence(w)->term == 0));
}

bool acceptor_recover(struct acceptor *w, const struct acceptor_record *checkpoint) {
    if (checkpoint->id != w->self.id || checkpoint->term == 0 || checkpoint->term > w->self.promised)
        return false;
    if (evidence(w) == &w->prior) /* I12 */
        w->prior = *checkpoint;
    return true;
}

/* ---- elections ---- */

struct acceptor_record acceptor_publish(const struct acceptor *w) {
    struct acceptor_identity identity = identity_of(&w->self);
    if (!acceptor_is_active(w))
        return (struct acceptor_record){0};
    identity.promised = w->saved.identity.id == identity.id ? w->saved.identity.promised : 0; /* I1 */
    if (evidence(w)->term != 0 && w->facts.data == ACCEPTOR_DATA_INTACT)
        return with_identity(evidence(w), identity);
    /* I14: electors that still take the primary for failed must not promote a replica that lacks its data. */
    struct acceptor_record record = {.needed = w->is_async && !w->awaits_async_sync ? 0 : w->facts.needed};
    /* No replica connects to a superseded primary, so a new sentinel can find them only in its record. */
    if (acceptor_is_superseded(w)) {
        record.count = w->self.count;
        memcpy(record.members, w->self.members, sizeof record.members);
        memcpy(record.addresses, w->self.addresses, sizeof record.addresses);
    }
    return with_identity(&record, identity);
}

const char *acceptor_fence(struct acceptor *w, uint64_t term) {
    if (w->self.promised == 0 || !acceptor_term_is_allowed(term, w->self.promised) || term == w->self.term)
        return NULL;
    if (!acceptor_term_is_plausible(term, w->self.promised)) /* I10 */
        return TOO_FAR_AHEAD;
    if (is_provisional(&w->self)) /* I8 */
        acceptor__leave_term(w);
    w->self.promised = term;
    w->accepted_until_ms = 0;
    w->fenced_until_ms = w->facts.now_ms + FENCE_MS;
    return NULL;
}

bool acceptor_can_lead(const struct acceptor *w, uint64_t term) {
    return acceptor_is_saved(w) && w->self.promised == term && acceptor_publish(w).term != 0 &&
           term != w->crash.promised; /* I12 */
}

/* The files of a primary that was leading may be a snapshot, after which it has acknowledged more writes of that term.
 * The promise rules that out (I1). But if the state file is of the promised term, the AOF alone may be old. */
bool acceptor_is_electable(const struct acceptor *w) {
    return is_primary(w) && w->self.term == 0 && w->prior.term != 0 && w->prior.term < w->crash.promised &&
           w->crash.version == 0;
}

void acceptor__begin_term(struct acceptor *w, uint64_t term) {
    w->self.term = term;
    w->offer.term = w->prior.term = 0;
    w->upstream = 0;
    w->is_async = w->is_raising = false;
    w->skip.state = ACCEPTOR_SKIP_NONE;
    w->superseded_until_ms = 0;
    reset_presence(w);
}

void acceptor_lead(struct acceptor *w, uint64_t term) {
    w->facts.upstream = 0;
    restore_evidence(w);
    if (acceptor_publish(w).term == 0 || !acceptor_term_is_allowed(term, w->self.term))
        acceptor__drop_term(w);
    else if (term != w->self.term)
        acceptor__begin_term(w, term);
}

void acceptor_apply_decisions(struct acceptor *w, const struct acceptor_decisions *done,
                              const struct acceptor_decisions *decisions) {
    /* The next handshake shows whether the group is really another one. */
    if (decisions->group != done->group) {
        acceptor__drop_term(w);
        w->link_id = 0;
        w->has_moved = true;
    }
    if (decisions->fence != done->fence)
        (void)acceptor_fence(w, decisions->fence);
    if (decisions->lead != done->lead)
        acceptor_lead(w, decisions->lead);
}

void acceptor__change_membership(struct acceptor *w) {
    w->self.version++;
    for (size_t i = 0; i < ACCEPTOR_MEMBERS_MAX; i++)
        w->presence[i].is_told = false;
}

unsigned acceptor__add_member(struct acceptor *w, uint64_t id, struct acceptor_address address) {
    unsigned index = w->self.count++;
    w->self.members[index] = id;
    w->self.addresses[index] = address;
    w->presence[index] = (struct acceptor_presence){.seen_ms = w->facts.now_ms - PRESENT_MS};
    acceptor__change_membership(w);
    return index;
}

void acceptor__clear_membership(struct acceptor *w) {
    w->self.count = 0;
    acceptor__add_member(w, w->self.id, w->address);
    w->has_own_membership = true;
    w->self.settled = 1;
    w->self.needed = w->facts.needed;
}

void acceptor__name_group(struct acceptor *w) {
    if (w->self.group == 0)
        w->self.group = acceptor__random_name(w);
}

void acceptor__seize_term(struct acceptor *w, uint64_t term, unsigned steps) {
    struct acceptor_record *r = &w->self;
    bool is_listed = acceptor_record_find(r, r->id) >= 0;
    acceptor__name_group(w);
    acceptor__begin_term(w, acceptor_term_after(MAX_OF(term, latest_term(r)), steps, &w->rng));
    if (!is_listed && (r->count == 0 || r->count == ACCEPTOR_MEMBERS_MAX))
        acceptor__clear_membership(w);
    else if (!is_listed)
        acceptor__add_member(w, r->id, w->address);
}

void acceptor__force_term(struct acceptor *w, uint64_t term) {
    struct acceptor_record prior = *evidence(w);
    acceptor__seize_term(w, term, FORCED_STEPS);
    if (w->facts.injects_own_term_counts)
        w->self.promised = w->self.term;
    w->prior = prior;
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
        dcheck(evidence(w)->term == 0); /* I2 */
    if (self->id == w->checked.id && self->promised != 0)
        dcheck(!acceptor_term_is_later(w->checked.promised, self->promised)); /* I6 */
    dcheck(!acceptor_term_is_later(evidence(w)->term, self->promised));       /* I7 */
    dcheck(!is_replica || !is_provisional(self));                             /* I8 */
    w->checked = identity_of(self);
}

void acceptor_update(struct acceptor *w, const struct acceptor_facts *facts) {
    bool is_promoted = !is_primary(w) && facts->upstream == 0;
    bool is_turned_off = facts->needed == 0 && (w->facts.needed != 0 || w->self.promised != 0);
    bool is_replaced =
        facts->history != w->facts.history || (is_promoted && w->facts.data != ACCEPTOR_DATA_INTACT);
    if (is_replaced && !is_primary(w)) /* I2 */
        acceptor__drop_term(w);
    if (facts->upstream != w->facts.upstream)
        w->fenced_until_ms = 0;
    w->facts = *facts;
    w->is_async &= !is_primary(w);
    w->has_own_membership &= is_primary(w);
    if (is_turned_off && (!is_primary(w) || is_promoted))
        acceptor__leave_all_groups(w);
    if (w->has_moved && is_primary(w)) {
        acceptor__leave_group(w);
        w->has_moved = false;
    }
    if (is_promoted && w->self.promised != 0) {
        restore_evidence(w);
        acceptor__force_term(w, 0);
    }
    if (!is_primary(w))
        acceptor__update_replica(w);
    w->self.offset = w->self.term != 0 ? facts->offset : 0;
    if (is_primary(w))
        acceptor__update_primary(w);
    acceptor_check(w);
}
