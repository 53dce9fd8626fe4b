/* acceptor_primary.c: a primary's re-election, its membership, the calls of its replicas, and an operator's commands.
 * acceptor.c states the invariants. */
#include "cluster/acceptor/acceptor_internal.h"
#include "core/base/keyhash.h"
#include "core/base/num.h"

#define LONG_AGO_MS (INT64_MIN / 2) /* a member that was last seen then has left */

/* ---- the term and the membership ---- */

static void start_reelection(struct acceptor *w, uint64_t beyond) {
    if (w->facts.now_ms < w->fenced_until_ms || acceptor_is_superseded(w))
        return;
    uint64_t term = acceptor_term_after(MAX_OF(beyond, latest_term(&w->self)), 1, &w->rng);
    w->fenced_until_ms = w->facts.now_ms + (int64_t)acceptor_term_steps(latest_term(&w->self), term) *
                                               REELECTION_STEP_MS; /* I10 */
    if (is_provisional(&w->self)) {                                /* it had no proof before either */
        w->self.term = term;
        acceptor__change_membership(w);
    } else {
        w->self.promised = w->reelection_term = term;
    }
}

/* I6 */
static void advance_reelection(struct acceptor *w) {
    if (w->self.promised != w->reelection_term) {
        start_reelection(w, 0);
        return;
    }
    struct acceptor_record self = acceptor_publish(w);
    struct acceptor_proof proof = acceptor_proof_begin(&self, w->reelection_term);
    struct acceptor_record call = {0};
    for (unsigned i = 0; i < self.count; i++) {
        call.id = self.members[i];
        call.promised = w->presence[i].call.promised;
        call.term = w->presence[i].call.term;
        call.version = w->presence[i].call.version;
        call.offset = w->presence[i].call.offset;
        acceptor_proof_add(&proof, &call);
    }
    if (acceptor_proof_holds(&proof))
        acceptor__begin_term(w, w->reelection_term);
}

/* An anonymous member is in no quorum. */
static bool is_membership_known(const struct acceptor *w) {
    const struct acceptor_record *r = &w->self;
    unsigned unaware = 0;
    for (unsigned i = 0; i < r->settled; i++)
        unaware += r->members[i] != r->id && !w->presence[i].is_told && !(r->members[i] & ACCEPTOR_ANONYMOUS);
    return unaware < acceptor_quorum(r->settled, r->needed);
}

bool acceptor_is_present(const struct acceptor *w, unsigned index) {
    return w->facts.now_ms - w->presence[index].seen_ms < PRESENT_MS;
}

static unsigned count_present(const struct acceptor *w) {
    unsigned present = 0;
    for (unsigned i = 0; i < w->self.settled; i++)
        present += acceptor_is_present(w, i);
    return present;
}

/* True if these many settled replicas, and this node if it is settled, are enough to acknowledge a write. */
static bool is_write_quorum(const struct acceptor *w, unsigned replicas) {
    return replicas + is_self_settled(w) > w->facts.needed;
}

/* True if the primary's own connections refute a claim that it has been replaced: a proof for a later term would have
 * taken one of these replicas away. Before the first term there is no membership, so any replica will do. */
static bool has_replicas(const struct acceptor *w) {
    if (w->self.term == 0)
        return w->facts.now_ms < w->followed_until_ms && !acceptor_is_superseded(w);
    return !is_fenced(&w->self) && count_present(w) >= w->facts.needed;
}

/* True if another member is connected from this member's address. */
static bool is_address_taken(const struct acceptor *w, unsigned index) {
    for (unsigned i = 0; i < w->self.count; i++)
        if (i != index && acceptor_is_present(w, i) &&
            acceptor_address_equal(&w->self.addresses[i], &w->self.addresses[index]))
            return true;
    return false;
}

/* True if the member has been away for long, or another one has its address. */
static bool has_left(const struct acceptor *w, unsigned index) {
    if (w->self.members[index] == w->self.id || acceptor_is_present(w, index))
        return false;
    return is_address_taken(w, index) || w->facts.now_ms - w->presence[index].seen_ms > w->facts.absence_ms;
}

static void swap_members(struct acceptor *w, unsigned a, unsigned b) {
    uint64_t id = w->self.members[a];
    struct acceptor_address address = w->self.addresses[a];
    struct acceptor_presence presence = w->presence[a];
    w->self.members[a] = w->self.members[b];
    w->self.addresses[a] = w->self.addresses[b];
    w->presence[a] = w->presence[b];
    w->self.members[b] = id;
    w->self.addresses[b] = address;
    w->presence[b] = presence;
}

/* The first step of a change: nothing here lowers the quorum or lets another replica count. */
static void announce_changes(struct acceptor *w) {
    struct acceptor_record *r = &w->self;
    bool may_shrink = is_write_quorum(w, count_present(w)); /* I5 */
    if (w->facts.needed < r->needed || w->is_raising != (w->facts.needed > r->needed))
        acceptor__change_membership(w);
    w->is_raising = w->facts.needed > r->needed;
    if (!w->is_raising)
        r->needed = w->facts.needed;
    for (unsigned i = r->settled; i-- > 0 && may_shrink;) {
        if (has_left(w, i)) {
            swap_members(w, i, --r->settled);
            acceptor__change_membership(w);
        }
    }
}

/* I8. True if the term must be confirmed by the members that are settled now. A membership that this primary has
 * started consists of whichever replicas came first, so waiting for an absent one would protect no write. */
static bool awaits_confirmation(const struct acceptor *w) {
    const struct acceptor_record *r = &w->self;
    if (!is_provisional(r) || r->promised == 0)
        return false;
    return w->has_own_membership ? is_write_quorum(w, count_present(w)) : r->settled > w->facts.needed;
}

/* I4 */
static void complete_changes(struct acceptor *w) {
    struct acceptor_record *r = &w->self;
    if ((r->settled == r->count && !w->is_raising) || !is_membership_known(w))
        return;
    if (awaits_confirmation(w))
        return;
    for (unsigned i = r->count; i-- > r->settled;)
        if (has_left(w, i))
            swap_members(w, i, --r->count);
    r->settled = r->count;
    r->needed = w->facts.needed;
    w->is_raising = false;
    acceptor__change_membership(w);
}

/* I8. The new version of the membership makes the members reconnect, and adopt the term. They then list this node's ID,
 * so that must be durable. */
static void confirm_term(struct acceptor *w) {
    unsigned told = 0;
    for (unsigned i = 0; i < w->self.settled; i++)
        told += w->presence[i].is_told;
    if (w->facts.needed == 0 || !is_write_quorum(w, told) || !acceptor_is_saved(w))
        return;
    w->self.promised = w->self.term;
    w->prior.term = 0;
    w->accepted_until_ms = 0;
    acceptor__change_membership(w);
}

/* I14. A primary that knows no term learns one from its first caller (overrule_caller). */
static void lead_without_acks(struct acceptor *w) {
    w->accepted_until_ms = w->facts.now_ms + w->facts.absence_ms;
    w->superseded_until_ms = 0;
    if (latest_term(&w->self) != 0 && (w->self.needed != 0 || !is_provisional(&w->self))) {
        acceptor__clear_membership(w);
        acceptor__seize_term(w, 0, 1);
    }
}

void acceptor__update_primary(struct acceptor *w) {
    if (w->facts.needed == 0)
        lead_without_acks(w);
    if (w->self.term == 0)
        return;
    acceptor__name_group(w);
    if (is_fenced(&w->self)) {
        advance_reelection(w);
        return;
    }
    if (has_replicas(w) && !w->facts.injects_any_claim_deposes) /* I9 */
        w->superseded_until_ms = 0;
    announce_changes(w);
    complete_changes(w);
    if (is_provisional(&w->self))
        confirm_term(w);
}

/* ---- calls and connections ---- */

/* I9. Returns NULL, or why the claim of a later term or promise is ignored. `index` is the caller's in the
 * membership. */
static const char *check_claim(const struct acceptor *w, const struct acceptor_record *call, int index,
                               bool is_deposing) {
    if (index >= 0 && acceptor_is_present(w, (unsigned)index) && !is_fenced(&w->self))
        return "it has the ID of a replica that is connected";
    if (is_deposing && has_replicas(w))
        return "it claims a later term, but this primary still has its replicas";
    if (is_deposing)
        return NULL;
    if (index < 0)
        return "it claims a later promise, but is not a member";
    return acceptor_term_is_plausible(call->promised, latest_term(&w->self)) ? NULL : TOO_FAR_AHEAD; /* I10 */
}

/* True if the caller's data shows that this primary has been replaced. Two forced promotions can reach the same number
 * of elections. A provisional term then yields to the confirmed one, in which writes may have been acknowledged. */
static bool shows_successor(const struct acceptor *w, const struct acceptor_record *call) {
    if (w->self.term == 0)
        return call->promised != 0;
    return is_provisional(&w->self) ? !acceptor_term_is_allowed(w->self.term, call->term)
                                    : acceptor_term_is_later(call->term, w->self.term);
}

/* Applies an operator's acceptance of this node's data, for a group that has reached `term`. */
static void overrule_group(struct acceptor *w, uint64_t term) {
    acceptor__force_term(w, term);
    acceptor__clear_membership(w);
}

/* A restored file may be older than the group's last elections, or missing. So the callers tell a primary whose data
 * has been accepted which term to exceed, and which group is its own if it has none. */
static const char *overrule_caller(struct acceptor *w, const struct acceptor_record *call) {
    if (!acceptor_term_is_plausible(latest_term(call), w->self.promised)) /* I10 */
        return TOO_FAR_AHEAD;
    if (w->self.group == 0)
        w->self.group = call->group;
    overrule_group(w, latest_term(call));
    return NULL;
}

static const char *note_call(struct acceptor *w, const struct acceptor_record *call) {
    int index = call->id == w->self.id ? -1 : acceptor_record_find(&w->self, call->id);
    bool is_deposing = shows_successor(w, call);
    bool is_ahead = is_deposing || !acceptor_term_is_allowed(latest_term(&w->self), call->promised);
    if (is_deposing && w->facts.injects_any_claim_deposes)
        w->superseded_until_ms = w->facts.now_ms + SUPERSEDED_MS;
    if (acceptor_record_is_foreign(call, w->self.group)) /* I11 */
        return "it is of another group";
    if (is_ahead && w->facts.now_ms < w->accepted_until_ms)
        return overrule_caller(w, call);
    const char *doubt = is_ahead ? check_claim(w, call, index, is_deposing) : NULL;
    if (doubt != NULL)
        return doubt;
    if (index >= 0) {
        w->presence[index].call.promised = call->promised;
        w->presence[index].call.term = call->term;
        w->presence[index].call.version = call->version;
        w->presence[index].call.offset = call->offset;
    }
    if (is_deposing)
        w->superseded_until_ms = w->facts.now_ms + SUPERSEDED_MS;
    else if (is_ahead)
        start_reelection(w, call->promised);
    acceptor__update_primary(w);
    return NULL;
}

/* Puts a member's new address into the membership. */
static void note_address(struct acceptor *w, unsigned index, const char *host, int port) {
    struct acceptor_address *known = &w->self.addresses[index];
    if ((known->port == port && strcmp(known->host, host) == 0) || w->self.term == 0 || is_fenced(&w->self) ||
        w->facts.now_ms < w->presence[index].address_kept_until_ms)
        return;
    struct acceptor_address address = acceptor_address_of(bytes_cstr(host), port);
    w->presence[index].address_kept_until_ms = w->facts.now_ms + ADDRESS_KEPT_MS;
    if (address.port == 0)
        return;
    *known = address;
    acceptor__change_membership(w);
}

void acceptor_set_address(struct acceptor *w, const struct acceptor_address *address) {
    w->address = *address;
}

/* I13. True if the caller has had a later membership than this primary's files, and not from this process. */
static bool shows_rollback(const struct acceptor *w, const struct acceptor_record *call) {
    uint64_t term = call->term != 0 ? call->term : call->promised;
    if (!is_primary(w) || w->skip.state == ACCEPTOR_SKIP_NONE || w->self.term == 0 || call->version == 0 ||
        call->group != w->self.group)
        return false;
    if (term != w->self.term)
        return call->term == 0 && acceptor_term_is_later(term, w->self.term); /* or see shows_successor */
    return call->version > w->self.version || (call->version > w->skip.from && call->version < w->skip.to);
}

/* I13. An anonymous member never calls. */
static bool awaits_calls(const struct acceptor *w, uint64_t caller) {
    if (w->skip.state != ACCEPTOR_SKIP_DUE || !w->facts.has_copied_files || !is_leading(w))
        return false;
    for (unsigned i = 0; i < w->self.settled; i++) {
        uint64_t id = w->self.members[i];
        if (id != w->self.id && id != caller && !(id & ACCEPTOR_ANONYMOUS) &&
            w->presence[i].call.promised == 0)
            return true;
    }
    return false;
}

/* I13 */
static void skip_versions(struct acceptor *w) {
    w->skip.state = ACCEPTOR_SKIP_DONE;
    w->skip.from = w->self.version;
    w->self.version += SKIPPED_VERSIONS_MIN + rng_below(&w->rng, SKIPPED_VERSIONS_MIN);
    acceptor__change_membership(w);
    w->skip.to = w->self.version;
}

struct acceptor_record acceptor_answer(struct acceptor *w, const struct acceptor_record *call,
                                       struct acceptor_ticket *ticket_out, const char **doubt_out) {
    bool is_rolled_back = shows_rollback(w, call);
    if (w->skip.state == ACCEPTOR_SKIP_DUE && is_rolled_back)
        acceptor__drop_term(w);
    bool is_waiting = awaits_calls(w, call->id);
    if (w->skip.state == ACCEPTOR_SKIP_DUE && !is_waiting && is_leading(w) &&
        acceptor_record_is_settled(&w->self, call->id))
        skip_versions(w);
    *doubt_out = is_primary(w) ? note_call(w, call) : NULL;
    if (is_rolled_back && *doubt_out == NULL && !acceptor_is_superseded(w))
        *doubt_out = "it has later writes than the files that this primary has started from";
    if (is_waiting && *doubt_out == NULL)
        *doubt_out = "this primary has started from copied files, and waits for its other replicas or for "
                     "REPLGROUP ACCEPT-DATA";
    int index = acceptor_record_find(&w->self, w->self.id);
    if (is_primary(w) && index >= 0 && *doubt_out == NULL)
        note_address(w, (unsigned)index, w->address.host, w->address.port);
    struct acceptor_record answer = w->self;
    if (is_rolled_back || is_waiting) /* no replica follows a primary without a term */
        answer.term = 0;
    if (answer.term == 0)
        answer.needed = w->is_async ? 0 : w->facts.needed;
    bool was_member = acceptor_record_find(call, call->id) >= 0;
    *ticket_out = is_primary(w) ? (struct acceptor_ticket){call->id, answer.term, answer.version, was_member}
                                : (struct acceptor_ticket){.id = call->id};
    return answer;
}

static uint64_t member_id(const struct acceptor_follower *follower) {
    if (follower->ticket.id != 0)
        return follower->ticket.id;
    return keyhash_hash(bytes_cstr(follower->host), (uint64_t)follower->port) | ACCEPTOR_ANONYMOUS;
}

bool acceptor_is_outdated(const struct acceptor *w, const struct acceptor_follower *follower) {
    const struct acceptor_ticket *ticket = &follower->ticket;
    if (ticket->id == 0 || !is_primary(w))
        return false;
    return ticket->term != w->self.term || ticket->version != w->self.version ||
           w->self.term < w->self.promised;
}

/* True if the replica has connected before this primary left its group, and so still follows that group's term. */
static bool is_left_behind(const struct acceptor *w, const struct acceptor_follower *follower) {
    return w->facts.needed != 0 && latest_term(&w->self) == 0 && follower->ticket.term != 0;
}

/* Announces a new member and returns its index, or -1 if it must reconnect first.
 *
 * An older member with its address is away until it connects again, because a machine that has lost power leaves its
 * connection open. If both counted even for a moment, a failover in that moment would wait for the old one for ever.
 * Two running nodes can also share an address, behind NAT. A former member therefore displaces nobody, or they would
 * take turns. */
static int admit(struct acceptor *w, const struct acceptor_follower *follower) {
    struct acceptor_address address = acceptor_address_of(bytes_cstr(follower->host), follower->port);
    for (unsigned i = 0; i < w->self.count; i++) {
        struct acceptor_presence *p = &w->presence[i];
        if (!acceptor_address_equal(&w->self.addresses[i], &address))
            continue;
        if (acceptor_is_outdated(w, follower)) /* it may be the connection that was left open */
            return -1;
        if (follower->ticket.was_member)
            break;
        p->seen_ms = LONG_AGO_MS;
        if (!(w->self.members[i] & ACCEPTOR_ANONYMOUS)) /* an anonymous member is never made to reconnect */
            p->serial++;
    }
    return (int)acceptor__add_member(w, member_id(follower), address);
}

void acceptor_see(struct acceptor *w, const struct acceptor_follower *follower) {
    struct acceptor_record *r = &w->self;
    if (!is_primary(w) || w->facts.needed == 0 || is_left_behind(w, follower))
        return;
    if (follower->has_acked)
        w->followed_until_ms = w->facts.now_ms + PRESENT_MS;
    if (latest_term(r) == 0 && w->facts.is_supervised && follower->has_acked && !acceptor_is_superseded(w)) {
        acceptor__clear_membership(w);
        acceptor__seize_term(w, 0, 0);
    }
    int index = acceptor_record_find(r, member_id(follower));
    if (index < 0 && r->term != 0 && !is_fenced(r) && follower->has_acked && r->count < ACCEPTOR_MEMBERS_MAX)
        index = admit(w, follower);
    if (index < 0 || r->members[index] == r->id || follower->serial < w->presence[index].serial)
        return;
    struct acceptor_presence *p = &w->presence[index];
    p->seen_ms = w->facts.now_ms;
    p->serial = follower->serial;
    if (follower->has_acked)
        note_address(w, (unsigned)index, follower->host, follower->port);
    p->is_told |= follower->has_acked && !acceptor_is_outdated(w, follower); /* I2 */
}

bool acceptor_counts(const struct acceptor *w, const struct acceptor_follower *follower) {
    if (w->self.promised == 0 || w->facts.needed == 0)
        return !acceptor_is_superseded(w) && !is_left_behind(w, follower);
    int index = acceptor_record_find(&w->self, member_id(follower));
    return is_leading(w) && acceptor_is_saved(w) && is_self_settled(w) && index >= 0 &&
           (unsigned)index < w->self.settled && w->presence[index].serial == follower->serial &&
           !acceptor_is_outdated(w, follower); /* I3 */
}

bool acceptor_is_superseded(const struct acceptor *w) {
    return is_primary(w) && w->facts.needed != 0 &&
           ((w->self.term == 0 && w->self.promised != 0) || w->facts.now_ms < w->superseded_until_ms);
}

/* ---- operators ---- */

static const char not_primary[] = "This node is a replica. Send the command to the primary";

const char *acceptor_accept_data(struct acceptor *w) {
    if (!is_primary(w))
        return not_primary;
    if (latest_term(&w->self) != 0)
        overrule_group(w, 0);
    w->accepted_until_ms = w->facts.now_ms + w->facts.absence_ms;
    w->fenced_until_ms = 0;
    return NULL;
}

/* This is the first step of an ordinary change, so I4 still holds among the other members. The removed members could
 * form a quorum of the old membership by themselves, so they must be gone for good. */
const char *acceptor_remove(struct acceptor *w, struct bytes member) {
    struct acceptor_record *r = &w->self;
    struct acceptor_address address;
    uint64_t id = 0;
    const char *error = "No member has that address or ID. REPLGROUP MEMBERS lists them";
    if (!is_primary(w))
        return not_primary;
    if (r->term == 0 || is_fenced(r))
        return "This primary has no current term. If no failover replaces it, see REPLGROUP ACCEPT-DATA";
    if (!acceptor_address_parse(member, &address) && !num_parse_uint(member, &id))
        return "A member is named by host:port or by its ID";
    for (unsigned i = r->count; i-- > 0;) {
        if (r->members[i] != id && !acceptor_address_equal(&r->addresses[i], &address))
            continue;
        if (r->members[i] == r->id || acceptor_is_present(w, i)) {
            error =
                error ? "That member is this node, or is still connected. Stop it or repoint it first" : NULL;
            continue;
        }
        w->presence[i].seen_ms = LONG_AGO_MS;
        if (i < r->settled)
            swap_members(w, i, --r->settled);
        acceptor__change_membership(w);
        error = NULL;
    }
    return error;
}

const char *acceptor_leave(struct acceptor *w) {
    if (is_leading(w) && has_replicas(w))
        return "This node is the working primary of its group. Fail over first";
    acceptor__leave_all_groups(w);
    return NULL;
}

bool acceptor_put_awaited(const struct acceptor *w, struct buf *text) {
    const struct acceptor_record *r = &w->self;
    if (!is_primary(w) || r->term == 0 || is_fenced(r) || r->count == r->settled ||
        w->facts.now_ms >= w->followed_until_ms || is_write_quorum(w, count_present(w)))
        return false;
    size_t start = text->len;
    for (unsigned i = 0; i < r->settled; i++) {
        if (r->members[i] != r->id && !acceptor_is_present(w, i)) {
            buf_put_char(text, ' ');
            acceptor_record_put_member(r, i, text);
        }
    }
    return text->len != start;
}
