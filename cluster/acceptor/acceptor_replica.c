/* acceptor_replica.c: which node a replica may follow, under which identity, and when it may acknowledge. acceptor.c
 * states the invariants. */
#include "cluster/acceptor/acceptor_internal.h"

/* A primary may have believed several calls (I9) while its replica was away. */
enum { ANSWER_STEPS_MAX = 256 * ACCEPTOR_STEPS_MAX };

#define MAY_LACK_WRITES                                                                                      \
    "it may lack acknowledged writes; to keep its data anyway, send it REPLGROUP ACCEPT-DATA, or send "      \
    "REPLGROUP LEAVE here"

bool acceptor_has_same_upstream(const struct acceptor *w) {
    return is_member(w) && w->facts.upstream == w->kept.upstream;
}

bool acceptor_may_connect(const struct acceptor *w) {
    return w->source.port != 0 || w->facts.now_ms >= w->fenced_until_ms;
}

bool acceptor_is_awaited(const struct acceptor *w) {
    return w->owes_call && (acceptor__is_saved(w) || w->kept.record.group == 0);
}

struct acceptor_record acceptor_call(struct acceptor *w) {
    struct acceptor_record call = acceptor_publish(w);
    call.id = w->link.id = w->kept.record.id;
    call.needed = is_member(w) ? call.needed : w->facts.needed;
    w->link.promised = w->kept.record.promised;
    w->link.peer_id = w->offer.id = 0;
    w->link.is_fetch = w->source.port != 0;
    w->link.is_trusted = w->is_current = w->owes_call = false;
    return call;
}

static void promise(struct acceptor *w, uint64_t term) {
    w->has_changed |= w->kept.record.promised != term;
    w->kept.record.promised = term;
}

static const char *take_new_id(struct acceptor *w, const char *why) {
    acceptor__forget(w);
    w->owes_call = true;
    return why;
}

/* I10. A primary that has lost its file may have founded another group at the old address, and must not empty its
 * former replicas. */
static const char *change_group(struct acceptor *w, const struct acceptor_record *primary) {
    if (acceptor_has_same_upstream(w))
        return "it belongs to another group; to give up this node's data for that group's, send "
               "REPLGROUP LEAVE here";
    if (primary->term == 0)
        return "it belongs to another group, and is waiting for an election";
    return take_new_id(w, "it belongs to another group; reconnecting as a new member of that group");
}

/* The primary has no current term. If it stands for one, this node promises that, and its next call says so. */
static const char *support_primary(struct acceptor *w, const struct acceptor_record *primary) {
    const struct acceptor_record *self = &w->kept.record;
    if (primary->term == 0)
        return MAY_LACK_WRITES;
    if (takes_part(w) && acceptor_term_is_later(primary->promised, self->promised)) {
        promise(w, primary->promised);
        w->owes_call = true;
    }
    return "the primary is renewing its term";
}

/* The primary's term is before this node's promise. A primary elects itself again for a member, but by I8 not for any
 * other node. That one may do without its promise (I5), unless its data is of a later term too. */
static const char *outrank_primary(struct acceptor *w, const struct acceptor_record *primary) {
    const struct acceptor_record *self = &w->kept.record;
    if (is_listed(primary, self->id) ||
        (is_member(w) &&
         !acceptor_term_is_allowed(primary->term, self->term != 0 ? self->term : self->version)))
        return MAY_LACK_WRITES;
    return take_new_id(w, "this node has left its membership; reconnecting with a new ID");
}

static void follow_primary(struct acceptor *w, const struct acceptor_record *primary) {
    struct acceptor_record *self = &w->kept.record;
    w->has_changed |= self->group != primary->group || w->kept.upstream != w->facts.upstream;
    self->group = primary->group;
    w->kept.upstream = w->facts.upstream;
    promise(w, primary->needed != 0 ? primary->term : primary->promised); /* I13 */
    w->link.promised = self->promised;
    w->link.is_trusted = !is_provisional(primary); /* I6 */
    w->is_current = false;
    w->offer.id = 0;
    if (!is_listed(primary, self->id)) {
        acceptor__end_membership(w);
        self->version = primary->term; /* I12 */
        self->offset = w->link.is_trusted;
        w->has_changed = true;
    } else if (w->link.is_trusted) {
        w->offer = *primary;
        w->offer_end = primary->offset;
    }
}

static const char *accept_primary(struct acceptor *w, const struct acceptor_record *primary) {
    const struct acceptor_record *self = &w->kept.record;
    if (primary->group == 0)
        return is_member(w) ? MAY_LACK_WRITES : NULL;
    if (primary->id == self->id)
        return take_new_id(w, "this node had a copy of its state file; reconnecting with a new ID");
    if (acceptor_record_is_foreign(primary, self->group))
        return change_group(w, primary);
    if (self->promised != 0 &&
        acceptor_term_steps(self->promised, MAX_OF(primary->term, primary->promised)) > ANSWER_STEPS_MAX)
        return "its term is implausibly far ahead; to follow it anyway, send REPLGROUP LEAVE here";
    if (primary->term == 0 || primary->term < primary->promised)
        return support_primary(w, primary);
    if (!acceptor_term_is_allowed(primary->term, self->promised)) /* I1 */
        return outrank_primary(w, primary);
    if (primary->needed == 0 && self->promised > primary->promised) /* I5, I13 */
        return take_new_id(w, "it has dissolved the group; reconnecting with a new ID");
    follow_primary(w, primary);
    return NULL;
}

/* A chained replica acknowledges nothing to a primary, so it only keeps its claim from being replaced by older data. */
static const char *accept_replica(const struct acceptor *w, const struct acceptor_record *replica) {
    const struct acceptor_record *self = &w->kept.record;
    bool is_recent = replica->group == self->group && replica->promised >= self->term &&
                     (replica->term > self->term || replica->offset >= self->offset);
    return self->term == 0 || is_recent ? NULL : MAY_LACK_WRITES;
}

static const char *accept_source(struct acceptor *w, const struct acceptor_answer *answer) {
    const struct acceptor_record *source = &answer->record;
    struct acceptor_record own = acceptor_publish(w);
    if (answer->from != ACCEPTOR_FROM_SOURCE || source->group != own.group || !is_listed(source, own.id) ||
        source->promised != w->kept.record.promised || is_provisional(source) ||
        !acceptor_record_is_ahead(source, &own))
        return "it has no writes that this node could fetch";
    w->link.is_trusted = source->term != 0;
    w->offer = *source;
    w->offer_end = answer->end;
    return NULL;
}

/* A node that is no member must not be promoted without a proof either. */
static void note_needed(struct acceptor *w, const struct acceptor_record *peer) {
    w->has_followed = true;
    if (is_member(w) || w->kept.record.needed == peer->needed)
        return;
    w->kept.record.needed = peer->needed;
    w->has_changed |= w->kept.record.group != 0;
}

const char *acceptor_accept(struct acceptor *w, const struct acceptor_answer *answer) {
    if (!acceptor_may_keep_link(w))
        return "an election has begun";
    const char *refusal = w->link.is_fetch                        ? accept_source(w, answer)
                          : answer->from == ACCEPTOR_FROM_PRIMARY ? accept_primary(w, &answer->record)
                                                                  : accept_replica(w, &answer->record);
    if (refusal == NULL)
        note_needed(w, &answer->record);
    w->link.peer_id = answer->record.id;
    w->link.offset = answer->record.offset;
    return refusal;
}

/* The stream also has the announcements of other primaries, and those from before the handshake. */
void acceptor_hear(struct acceptor *w, const struct acceptor_record *announcement) {
    if (announcement->id != w->link.peer_id || announcement->offset < w->link.offset || w->link.is_fetch ||
        !acceptor_may_keep_link(w))
        return;
    if (accept_primary(w, announcement) == NULL)
        note_needed(w, announcement);
    else
        w->link.id = 0;
}

bool acceptor_may_keep_link(const struct acceptor *w) {
    const struct acceptor_record *self = &w->kept.record;
    return w->link.id == self->id && w->link.is_fetch == (w->source.port != 0) &&
           (w->link.is_fetch || w->link.promised == self->promised);
}

/* Only the acknowledgements of a node that was told of its own place in the membership can count. */
bool acceptor_may_ack(const struct acceptor *w) {
    bool may_count =
        w->kept.record.group != 0 && (is_member(w) || w->facts.needed != 0 || !w->link.is_trusted);
    return acceptor_may_keep_link(w) && w->offer.id == 0 &&
           (!may_count || acceptor__is_saved(w)); /* I1, I2, I12 */
}

bool acceptor_asks_to_join(const struct acceptor *w) {
    return w->facts.needed != 0 && !is_member(w);
}

/* The source's claim covers the writes that this node has acknowledged only as that election has found both nodes. */
void acceptor_fetch(struct acceptor *w, uint64_t term, const struct acceptor_address *source) {
    const struct acceptor_record *self = &w->kept.record;
    if (!is_member(w) || self->promised != term || self->term == term || term == w->void_term ||
        has_office(w))
        return;
    /* The link of a finished fetch may be open, but has no offer that could end this one. */
    if (w->source.port == 0)
        w->link.id = 0;
    if (w->source.port == 0 || (!w->facts.is_link_up && w->facts.data != ACCEPTOR_DATA_SYNCING))
        w->source = *source;
    w->fetch_until_ms = w->facts.now_ms + FENCE_MS;
}

void acceptor__update_link(struct acceptor *w) {
    const struct acceptor_facts *facts = &w->facts;
    bool is_whole = facts->is_link_up && facts->data == ACCEPTOR_DATA_INTACT;
    if (w->source.port != 0 && w->link.is_fetch && (is_whole || facts->data == ACCEPTOR_DATA_SYNCING))
        w->fetch_until_ms = facts->now_ms + FENCE_MS;
    if (w->source.port != 0 && facts->now_ms >= w->fetch_until_ms)
        w->source = (struct acceptor_address){0};
    if (w->offer.id == 0 || !acceptor_may_keep_link(w) || !is_whole || facts->offset < w->offer_end) /* I2 */
        return;
    if (w->offer.term == 0) /* the record of a node without a claim does not say who is settled */
        w->offer.settled = w->offer.count;
    acceptor__adopt(w, &w->offer);
    w->offer.id = 0;
    w->is_current = !w->link.is_fetch;
    if (w->link.is_fetch) {
        w->void_term = 0;
        w->source = (struct acceptor_address){0};
        w->fenced_until_ms = is_primary(w) ? 0 : facts->now_ms + FENCE_MS;
    }
}
