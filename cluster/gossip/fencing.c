/* fencing.c: under min-replicas-to-ack, keeps a replica that lacks acknowledged writes from being elected.
 *
 * Before it asks for votes, a candidate picks a new term and gets the other nodes of its shard to promise it. A node
 * that has promised no longer acknowledges the writes of an earlier term, which *fences* the old primary. The acceptor
 * records of those nodes (cluster/acceptor) then show whether the candidate has every acknowledged write: that is the
 * *proof*.
 *
 * The records travel in the heartbeats within the shard. A candidate promises the term itself, and marks its record as
 * a request to do the same. The voters take no part, so they may be Redis or Valkey nodes. Safety rests on the proof
 * alone; the other rules here only keep candidates from disturbing each other.
 *
 * The winner saves nodes.conf before its acceptor begins the term. If it stops in between, it restarts as a primary
 * without a term. Such a primary is *electable*: it takes part with the record that it had as a replica. If it can get
 * a proof again, it needs no votes, because it has the slots already. Otherwise it vouches for a replica. */
#include "cluster/gossip/fencing.h"

#include "cluster/gossip/heartbeat.h"
#include "cluster/gossip/node.h"
#include "core/base/min_max.h"

#include <inttypes.h>

/* The first character of BUS_EXT_ACCEPTOR: no request, or a request to promise for an automatic or manual failover.
 * An electable primary that makes no request has its own mark. */
enum { MARK_PLAIN = 'w', MARK_AUTOMATIC = 'a', MARK_MANUAL = 'm', MARK_ELECTABLE = 'e' };

/* A node that has just been moved to this shard may still announce its record from the previous one. */
static bool is_foreign(const struct gossip *g, const struct gossip_node *node) {
    return acceptor_record_is_foreign(&node->acceptor, g->myself->acceptor.group);
}

/* A primary is not electable if a replica has data of a later term. The primary's files may then be an old snapshot,
 * which lacks writes that it has acknowledged in that term. */
static bool is_electable(const struct gossip *g, const struct gossip_node *primary) {
    if (!primary->is_electable || gossip_is_replica(primary))
        return false;
    GOSSIP_EACH_REPLICA(node, primary) {
        if (node->acceptor.term > primary->acceptor.term && !is_foreign(g, node))
            return false;
    }
    return true;
}

/* True if a candidate asks this node for a promise. It asks a primary that is not electable only in a manual
 * failover. */
static bool is_asked(const struct gossip *g, const struct gossip_node *node) {
    return is_electable(g, node) || (!(node->flags & NODE_FAILING) && (node->primary || g->manual.is_ready));
}

bool gossip_fencing_is_needed(const struct gossip *g) {
    if (g->manual.is_forced)
        return false;
    if (g->settings.needs_acks && g->myself->acceptor.id == 0) /* the host has not reported the record yet */
        return true;
    for (const struct gossip_node *node = NULL; (node = gossip_next_in_shard(g, node));)
        if (node->acceptor.needed != 0 && (node == g->myself->primary || !(node->flags & NODE_FAILING)))
            return true;
    return false;
}

/* Collects the shard's records as evidence for `candidate`. With term 0 the result predicts what fencing would give. */
static struct acceptor_proof prove(const struct gossip *g, const struct gossip_node *candidate,
                                   uint64_t term) {
    struct acceptor_proof proof = acceptor_proof_begin(&candidate->acceptor, term);
    proof.primary_id = gossip_primary_of(g->myself)->acceptor.id;
    proof.is_foreign = candidate != g->myself && is_foreign(g, candidate);
    for (const struct gossip_node *node = NULL; (node = gossip_next_in_shard(g, node));)
        if (term != 0 || is_asked(g, node))
            acceptor_proof_add(&proof, &node->acceptor);
    return proof;
}

bool gossip_fencing_is_provable(const struct gossip *g, const struct gossip_node *replica) {
    struct acceptor_proof proof = prove(g, replica, 0);
    return acceptor_proof_holds(&proof);
}

bool gossip_fencing_can_hand_over(const struct gossip *g, const struct gossip_node *replica) {
    struct acceptor_proof proof = prove(g, replica, 0);
    acceptor_proof_add(&proof, &g->myself->acceptor);
    proof.supporting |= proof.ahead; /* the replica catches up first */
    return !gossip_fencing_is_needed(g) ||
           (acceptor_proof_holds(&proof) && !acceptor_record_is_pending(&replica->acceptor));
}

bool gossip_fencing_can_succeed(const struct gossip *g, struct buf *why) {
    struct acceptor_proof proof = prove(g, g->myself, 0);
    if (!gossip_fencing_is_needed(g) || acceptor_proof_holds(&proof))
        return true;
    if (why)
        acceptor_proof_explain(&proof, why);
    return false;
}

static void fence(struct gossip *g, uint64_t term) {
    g->version += g->role.decisions.fence != term;
    g->role.decisions.fence = term;
}

bool gossip_fencing_is_done(const struct gossip *g) {
    struct acceptor_proof proof = prove(g, g->myself, g->election.term);
    return !gossip_fencing_is_needed(g) || (g->election.term != 0 && acceptor_proof_holds(&proof));
}

bool gossip_fencing_run(struct gossip *g) {
    struct gossip_election *e = &g->election;
    uint64_t latest = 0;
    if (gossip_fencing_is_done(g))
        return true;
    for (const struct gossip_node *node = NULL; (node = gossip_next_in_shard(g, node));)
        if (node->acceptor.promised != e->term && !is_foreign(g, node) &&
            acceptor_term_is_plausible(node->acceptor.promised, g->myself->acceptor.promised))
            latest = MAX_OF(latest, node->acceptor.promised);
    if (e->epoch == 0 && (e->term == 0 || !acceptor_term_is_allowed(e->term, latest))) {
        e->term = acceptor_term_after(MAX_OF(latest, g->role.decisions.fence), 1, &g->rng);
        gossip_log(g, LOGLEVEL_NOTICE, "Fencing the primary with term %" PRIu64, e->term);
        fence(g, e->term);
    }
    return false;
}

void gossip_fencing_run_as_primary(struct gossip *g) {
    if (!is_electable(g, g->myself)) {
        g->election = (struct gossip_election){0};
    } else if (gossip_fencing_is_provable(g, g->myself) && gossip_fencing_run(g) && g->election.term != 0 &&
               g->role.decisions.lead != g->election.term) {
        gossip_log(g, LOGLEVEL_NOTICE, "Completing the promotion with term %" PRIu64, g->election.term);
        g->role.decisions.lead = g->election.term;
        g->version++;
    }
}

static bool is_requesting(const struct gossip *g) {
    const struct gossip_node *me = g->myself;
    return g->election.term != 0 && me->acceptor.promised == g->election.term &&
           (me->primary ? (me->primary->flags & NODE_FAIL) || g->manual.is_ready : is_electable(g, me)) &&
           gossip_fencing_can_succeed(g, NULL);
}

void gossip_fencing_tick(struct gossip *g) {
    if (g->election.epoch != 0 || !is_requesting(g))
        return;
    for (const struct gossip_node *node = NULL; (node = gossip_next_in_shard(g, node));)
        if (is_asked(g, node))
            gossip_heartbeat_send(node->outbound, BUS_PING);
}

void gossip_fencing_put(const struct gossip *g, const struct gossip_node *to, struct buf *text) {
    if (!(to->marks & BUS_MARK_ACCEPTOR) || g->myself->acceptor.id == 0 ||
        gossip_primary_of(to) != gossip_primary_of(g->myself))
        return;
    if (is_requesting(g))
        buf_put_char(text, g->manual.is_ready ? MARK_MANUAL : MARK_AUTOMATIC);
    else
        buf_put_char(text, g->myself->is_electable ? MARK_ELECTABLE : MARK_PLAIN);
    acceptor_record_put(&g->myself->acceptor, text);
}

void gossip_fencing_receive(struct gossip *g, struct gossip_node *sender, struct bytes text) {
    const struct gossip_node *me = g->myself;
    sender->is_electable = text.len != 0 && text.ptr[0] == MARK_ELECTABLE;
    if (!acceptor_record_parse(text.len ? bytes_of(text.ptr + 1, text.len - 1) : text, &sender->acceptor) ||
        gossip_primary_of(sender) != gossip_primary_of(me) || is_foreign(g, sender))
        return;
    bool is_manual = text.ptr[0] == MARK_MANUAL && (me->primary || g->manual.replica == sender);
    bool is_automatic =
        text.ptr[0] == MARK_AUTOMATIC &&
        (me->primary ? sender == me->primary || (me->primary->flags & NODE_FAILING) : is_electable(g, me));
    if ((!is_manual && !is_automatic) || sender->acceptor.promised < g->role.decisions.fence ||
        !acceptor_term_is_plausible(sender->acceptor.promised, me->acceptor.promised))
        return;
    fence(g, sender->acceptor.promised);
    g->election = (struct gossip_election){.is_refusal_logged = g->election.is_refusal_logged};
}
