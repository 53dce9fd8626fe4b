/* acceptor.c: a node's identity, promise and claim, and the rules that the other files of the state machine follow.
 *
 * This is Raft's election and membership protocol with the quorums of Flexible Paxos: a write needs the primary and
 * `needed` members, and an election all but `needed`.
 * elector.c shows why a proof suffices if these hold:
 *
 *   I1  a node acknowledges, or as a primary counts, only in the term that it has promised. Others see a promise only
 *       once it is durable.
 *   I2  a member adopts a term and membership only when its data has reached the offset at which they were sent, and
 *       acknowledges nothing in between. Its claim ends if a sync may bring data that lacks the claim's writes.
 *   I3  a primary counts only settled members, once each, and only if they have adopted the current membership. It
 *       counts none while it is not settled itself.
 *   I4  a member is settled or removed only when every quorum of the settled members includes one
 *       that has adopted the announcement. A replaced primary can therefore complete no change.
 *   I5  a promise is never withdrawn. A node that must do without its promise takes a new ID.
 *   I6  a term that begins without an election is *provisional*. It is in no claim, and no acknowledgement counts in
 *       it, until more than `needed` settled members have promised it. The primary then *confirms* it.
 *   I7  a primary that has started, or has promised a later term, is *out of office* until it has won an election. An
 *       election from before a crash does not count, because it may have seen more data than has survived.
 *   I8  a primary cannot check what a caller says. So no call supersedes a primary that has its replicas, and only a
 *       member that is away can put it out of office. Safety rests on the replicas' own promises.
 *   I9  no call or fence raises the promise by more than ACCEPTOR_STEPS_MAX elections, and calls raise it by at most
 *       one election per 10 ms on average. Using up all terms therefore takes more than a year.
 *   I10 a record of another group changes nothing. A member joins another group only after it has been pointed at
 *       another node.
 *   I11 `needed` is part of the membership, and no election does without a majority. So a primary whose `needed` is
 *       less than a majority's worth counts nothing until a majority has adopted its term and that value. A member
 *       that has another value, from before a change or from a replaced primary, then has no proof.
 *   I12 a newcomer acknowledges under a membership only once its durable record no longer says that it is one. Until
 *       then it vouches for any candidate of its term or a later one, so joining never takes a quorum away.
 *   I13 the nodes of a dissolved group keep its last promise, and each of its primaries begins one election after that.
 *       So no failover or restart takes such a term beyond a later membership, whose members refuse and depose it.
 *   I14 a primary founds a membership only while it is supervised, or after acceptor_accept_data. A membership outranks
 *       every primary that has none, so one that has been replaced must not found it.
 *
 * Three events begin a provisional term: a group's first term, a forced promotion such as REPLICAOF NO ONE, and
 * acceptor_accept_data. By I6, a replica that is promoted by mistake returns as one that has fallen behind. A forced
 * promotion keeps the membership, so by I4 and I6 its later writes are as safe as any. The other two start a new one.
 *
 * With 0, no quorum could protect a write. A primary in office that has this value therefore *dissolves* the group: it
 * begins a provisional term without members, which it confirms only when the setting returns. That term is only one
 * election later, so a primary that has been replaced overrules nobody.
 *
 * The protocol differs from Raft in these ways:
 *
 * - The low half of a term is random. Two election quorums need not overlap, so votes alone do not make a term unique.
 * - An elector collects the answers, because Redis's protocols decide when to fail over.
 * - A replica adopts a term only once it has caught up. The stream stays Redis's, so its writes carry no terms.
 * - A change of membership takes two steps, because one new member can already change which quorums overlap.
 * - A term can begin without an election, because REPLICAOF NO ONE must work.
 *
 * It does not protect the writes that are acknowledged before the first membership, when the primary cannot be fenced
 * yet. A replaced primary can serve old data to readers until it learns of its successor. A node that is restored from
 * a volume snapshot looks like one that has fallen behind, and vouches as such.
 *
 * A cluster's or sentinel's epoch could not serve as the term, because stock nodes raise it too. It only tells clients
 * where the primary is, so the voters may be of any make. Of two members, each is an election quorum by itself, so the
 * survivor may not replace the other. */
#include "cluster/acceptor/acceptor_internal.h"

uint64_t acceptor__random_name(struct acceptor *w) {
    return rng_next(&w->rng) >> 2 | UINT64_C(1) << 62;
}

void acceptor__adopt(struct acceptor *w, const struct acceptor_record *record) {
    struct acceptor_identity identity = acceptor_identity_of(&w->kept.record);
    w->kept.record = *record;
    acceptor_set_identity(&w->kept.record, identity);
    w->has_changed = true;
}

static void drop_claim(struct acceptor *w) {
    struct acceptor_record *self = &w->kept.record;
    w->has_changed |= self->term != 0 || self->version != 0 || self->offset != 0;
    self->term = self->version = 0;
    self->offset = 0;
    w->is_current = false;
    w->void_term = self->promised;
}

void acceptor__end_membership(struct acceptor *w) {
    drop_claim(w);
    w->has_changed |= is_member(w);
    w->kept.record.count = w->kept.record.settled = 0;
    w->offer.id = w->provisional.term = 0;
    w->source = (struct acceptor_address){0};
}

void acceptor__forget(struct acceptor *w) {
    acceptor__end_membership(w);
    w->has_changed |= w->kept.record.group != 0;
    acceptor_set_identity(&w->kept.record, (struct acceptor_identity){.id = acceptor__random_name(w)});
    w->fenced_until_ms = w->superseded_until_ms = w->accepted_until_ms = 0;
}

void acceptor_init(struct acceptor *w, uint64_t seed, const struct acceptor_state *saved, bool has_stopped,
                   const struct acceptor_facts *facts) {
    *w = (struct acceptor){.kept = *saved, .facts = *facts};
    rng_init(&w->rng, seed);
    if (saved->record.id == 0)
        acceptor__forget(w);
    w->has_crashed = !has_stopped;
    w->void_term = has_stopped ? 0 : saved->record.promised; /* I7 */
    w->idle_since_ms = facts->now_ms;
}

bool acceptor_is_active(const struct acceptor *w) {
    return w->facts.needed != 0 || w->kept.record.group != 0 || w->has_changed || acceptor_is_superseded(w);
}

const struct acceptor_record *acceptor_view(const struct acceptor *w) {
    return w->provisional.term != 0 ? &w->provisional : &w->kept.record;
}

/* ---- saving ---- */

const struct acceptor_state *acceptor_export(struct acceptor *w) {
    w->has_changed = false;
    return &w->kept;
}

bool acceptor_should_save(const struct acceptor *w) {
    return w->has_changed;
}

void acceptor_note_saved(struct acceptor *w, struct acceptor_identity saved) {
    w->saved = saved;
}

bool acceptor__is_saved(const struct acceptor *w) {
    struct acceptor_identity identity = acceptor_identity_of(&w->kept.record);
    return memcmp(&identity, &w->saved, sizeof identity) == 0;
}

/* ---- elections ---- */

struct acceptor_record acceptor_publish(const struct acceptor *w) {
    if (!acceptor_is_active(w))
        return (struct acceptor_record){0};
    struct acceptor_record record = w->kept.record;
    /* I1. A node whose data is about to change has not answered yet, so that no election overlooks its data. */
    bool has_answer = w->saved.id == record.id && w->facts.data != ACCEPTOR_DATA_SYNCING;
    record.promised = has_answer ? w->saved.promised : 0;
    if (w->facts.data != ACCEPTOR_DATA_INTACT && is_member(w)) {
        record.term = record.version = 0;
        record.offset = 0;
    }
    if (record.term == 0)
        record.settled = 0;
    /* Whether a failover needs a proof: a replica says what its primary has said, or else what it is set to. */
    if (!is_member(w) && (is_primary(w) || (!w->has_followed && record.group == 0)))
        record.needed = w->facts.needed;
    return record;
}

const char *acceptor_fence(struct acceptor *w, uint64_t term) {
    struct acceptor_record *self = &w->kept.record;
    if (!takes_part(w) || !acceptor_term_is_allowed(term, self->promised) || term == self->term)
        return NULL;
    if (!acceptor_term_is_plausible(term, self->promised)) /* I9 */
        return TOO_FAR_AHEAD;
    if (has_office(w))
        acceptor__leave_office(w);
    w->has_changed |= self->promised != term;
    self->promised = term;
    w->accepted_until_ms = 0;
    w->fenced_until_ms = w->facts.now_ms + FENCE_MS;
    return NULL;
}

static bool has_data_of_election(const struct acceptor *w, uint64_t term) {
    return is_member(w) && w->facts.data == ACCEPTOR_DATA_INTACT && term != w->void_term;
}

bool acceptor_can_lead(const struct acceptor *w, uint64_t term) {
    return acceptor__is_saved(w) && w->kept.record.promised == term && has_data_of_election(w, term);
}

/* What every promotion does. */
static void stop_following(struct acceptor *w) {
    if (w->facts.data != ACCEPTOR_DATA_INTACT)
        drop_claim(w);
    w->facts.upstream = w->kept.upstream = w->offer.id = 0;
    w->facts.data = ACCEPTOR_DATA_INTACT;
    w->source = (struct acceptor_address){0};
    w->fenced_until_ms = 0;
    acceptor__leave_office(w);
}

/* A cluster has given the node its slots already. If it cannot begin the term, it is a primary out of office. */
void acceptor_lead(struct acceptor *w, uint64_t term) {
    const struct acceptor_record *self = &w->kept.record;
    bool has_won = has_data_of_election(w, term) && term == self->promised;
    if (has_office(w) && term == self->term)
        return;
    stop_following(w);
    w->has_crashed = !has_won;
    if (has_won)
        acceptor__begin_term(w, term);
}

void acceptor_apply_decisions(struct acceptor *w, const struct acceptor_decisions *done,
                              const struct acceptor_decisions *decisions) {
    /* I5. Without its data, the node could not help the primary to exceed its promise from a failed election. */
    if (decisions->resets != done->resets && w->kept.record.promised != w->kept.record.term)
        acceptor__forget(w);
    bool is_same_shard =
        w->kept.shard == 0 || w->kept.shard == decisions->shard || w->kept.shard == decisions->former_shard;
    bool has_moved = !is_same_shard || decisions->resets != done->resets;
    if (has_moved && w->kept.record.group != 0) {
        acceptor__end_membership(w);
        w->link.id = 0;
    }
    w->has_changed |= w->kept.shard != decisions->shard && is_member(w);
    w->kept.shard = decisions->shard;
    w->shard_size = decisions->shard_size;
    memcpy(w->member_ids, decisions->member_ids, sizeof w->member_ids);
    if (decisions->fence != done->fence)
        (void)acceptor_fence(w, decisions->fence);
    if (decisions->fetches != done->fetches)
        acceptor_fetch(w, decisions->fence, &decisions->source);
    if (decisions->lead != done->lead)
        acceptor_lead(w, decisions->lead);
}

/* ---- every step ---- */

/* Asserts the invariants that one node's state can show. The others restrict single decisions, and are marked where
 * those are made. Terms are compared by their elections, because the last election has no successor. */
static void acceptor_check(struct acceptor *w) {
    const struct acceptor_record *self = &w->kept.record, *view = acceptor_view(w);
    dcheck(view->settled <= view->count && view->count <= ACCEPTOR_MEMBERS_MAX);
    for (unsigned i = 0; i < view->count; i++)
        dcheck(acceptor_record_find(view, view->members[i]) == (int)i);         /* I3 */
    dcheck(!w->is_current || w->offer.id == 0);                                 /* I2 */
    dcheck(self->id != w->checked.id || self->promised >= w->checked.promised); /* I5 */
    dcheck(!acceptor_term_is_later(self->term, self->promised));                /* I6 */
    dcheck(w->provisional.term == 0 || (is_primary(w) && !w->is_current));      /* I6 */
    dcheck(!is_primary(w) || !w->is_current || self->term == self->promised);   /* I1, I7 */
    dcheck(!has_office(w) || view->needed == w->facts.needed);                  /* I11 */
    w->checked = acceptor_identity_of(self);
}

void acceptor_update(struct acceptor *w, const struct acceptor_facts *facts) {
    bool is_forced = !is_primary(w) && facts->upstream == 0;
    bool is_replaced = facts->history != w->facts.history || facts->data == ACCEPTOR_DATA_SYNCING;
    bool has_failed_fetch = facts->upstream == 0 && facts->data == ACCEPTOR_DATA_LOST;
    if (is_member(w) && ((is_replaced && !w->link.is_trusted) || has_failed_fetch)) /* I2 */
        drop_claim(w);
    if (is_forced)
        stop_following(w);
    if (facts->upstream != w->facts.upstream) {
        w->fenced_until_ms = w->accepted_until_ms = 0;
        w->provisional.term = 0;
        w->source = (struct acceptor_address){0};
    }
    w->facts = *facts;
    if (is_forced && takes_part(w)) /* I13 */
        acceptor__seize_term(w, 0, FORCED_STEPS);
    acceptor__update_link(w);
    if (w->is_current && facts->data == ACCEPTOR_DATA_INTACT)
        w->kept.record.offset = MAX_OF(w->kept.record.offset, facts->offset);
    if (is_primary(w))
        acceptor__update_primary(w);
    acceptor_check(w);
}
