/* acceptor_primary.c: how a primary gets a term, and how it answers calls. acceptor.c states the invariants.
 *
 * A primary that is out of office is its own elector: the calls of its replicas carry their records. Once they show
 * that it would win, it *stands*: it promises a new term, and its answers ask the replicas to do the same. Their next
 * calls are the proof. So a restart or a failed election needs no sentinel and no vote.
 *
 * After a clean stop or a failed election, it stands at once. After a crash it is *superseded*: it serves nobody,
 * and stands only after a pause. That is longer if the others have a quorum or later data, because a replica that
 * has not crashed is the better primary. A primary without a claim fetches only if it is empty, because its files
 * may be a backup that an operator is about to accept.
 *
 * A primary is *supervised* (I14) while a Basalt sentinel has recently asked it, or while its cluster is up and a
 * majority of the primaries has answered since its start. Otherwise nobody would replace it, or somebody already
 * has.
 *
 * A dissolved group that gets the setting again refuses writes while its primary is not supervised. A cluster primary
 * that is cut off counts as supervised until its node timeout. If an operator forces a failover in that time, and turns
 * the setting on at the old primary and one of its replicas, these two later overrule the successor. A volume snapshot
 * looks like a crash, so a primary that is restored from one fetches its replicas' later data, unless REPLGROUP
 * ACCEPT-DATA comes first. */
#include "cluster/acceptor/acceptor_internal.h"
#include "cluster/acceptor/elector.h"

enum {
    CALLS_MS = 2500,      /* within which every running replica has called */
    SUPERSEDED_MS = 5000, /* outlasts the pause between a replica's calls */
    PATIENCE_MS = 10000,  /* for the sentinels or the cluster to promote a replica */
    ACCEPTED_MS = 60000,  /* for which callers tell a primary whose data is accepted which term to exceed */
    STEP_MS = 10,         /* I9 */
};

/* ---- terms ---- */

static void reset_presence(struct acceptor *w) {
    memset(w->presence, 0, sizeof w->presence);
    w->has_crashed = w->may_lack_writes = false;
    w->superseded_until_ms = 0;
    w->former_needed = is_member(w) ? ACCEPTOR_MEMBERS_MAX : 0; /* I11 */
}

void acceptor__begin_term(struct acceptor *w, uint64_t term) {
    struct acceptor_record *self = &w->kept.record;
    self->version = self->term != 0 ? self->version : 1;
    self->term = term;
    self->offset = w->facts.offset;
    w->offer.id = 0;
    w->is_current = w->has_changed = true;
    reset_presence(w);
}

void acceptor__leave_office(struct acceptor *w) {
    w->is_current = false;
    w->provisional.term = 0;
    w->idle_since_ms = w->facts.now_ms;
    memset(w->presence, 0, sizeof w->presence);
}

void acceptor__seize_term(struct acceptor *w, uint64_t term, unsigned steps) {
    struct acceptor_record *self = &w->kept.record, *office = &w->provisional;
    if (self->group == 0)
        self->group = acceptor__random_name(w);
    *office = *self;
    office->term = acceptor_term_after(MAX_OF(term, self->promised), steps, &w->rng);
    office->version = 1;
    office->offset = w->facts.offset;
    w->has_changed = true;
    reset_presence(w);
    if (!is_member(w)) {
        office->settled = 1 + acceptor__add_member(w, self->id, w->address);
        office->needed = self->needed = w->facts.needed;
    }
}

/* Makes this node's data that of the group, which has reached `term`. */
static void overrule_group(struct acceptor *w, uint64_t term, unsigned steps) {
    term = MAX_OF(term, w->provisional.term);
    acceptor__end_membership(w);
    acceptor__seize_term(w, term, steps);
}

/* ---- electing itself ---- */

/* Describes this node and the members that have called. Only recent calls count, unless the caller sets a term:
 * a promise stays true. Each owner is the member's address. */
static struct elector describe_callers(struct acceptor *w) {
    struct acceptor_record *self = &w->kept.record;
    struct elector e = {.needs_proof = true};
    bool is_off = w->facts.needed == 0;
    struct elector_node node = {.owner = w,
                                .record = acceptor_publish(w),
                                .can_vouch = true,
                                .is_primary = true,
                                .is_setting_off = is_off};
    DYNARRAY_PUSH(&e.nodes, node);
    for (unsigned i = 0; i < self->count; i++) {
        const struct acceptor_presence *p = &w->presence[i];
        node = (struct elector_node){.owner = &self->addresses[i],
                                     .record = p->call,
                                     .can_vouch = w->facts.now_ms - p->called_ms < CALLS_MS,
                                     .is_setting_off = is_off};
        if (p->call.promised != 0)
            DYNARRAY_PUSH(&e.nodes, node);
    }
    return e;
}

/* The others may prefer a replica whose data is as good: that one needs no full sync, and did not just crash. */
static bool is_turn(const struct acceptor *w, const struct elector *e) {
    const struct acceptor_record *self = &w->kept.record;
    unsigned claims = 0;
    for (size_t i = 1; i < e->nodes.count; i++)
        claims += e->nodes.items[i].can_vouch && e->nodes.items[i].record.term != 0;
    bool has_rival = w->facts.now_ms < w->superseded_until_ms ||
                     (w->has_crashed && claims >= acceptor_quorum(self->count, self->needed));
    return w->facts.now_ms - w->idle_since_ms >= (has_rival ? PATIENCE_MS : w->has_crashed ? CALLS_MS : 0);
}

static bool is_standing(const struct acceptor *w) {
    return w->kept.record.promised == w->standing_term && w->standing_term != w->kept.record.term;
}

/* A primary without a claim fetches only if it is empty. Its files may be a backup that an operator will accept. */
static struct elector_choice choose_self(const struct acceptor *w, const struct elector *e) {
    struct elector_choice choice = elector_choose(e, w);
    bool may_be_backup = w->kept.record.term == 0 && w->kept.record.offset != 0;
    return choice.source != NULL && may_be_backup ? (struct elector_choice){0} : choice;
}

/* Stands only if it would win, because its promise disturbs any primary that has replaced it. */
static void consider_standing(struct acceptor *w) {
    struct acceptor_record *self = &w->kept.record;
    struct elector e = describe_callers(w);
    struct elector_choice choice = choose_self(w, &e);
    bool is_overtaken = !is_standing(w) || w->void_term == w->standing_term;
    for (size_t i = 1; i < e.nodes.count; i++)
        is_overtaken |= !acceptor_term_is_allowed(self->promised, e.nodes.items[i].record.promised);
    bool may_act = choice.candidate != NULL && is_turn(w, &e);
    if (may_act && is_overtaken) {
        w->standing_term = elector_next_term(&e, self, &w->rng);
        w->fenced_until_ms =
            w->facts.now_ms + (int64_t)acceptor_term_steps(self->promised, w->standing_term) * STEP_MS;
        self->promised = w->standing_term;
        w->has_changed = true;
    }
    DYNARRAY_DEINIT(&e.nodes);
}

static void elect_self(struct acceptor *w) {
    bool is_called = w->facts.now_ms < w->called_until_ms || w->kept.record.count == 1;
    if (!is_called || w->source.port != 0)
        return;
    if (w->facts.now_ms >= w->fenced_until_ms)
        consider_standing(w);
    if (!is_standing(w) || !acceptor_can_lead(w, w->standing_term)) /* I7 */
        return;
    struct elector e = describe_callers(w);
    bool awaits_source = elector_choose(&e, w).source != NULL;
    e.term = w->standing_term;
    struct elector_choice choice = choose_self(w, &e);
    DYNARRAY_DEINIT(&e.nodes);
    if (choice.source != NULL) {
        acceptor_fetch(w, w->standing_term, choice.source);
    } else if (choice.candidate != NULL && !awaits_source) {
        acceptor__begin_term(w, w->standing_term);
        w->may_lack_writes = choice.may_lose_writes;
    }
}

/* True if the primary's own connections refute that it has been replaced: a proof for a later term would have taken
 * one of these replicas away. Without a membership, any replica will do. */
static bool has_replicas(const struct acceptor *w) {
    if (w->kept.record.group == 0 || acceptor_view(w)->needed == 0)
        return w->facts.now_ms < w->followed_until_ms && !acceptor_is_superseded(w);
    return has_office(w) && acceptor__count_present(w) >= w->facts.needed;
}

/* I13, I14. Accepted data would get no promise without the setting, and so would not outrank others after a restart. */
static void stay_dissolved(struct acceptor *w) {
    if (acceptor_view(w)->needed != 0) {
        overrule_group(w, 0, is_member(w));
        w->kept.record.version =
            w->provisional.term; /* as a newcomer, so that it can tell when this is durable */
    }
    if (w->accepted_until_ms != 0 && acceptor_term_steps(w->kept.record.promised, w->provisional.term) > 1) {
        w->kept.record.promised = w->provisional.term;
        acceptor__seize_term(w, 0, 1);
    }
    if (w->facts.now_ms >= w->accepted_until_ms)
        w->accepted_until_ms = 0;
}

void acceptor__update_primary(struct acceptor *w) {
    bool has_group = w->kept.record.group != 0;
    /* It has restarted before its term was confirmed, or has been promoted in a dissolved group (I13). Its record may
     * be old, so the new term is no later than the one that it has left. */
    if (has_group && !is_member(w) && !has_office(w))
        acceptor__seize_term(w, 0, w->kept.record.promised != 0);
    if (has_group && !has_office(w))
        elect_self(w);
    if (!has_office(w))
        return;
    if (w->facts.needed == 0)
        stay_dissolved(w);
    w->provisional.offset = w->facts.offset;
    if (has_replicas(w)) /* I8 */
        w->superseded_until_ms = 0;
    acceptor__update_members(w);
}

/* A primary without a group heeds a member's call only if it may be of that group: it has started empty and may have
 * lost its file, or a supervisor may have promoted it although it had missed the first membership. */
bool acceptor_is_superseded(const struct acceptor *w) {
    return is_primary(w) &&
           (w->kept.record.group != 0 || w->facts.needed != 0 || w->facts.may_have_lost_group ||
            w->facts.is_among_members) &&
           (w->facts.now_ms < w->superseded_until_ms || (is_member(w) && !has_office(w) && w->has_crashed));
}

/* ---- calls ---- */

/* True if the caller's data shows that this primary has been replaced, or has lost writes. Two forced promotions can
 * reach the same number of elections. A provisional term then yields to the confirmed one. */
static bool shows_successor(const struct acceptor *w, const struct acceptor_record *call) {
    const struct acceptor_record *view = acceptor_view(w);
    if (!has_office(w))
        return is_member(w) ? acceptor_record_is_ahead(call, view) : call->count != 0;
    return is_provisional(view) ? !acceptor_term_is_allowed(view->term, call->term)
                                : acceptor_term_is_later(call->term, view->term);
}

/* I8. Returns NULL, or why a later term or promise is ignored. `index` is the caller's in the membership. */
static const char *check_call(const struct acceptor *w, const struct acceptor_record *call, int index) {
    if (index >= 0 && acceptor_is_present(w, (unsigned)index))
        return "it has the ID of a replica that is connected";
    if (shows_successor(w, call))
        return has_replicas(w) ? "it claims a later term, but this primary still has its replicas" : NULL;
    if (index < 0)
        return "it claims a later promise, but is not a member";
    const struct acceptor_record *view = acceptor_view(w);
    return acceptor_term_is_plausible(call->promised, MAX_OF(view->term, view->promised))
               ? NULL
               : TOO_FAR_AHEAD; /* I9 */
}

/* A member cannot follow a term before its promise, so the primary needs a later one. */
static void exceed_promise(struct acceptor *w, uint64_t promised) {
    if (w->facts.now_ms < w->fenced_until_ms) /* I9 */
        return;
    if (w->is_current || w->kept.record.promised == w->provisional.term) {
        acceptor__leave_office(w);
        return;
    }
    w->fenced_until_ms =
        w->facts.now_ms + (int64_t)acceptor_term_steps(w->provisional.term, promised) * STEP_MS;
    w->provisional.term = acceptor_term_after(MAX_OF(promised, w->provisional.term), 1, &w->rng);
    acceptor__change_membership(w);
}

static const char *note_call(struct acceptor *w, const struct acceptor_record *call) {
    const struct acceptor_record *view = acceptor_view(w);
    uint64_t latest = MAX_OF(view->term, view->promised);
    int index = call->id == view->id ? -1 : acceptor_record_find(view, call->id);
    bool is_deposing = shows_successor(w, call);
    bool has_later_promise =
        (index >= 0 || call->count != 0) && !acceptor_term_is_allowed(latest, call->promised);
    if (acceptor_record_is_foreign(call, view->group)) /* I10 */
        return call->count != 0 ? "it is of another group" : NULL;
    if ((is_deposing || has_later_promise) && w->facts.now_ms < w->accepted_until_ms) {
        uint64_t term = MAX_OF(call->term, call->promised);
        if (!acceptor_term_is_plausible(term, view->promised)) /* I9 */
            return TOO_FAR_AHEAD;
        w->kept.record.group |= call->group; /* it may have no file */
        overrule_group(w, term, FORCED_STEPS);
        return NULL;
    }
    const char *doubt = is_deposing || has_later_promise ? check_call(w, call, index) : NULL;
    if (doubt != NULL)
        return doubt;
    if (is_deposing)
        w->superseded_until_ms = w->facts.now_ms + SUPERSEDED_MS;
    else if (has_later_promise && index >= 0 && has_office(w))
        exceed_promise(w, call->promised);
    w->called_until_ms = w->facts.now_ms + CALLS_MS;
    if (!has_office(w) && index >= 0 && acceptor_view(w)->members[index] == call->id)
        w->presence[index] = (struct acceptor_presence){.called_ms = w->facts.now_ms, .call = *call};
    acceptor__update_primary(w);
    return NULL;
}

void acceptor_set_address(struct acceptor *w, const struct acceptor_address *address) {
    w->address = *address;
}

/* An answer has a term only if the primary is in office, or stands. Its offset is where the stream is now. */
struct acceptor_answer acceptor_answer(struct acceptor *w, const struct acceptor_record *call,
                                       struct acceptor_ticket *ticket_out, const char **doubt_out) {
    *doubt_out = is_primary(w) ? note_call(w, call) : NULL;
    int index = acceptor_record_find(acceptor_view(w), w->kept.record.id);
    if (has_office(w) && index >= 0 && *doubt_out == NULL)
        acceptor__note_address(w, (unsigned)index, w->address.host, w->address.port);
    struct acceptor_answer answer = {.from = is_primary(w) ? ACCEPTOR_FROM_PRIMARY : ACCEPTOR_FROM_REPLICA,
                                     .record = *acceptor_view(w)};
    struct acceptor_record *r = &answer.record;
    r->offset = w->facts.offset;
    if (is_primary(w) && !has_office(w))
        r->term = is_member(w) && is_standing(w) ? MAX_OF(r->term, 1) : 0;
    if (r->count == 0 && is_primary(w))
        r->needed = w->facts.needed;
    *ticket_out = (struct acceptor_ticket){.id = call->id,
                                           .primary_id = r->id,
                                           .term = has_office(w) ? r->term : 0,
                                           .version = r->version,
                                           .has_setting = acceptor_record_needs_proof(call),
                                           .was_member = is_listed(call, call->id)};
    return answer;
}

struct acceptor_answer acceptor_answer_fetch(const struct acceptor *w) {
    struct acceptor_answer answer = {ACCEPTOR_FROM_SOURCE, acceptor_publish(w), w->facts.offset};
    if (answer.record.promised == w->void_term) /* I7 */
        answer.record.promised = 0;
    return answer;
}

/* ---- operators ---- */

const char *acceptor_accept_data(struct acceptor *w) {
    if (!is_primary(w))
        return "This node is a replica. Send the command to the primary";
    if (w->kept.record.group != 0)
        overrule_group(w, 0, FORCED_STEPS);
    w->accepted_until_ms = w->facts.now_ms + ACCEPTED_MS;
    w->fenced_until_ms = w->superseded_until_ms = 0;
    return NULL;
}

const char *acceptor_leave(struct acceptor *w) {
    if (is_primary(w) && w->is_current && has_replicas(w))
        return "This node is the working primary of its group. Fail over first";
    acceptor__forget(w);
    return NULL;
}
