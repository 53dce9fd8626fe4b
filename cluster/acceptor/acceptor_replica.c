/* acceptor_replica.c: which primary a replica may follow, under which identity, and when it may acknowledge. acceptor.c
 * states the invariants. */
#include "cluster/acceptor/acceptor_internal.h"

/* A primary may have believed several claims (I10) while its replica was away. */
enum { ANSWER_STEPS_MAX = 256 * ACCEPTOR_STEPS_MAX };

bool acceptor_may_connect(const struct acceptor *w) {
    return w->facts.now_ms >= w->fenced_until_ms;
}

static uint64_t active_id(const struct acceptor *w) {
    return acceptor_is_active(w) ? w->self.id : 0;
}

struct acceptor_record acceptor_call(struct acceptor *w) {
    w->link_id = active_id(w);
    w->link_promised = w->self.promised;
    w->offer.term = 0;
    struct acceptor_record call = acceptor_publish(w);
    if (call.term == 0 &&
        call.promised == w->crash.promised) /* it proves nothing, but its files may have writes (I13) */
        call.version = w->crash.version;
    return call;
}

/* True if the answer is from the group that this node has left last, which still lists it. By I4, the membership might
 * never admit a new ID. But the old ID is of no use if its promise would force the primary into a re-election. */
static bool is_returning(const struct acceptor *w, const struct acceptor_record *answer) {
    return answer->group == w->previous.group && acceptor_record_find(answer, w->previous.id) >= 0 &&
           acceptor_record_find(answer, w->self.id) < 0 &&
           acceptor_term_is_allowed(latest_term(answer), w->previous.promised);
}

/* True if only a promise keeps this node from following a primary that does not list it. By I9, that primary will not
 * start a re-election for it. The node may take a new ID, like one that has lost its file: the old ID never
 * acknowledges again, and the data has no acknowledged write of a later term than the primary's. A chained replica does
 * the same, because its upstream may have dropped their common promise in this way. `term` is the one that following
 * would promise. */
static bool needs_new_id(const struct acceptor *w, const struct acceptor_record *answer, uint64_t term) {
    return answer->term != 0 && acceptor_record_find(answer, w->self.id) < 0 &&
           !acceptor_term_is_allowed(term, w->self.promised) &&
           acceptor_term_is_allowed(answer->term, evidence(w)->term);
}

/* I11. Returns NULL if the node already has the right identity for the answer's group. A primary that has lost its file
 * may have founded another group at the old address, and must not empty its former replicas. Nor must
 * a primary that has been made a replica of another group by mistake. */
static const char *choose_identity(struct acceptor *w, const struct acceptor_record *answer,
                                   bool is_from_primary) {
    struct acceptor_identity previous = w->previous;
    bool is_foreign =
        acceptor_record_is_foreign(answer, w->self.group) && !w->facts.injects_any_claim_deposes;
    bool resumes = is_returning(w, answer) && (is_foreign || evidence(w)->term == 0);
    if (is_foreign && (is_from_primary ? w->facts.upstream == w->upstream : evidence(w)->term != 0))
        return "it belongs to another group; to give up this node's data for that group's, send "
               "REPLGROUP LEAVE here";
    if (is_foreign && is_from_primary && answer->term == 0)
        return "it belongs to another group, and is waiting for a failover";
    if (is_from_primary && answer->id == w->self.id) {
        acceptor__forget(w);
        return "this node had a copy of its state file; reconnecting with a new ID";
    }
    if (!is_foreign && !resumes)
        return NULL;
    if (resumes)
        w->previous = (struct acceptor_identity){0};
    acceptor__leave_group(w);
    if (!resumes)
        return "it belongs to another group; reconnecting as a new member of that group";
    w->self = with_identity(&w->self, previous);
    return "this node has returned to its previous group; reconnecting with the ID that it had there";
}

/* Begins to follow the sender of an acceptable answer, under a promise of `term`. */
static void follow(struct acceptor *w, const struct acceptor_record *answer, uint64_t term, bool gives_term) {
    struct acceptor_identity identity = {answer->group ? answer->group : w->self.group, w->self.id, term};
    if (w->is_async || term == 0)
        identity.group = identity.promised = 0;
    if (!gives_term && w->self.term != 0) { /* I7: the writes that it receives now are not of its term */
        w->prior = w->self;
        acceptor__leave_term(w);
    }
    if (w->is_async || (evidence(w)->term == 0 && answer->count != 0)) {
        w->self = *answer; /* for the membership */
        acceptor__drop_term(w);
    }
    w->self = with_identity(&w->self, identity);
    w->link_promised = identity.promised;
    w->upstream = w->facts.upstream;
    w->has_moved = false;
    if (gives_term && !w->is_async)
        w->offer = with_identity(answer, identity);
}

const char *acceptor_accept(struct acceptor *w, const struct acceptor_record *answer, bool is_from_primary) {
    bool is_candidate = is_from_primary && is_fenced(answer);
    uint64_t term = is_from_primary ? answer->term : answer->promised;
    if (!acceptor_may_keep_link(w))
        return "an election has begun";
    if (w->link_id == 0)
        return NULL;
    const char *change = choose_identity(w, answer, is_from_primary);
    if (change != NULL)
        return change;
    if (w->self.promised != 0 &&
        acceptor_term_steps(w->self.promised, latest_term(answer)) > ANSWER_STEPS_MAX)
        return "its term is implausibly far ahead; to follow it anyway, send REPLGROUP LEAVE here";
    if (is_candidate && w->self.promised != 0 && acceptor_term_is_allowed(answer->promised, w->self.promised))
        w->self.promised = answer->promised;
    if (is_candidate)
        return "the primary is renewing its term after a failed election";
    if (needs_new_id(w, answer, term)) {
        acceptor__leave_group(w);
        return "this node has left its membership; reconnecting with a new ID";
    }
    if (!acceptor_term_is_allowed(term, w->self.promised)) /* I1 */
        return "it may lack acknowledged writes; to keep its data anyway, send it REPLGROUP ACCEPT-DATA, or "
               "send REPLGROUP LEAVE here";
    w->is_async = answer->needed == 0;
    w->awaits_async_sync |= w->is_async && w->self.promised != 0;
    /* Only a settled member helps to confirm a term. Another replica stays free to follow this node back. */
    if (is_from_primary && is_provisional(answer) && !acceptor_record_is_settled(answer, w->self.id))
        term = w->self.promised;
    follow(w, answer, term, is_from_primary && !is_provisional(answer));
    return NULL;
}

bool acceptor_may_keep_link(const struct acceptor *w) {
    return w->link_id == active_id(w) && w->link_promised == w->self.promised;
}

bool acceptor_may_ack(const struct acceptor *w) {
    return acceptor_may_keep_link(w) && w->offer.term == 0 && /* I2 */
           (w->self.promised == 0 || acceptor_is_saved(w));
}

void acceptor__update_replica(struct acceptor *w) {
    const struct acceptor_facts *facts = &w->facts;
    w->accepted_until_ms = 0;
    w->awaits_async_sync &= !facts->is_link_up;
    if (is_provisional(&w->self)) /* I8 */
        acceptor__leave_term(w);
    if (facts->data == ACCEPTOR_DATA_LOST) /* I2 */
        acceptor__drop_term(w);
    if (w->offer.term == 0 || !acceptor_may_keep_link(w) || !facts->is_link_up ||
        facts->data != ACCEPTOR_DATA_INTACT || facts->offset < w->offer.offset) /* I2 */
        return;
    w->self = w->offer;
    w->offer.term = w->prior.term = 0;
}
