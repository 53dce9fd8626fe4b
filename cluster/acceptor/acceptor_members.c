/* acceptor_members.c: a primary's membership, and which acknowledgements count. acceptor.c states the invariants.
 *
 * A change has two steps (I4). The first makes the member *pending*: it is in every quorum, but is not counted. The
 * second settles the pending members that are connected, and drops the others.
 *
 * A replica joins if it has min-replicas-to-ack itself, or if the group has fewer than 2 * needed + 1 members, so that
 * one that is only attached does not enlarge a complete group. A member leaves only if an operator removes it, another
 * node takes its address, or a cluster takes it out of the shard.
 *
 * While min-replicas-to-ack is being turned on, writes wait for replicas at once, but elections protect them only
 * once those are members. A replica that is away meanwhile is no member, and can be promoted if all members are
 * down. When they return they replace it, and its writes are lost, unless a second such replica follows it.
 *
 * A member that is away while the setting goes to 0 still asks for a proof, until it or its elector hears of that. If
 * it is also away when the setting returns, it is no longer a member.
 *
 * Until the first membership, a failover is Redis's, but waits for all replicas to answer, and a sentinel that has
 * restarted waits for the primary. A group that has had the setting before refuses writes during that time. When the
 * setting goes to 0, the commands that wait for a replica finish normally.
 *
 * A forced term waits for a majority too (I11), because its node cannot tell who has heard of its `needed`.
 *
 * A replica that was away when the setting was turned on joins when it returns. Until then, a group of three has two
 * members, and survives the loss of neither. A member that gets REPLICAOF NO ONE by mistake accepts no writes, and
 * loses nothing once it is a replica again.
 *
 * Replicas that all lose their `dir` at once return as new nodes, and the primary cannot tell that the old members
 * are gone. So unlike Redis, it refuses writes until an operator removes those. No write is lost. */
#include "cluster/acceptor/acceptor_internal.h"
#include "core/base/num.h"

enum {
    ADDRESS_KEPT_MS = 10000
}; /* so that two nodes with one ID do not change the membership all the time */

void acceptor__change_membership(struct acceptor *w) {
    office_of(w)->version++;
    w->has_changed |= w->is_current;
    for (size_t i = 0; i < ACCEPTOR_MEMBERS_MAX; i++)
        w->presence[i].is_told = false;
}

unsigned acceptor__add_member(struct acceptor *w, uint64_t id, struct acceptor_address address) {
    struct acceptor_record *r = office_of(w);
    r->members[r->count] = id;
    r->addresses[r->count] = address;
    w->presence[r->count] = (struct acceptor_presence){0};
    acceptor__change_membership(w);
    return r->count++;
}

static void swap_members(struct acceptor *w, unsigned a, unsigned b) {
    struct acceptor_record *r = office_of(w);
    uint64_t id = r->members[a];
    struct acceptor_address address = r->addresses[a];
    struct acceptor_presence presence = w->presence[a];
    r->members[a] = r->members[b];
    r->addresses[a] = r->addresses[b];
    w->presence[a] = w->presence[b];
    r->members[b] = id;
    r->addresses[b] = address;
    w->presence[b] = presence;
}

bool acceptor_is_present(const struct acceptor *w, unsigned index) {
    return w->presence[index].seen_ms != 0 && w->facts.now_ms - w->presence[index].seen_ms < PRESENT_MS;
}

static bool is_away(const struct acceptor *w, unsigned index) {
    return acceptor_view(w)->members[index] != w->kept.record.id && !acceptor_is_present(w, index);
}

unsigned acceptor__count_present(const struct acceptor *w) {
    unsigned present = 0;
    for (unsigned i = 0; i < acceptor_view(w)->settled; i++)
        present += acceptor_is_present(w, i);
    return present;
}

/* True if these many settled replicas, and this node if it is settled, are enough to acknowledge a write. */
static bool is_write_quorum(const struct acceptor *w, unsigned replicas) {
    const struct acceptor_record *r = acceptor_view(w);
    return replicas + acceptor_record_is_settled(r, r->id) > w->facts.needed;
}

/* A member that has left the shard can still be connected, or seem so. It must not pass for one that is away. */
static bool is_in_shard(const struct acceptor *w, uint64_t id) {
    for (size_t i = 0; i < ACCEPTOR_MEMBERS_MAX; i++)
        if (w->member_ids[i] == id)
            return true;
    return id == w->kept.record.id;
}

/* True if the member is away, and another one has its address, or the cluster has no node that it could be. The latter
 * is known only once all remaining nodes of the shard are connected. */
static bool is_replaced(const struct acceptor *w, unsigned index) {
    const struct acceptor_record *r = acceptor_view(w);
    unsigned present = 0;
    if (!is_away(w, index))
        return false;
    for (unsigned i = 0; i < r->count; i++) {
        if (!is_away(w, i) && acceptor_address_equal(&r->addresses[i], &r->addresses[index]))
            return true;
        present += !is_away(w, i) && is_in_shard(w, r->members[i]);
    }
    return present != 0 && present == w->shard_size;
}

/* The first step of a change: nothing here lets another replica count. The membership shrinks
 * only while the rest can meet I4. */
static void begin_changes(struct acceptor *w) {
    struct acceptor_record *r = office_of(w);
    bool may_shrink = is_write_quorum(w, acceptor__count_present(w));
    if (w->facts.needed != r->needed) { /* I11 */
        w->former_needed = MAX_OF(w->former_needed, r->needed);
        r->needed = w->facts.needed;
        acceptor__change_membership(w);
    }
    for (unsigned i = r->settled; i-- > 0 && may_shrink;) {
        if (is_replaced(w, i)) {
            swap_members(w, i, --r->settled);
            acceptor__change_membership(w);
        }
    }
}

/* Among the first `count` members. */
static unsigned count_told(const struct acceptor *w, unsigned count) {
    unsigned told = 0;
    for (unsigned i = 0; i < count; i++)
        told += w->presence[i].is_told;
    return told;
}

/* I11. True while members that have a former `needed` could win an election without any node that has a write. */
static bool is_lowering(const struct acceptor *w) {
    return acceptor_dispensable(acceptor_view(w)->count, w->former_needed) > acceptor_view(w)->needed;
}

/* I4 */
static void complete_changes(struct acceptor *w) {
    struct acceptor_record *r = office_of(w);
    unsigned unaware = r->settled - count_told(w, r->settled) - acceptor_record_is_settled(r, r->id);
    if (unaware == 0 || count_told(w, r->count) >= acceptor_dispensable(r->count, w->former_needed))
        w->former_needed = 0;
    if (r->settled == r->count || is_lowering(w) || unaware >= acceptor_quorum(r->settled, r->needed))
        return;
    for (unsigned i = r->count; i-- > r->settled;)
        if (is_away(w, i))
            swap_members(w, i, --r->count);
    r->settled = r->count;
    acceptor__change_membership(w);
}

/* I14 */
bool acceptor_lacks_supervisor(const struct acceptor *w) {
    return has_office(w) && w->facts.needed != 0 && !is_member(w) && !w->facts.is_supervised &&
           w->accepted_until_ms == 0;
}

/* I6. The primary promises the term, and begins it once that is durable. */
static void confirm_term(struct acceptor *w) {
    struct acceptor_record *self = &w->kept.record;
    uint64_t term = w->provisional.term;
    if (self->promised != term && w->provisional.needed != 0 && !acceptor_lacks_supervisor(w) &&
        is_write_quorum(w, count_told(w, w->provisional.settled))) {
        if (!is_member(w)) {
            acceptor__adopt(w, &w->provisional);
            self->term = self->version = 0;
        }
        self->promised = term;
        w->has_changed = true;
    }
    if (self->promised != term || !acceptor__is_saved(w))
        return;
    acceptor__adopt(w, &w->provisional);
    w->provisional.term = 0;
    w->accepted_until_ms = 0;
    w->is_current = true;
    acceptor__change_membership(w);
}

void acceptor__update_members(struct acceptor *w) {
    begin_changes(w);
    if (w->provisional.term != 0)
        confirm_term(w);
    complete_changes(w);
}

/* ---- connections ---- */

void acceptor__note_address(struct acceptor *w, unsigned index, const char *host, int port) {
    struct acceptor_address *known = &office_of(w)->addresses[index];
    if ((known->port == port && strcmp(known->host, host) == 0) ||
        w->facts.now_ms < w->presence[index].address_kept_until_ms)
        return;
    struct acceptor_address address = acceptor_address_of(bytes_cstr(host), port);
    w->presence[index].address_kept_until_ms = w->facts.now_ms + ADDRESS_KEPT_MS;
    if (address.port == 0)
        return;
    *known = address;
    acceptor__change_membership(w);
}

static bool is_outdated(const struct acceptor *w, const struct acceptor_ticket *ticket) {
    return ticket->term != acceptor_view(w)->term || ticket->version != acceptor_view(w)->version;
}

/* Makes the follower a pending member and returns its index, or returns -1.
 *
 * An older member with its address is away until it connects again, because a machine that has lost power leaves its
 * connection open. Two running nodes can also share an address, behind NAT. A former member therefore displaces nobody,
 * or they would take turns. */
static int admit(struct acceptor *w, const struct acceptor_follower *follower) {
    const struct acceptor_record *r = office_of(w);
    struct acceptor_address address = acceptor_address_of(bytes_cstr(follower->host), follower->port);
    bool is_wanted = follower->ticket->has_setting || r->count < 2 * w->facts.needed + 1;
    if (r->needed == 0 || r->count == ACCEPTOR_MEMBERS_MAX)
        return -1;
    for (unsigned i = 0; i < r->count && !follower->ticket->was_member; i++) {
        if (acceptor_address_equal(&r->addresses[i], &address)) {
            w->presence[i].seen_ms = 0;
            w->presence[i].serial++;
            is_wanted = true;
        }
    }
    follower->ticket->was_member |= is_wanted;
    return is_wanted ? (int)acceptor__add_member(w, follower->ticket->id, address) : -1;
}

/* Returns false if a later connection has displaced this one, and has gone again. */
static bool note_presence(struct acceptor *w, const struct acceptor_follower *follower) {
    const struct acceptor_record *r = office_of(w);
    bool has_acked = follower->acked_offset >= 0;
    int index = acceptor_record_find(r, follower->ticket->id);
    if (index < 0 && has_acked && !is_outdated(w, follower->ticket))
        index = admit(w, follower);
    if (index < 0 || r->members[index] == r->id)
        return true;
    struct acceptor_presence *p = &w->presence[index];
    if (follower->serial < p->serial)
        return acceptor_is_present(w, (unsigned)index);
    p->seen_ms = MAX_OF(w->facts.now_ms, 1);
    p->serial = follower->serial;
    if (has_acked)
        acceptor__note_address(w, (unsigned)index, follower->host, follower->port);
    p->is_told |= has_acked && !is_outdated(w, follower->ticket); /* I2 */
    return true;
}

enum acceptor_duty acceptor_see(struct acceptor *w, const struct acceptor_follower *follower) {
    struct acceptor_ticket *ticket = follower->ticket;
    bool has_acked = follower->acked_offset >= 0;
    if (has_acked)
        w->followed_until_ms = w->facts.now_ms + PRESENT_MS;
    if (!is_primary(w) || ticket->id == 0)
        return ACCEPTOR_DUTY_NONE;
    if (w->kept.record.group == 0 && w->facts.needed != 0 && w->facts.is_supervised && has_acked &&
        ticket->term == 0 && !acceptor_is_superseded(w))
        acceptor__seize_term(w, 0, 0);
    if (!has_office(w) || ticket->primary_id != w->kept.record.id)
        return ticket->term != 0 || has_office(w) ? ACCEPTOR_DUTY_DISCONNECT : ACCEPTOR_DUTY_NONE;
    if (ticket->sent.end != 0 && follower->acked_offset >= ticket->sent.end) {
        ticket->term = ticket->sent.term;
        ticket->version = ticket->sent.version;
        ticket->sent.end = 0;
    }
    if (!note_presence(w, follower))
        return ACCEPTOR_DUTY_DISCONNECT;
    /* A replica that has acknowledged anything gets the rest of the stream, so no snapshot hides the announcement.
     * A primary that returned from a crash with a membership that the others have ended could not be elected. */
    bool may_return_as_member = acceptor_view(w)->needed == 0 && !acceptor__is_saved(w);
    if (!has_acked || !is_outdated(w, ticket) || ticket->sent.end != 0 || may_return_as_member)
        return ACCEPTOR_DUTY_NONE;
    return ACCEPTOR_DUTY_ANNOUNCE;
}

void acceptor_note_announced(const struct acceptor *w, struct acceptor_ticket *ticket, int64_t end) {
    ticket->sent.term = acceptor_view(w)->term;
    ticket->sent.version = acceptor_view(w)->version;
    ticket->sent.end = end;
}

/* A primary that has never promised anything counts every replica: there is no earlier term whose writes it could
 * lack. But it does not count one that has connected before it left its group. */
bool acceptor_counts(const struct acceptor *w, const struct acceptor_follower *follower) {
    const struct acceptor_record *self = &w->kept.record;
    const struct acceptor_ticket *ticket = follower->ticket;
    if (self->promised == 0 || w->facts.needed == 0)
        return !acceptor_is_superseded(w) && (ticket->term == 0 || ticket->primary_id == self->id);
    int index = acceptor_record_find(self, ticket->id);
    return is_primary(w) && w->is_current && acceptor_record_is_settled(self, self->id) && index >= 0 &&
           (unsigned)index < self->settled && w->presence[index].serial == follower->serial &&
           !is_outdated(w, ticket) && !is_lowering(w); /* I3, I11 */
}

/* ---- operators ---- */

/* This is the first step of an ordinary change, so I4 still holds among the other members. The removed members could
 * form a quorum of the old membership by themselves, so they must be gone for good. */
const char *acceptor_remove(struct acceptor *w, struct bytes member) {
    struct acceptor_record *r = office_of(w);
    struct acceptor_address address;
    uint64_t id = 0;
    const char *error = "No member has that address or ID. REPLGROUP MEMBERS lists them";
    if (!is_primary(w))
        return "This node is a replica. Send the command to the primary";
    if (!has_office(w))
        return "This primary has no current term. If no election gives it one, see REPLGROUP ACCEPT-DATA";
    if (!acceptor_address_parse(member, &address) && !num_parse_uint(member, &id))
        return "A member is named by host:port or by its ID";
    for (unsigned i = r->count; i-- > 0;) {
        if (r->members[i] != id && !acceptor_address_equal(&r->addresses[i], &address))
            continue;
        if (!is_away(w, i)) {
            error =
                error ? "That member is this node, or is still connected. Stop it or repoint it first" : NULL;
            continue;
        }
        if (i < r->settled)
            swap_members(w, i, --r->settled);
        acceptor__change_membership(w);
        error = NULL;
    }
    return error;
}

unsigned acceptor_find_awaited(const struct acceptor *w) {
    bool is_stuck = has_office(w) && w->facts.now_ms < w->followed_until_ms &&
                    (!is_write_quorum(w, acceptor__count_present(w)) || is_lowering(w));
    unsigned awaited = 0;
    for (unsigned i = 0; i < acceptor_view(w)->settled && is_stuck; i++)
        awaited |= (unsigned)is_away(w, i) << i;
    return awaited;
}
