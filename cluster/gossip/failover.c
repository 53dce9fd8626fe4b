/* failover.c: a replica replaces its primary with the votes of a majority of the primaries that have slots.
 *
 *   I1  A voter votes once per epoch, and last_vote_epoch is durable before the vote leaves (gossip.h). Two majorities
 *       intersect, so an epoch has at most one winner.
 *   I2  A vote is refused to a replica whose claim is outdated, so the winner takes no slots from a newer owner,
 *       and does not replace a primary whose slots it has never heard of.
 *   I3  Under min-replicas-to-ack, the epoch follows the term. Unless an operator forces it,
 *       a replica asks for an epoch only with a proof for a term, and takes both in one step.
 *
 * A replica waits 0.5 to 1 s before it asks, and another second for each sibling with more data. The first election
 * after a failure is *prompt*: a replica that has heard from all siblings, and has the most data, only waits for its
 * turn. Safety does not depend on these delays. They make it likely that the best replica asks first, and alone.
 *
 * A request that is lost is repeated in a new epoch, for two node timeouts. An equally long silence follows, because a
 * Redis voter refuses a shard for that long after each vote.
 *
 * Unlike a Redis voter, this one refuses only the candidate's siblings after a vote, for one second, and never a manual
 * failover. So a split vote can be repeated at once. Equal replicas, and shards that fail together, take turns in the
 * order of their IDs. A replica that has moved to another shard is no candidate until it has synchronized.
 *
 * A primary that is superseded, or has been unable to serve for a node timeout, *resigns*: it broadcasts FAIL about
 * itself. That takes the cluster down until the election, so it does so only if the other primaries are a majority and
 * a replica is likely to win.
 *
 * A replica does not migrate to another primary by itself under min-replicas-to-ack. */
#include "cluster/gossip/failover.h"

#include "cluster/gossip/fencing.h"
#include "cluster/gossip/forecast.h"
#include "cluster/gossip/health.h"
#include "cluster/gossip/heartbeat.h"
#include "cluster/gossip/link.h"
#include "cluster/gossip/moves.h"
#include "cluster/gossip/node.h"
#include "cluster/gossip/ownership.h"
#include "core/base/min_max.h"

#include <inttypes.h>

enum {
    ELECTION_DELAY_MS = 500, /* a random delay up to this is added */
    RANK_DELAY_MS = 1000,
    TURN_MS = 200,
    RETRY_MS = 100, /* doubles with each request; a random delay up to the same is added */
    RETRY_DOUBLINGS_MAX = 6,
    VOTE_HOLD_MS = 1000, /* lets a winner announce itself before a sibling gets votes */
    ELECTION_MS_MIN = 2000,
    ORPHAN_MS = 5000,
    RESIGN_DOUBLINGS_MAX = 6, /* of the pause between two attempts */
};

/* ---- the voter ---- */

/* Returns why this voter refuses the candidate its vote, or NULL. */
static const char *find_refusal(struct gossip *g, const struct gossip_node *candidate,
                                const struct bus_packet *p) {
    const struct gossip_node *primary = candidate->primary;
    bool is_manual = p->options & BUS_FORCE_VOTE;
    if (p->current_epoch < g->current_epoch)
        return "its epoch is outdated";
    if (g->last_vote_epoch >= g->current_epoch) /* I1 */
        return "already voted in this epoch";
    if (!primary)
        return "it is not a replica of a known primary";
    if (!is_manual && !(primary->flags & NODE_FAIL) && !(primary == g->myself && g->fitness.is_superseded))
        return "its primary is up";
    if (!is_manual && primary->voted_ms != candidate->backed_ms &&
        g->now_ms - primary->voted_ms < VOTE_HOLD_MS)
        return "recently voted to replace its primary";
    return gossip_ownership_refute(g, candidate, &p->claim) ? "its slots are outdated" : NULL; /* I2 */
}

static void on_vote_request(struct gossip *g, struct gossip_node *candidate, const struct bus_packet *p) {
    const char *refusal = find_refusal(g, candidate, p);
    gossip_log(g, LOGLEVEL_NOTICE, "Vote for %s in epoch %" PRIu64 " %s%s", candidate->id, p->current_epoch,
               refusal ? "refused: " : "granted", refusal ? refusal : "");
    if (refusal)
        return;
    gossip_raise_epoch(g, &g->last_vote_epoch, g->current_epoch);
    candidate->primary->voted_ms = candidate->backed_ms = g->now_ms;
    struct bus_packet vote = gossip_packet_of(g, BUS_VOTE);
    gossip_link_send(candidate->outbound, &vote);
}

/* ---- the candidate ---- */

static void promote(struct gossip *g, uint64_t epoch) {
    struct gossip_node *me = g->myself, *old = me->primary;
    must(gossip_fencing_is_done(g)); /* I3 */
    gossip_log(g, LOGLEVEL_NOTICE, "Replacing the primary %s in epoch %" PRIu64, old->id, epoch);
    gossip_node_make_primary(g, me);
    gossip_slots_assign(g, gossip_node_slots(old), me);
    gossip_raise_epoch(g, &me->config_epoch, epoch);
    if (g->election.term != 0)
        g->role.decisions.lead = g->election.term;
    g->replicated_ms = 0;
    g->manual = (struct gossip_manual_failover){0};
    g->election = (struct gossip_election){0};
    gossip_heartbeat_broadcast(g);
}

static bool may_stand(const struct gossip_node *replica) {
    return !(replica->flags & NODE_NO_FAILOVER) && !(replica->marks & BUS_MARK_ABSTAINS);
}

/* The number of siblings that go before this replica: those with more data, or all if it cannot serve or is not a
 * settled member. `breaks_ties`: also those with as much data and a smaller ID, but none that is failing. */
static unsigned count_better_siblings(const struct gossip *g, bool breaks_ties) {
    const struct gossip_node *me = g->myself;
    bool is_last = !gossip_is_fit(g) || acceptor_record_is_pending(&me->acceptor);
    unsigned count = 0;
    GOSSIP_EACH_REPLICA(node, me->primary) {
        bool is_ahead = node->offset != me->offset ? node->offset > me->offset
                                                   : breaks_ties && strcmp(node->id, me->id) < 0;
        count += node != me && may_stand(node) && !(breaks_ties && (node->flags & NODE_FAILING)) &&
                 (is_last || (is_ahead && !acceptor_record_is_pending(&node->acceptor)));
    }
    return count;
}

/* Starts a prompt election once every sibling has sent its offset. Shards that fail together take turns by ID. */
static void hasten_election(struct gossip *g) {
    const struct gossip_node *primary = g->myself->primary;
    int64_t turn = count_better_siblings(g, true);
    GOSSIP_EACH_NODE(node, g) {
        if (node->primary == primary && !(node->flags & (NODE_MYSELF | NODE_FAILING)) &&
            node->input_ms < primary->failed_ms)
            return;
        turn +=
            node->slot_count != 0 && gossip_health_is_doubtful(g, node) && strcmp(node->id, primary->id) < 0;
    }
    g->election.start_ms = g->now_ms + turn * TURN_MS;
    g->election.is_prompt = false;
}

static void schedule_election(struct gossip *g) {
    g->election = (struct gossip_election){.start_ms = g->now_ms, .is_prompt = g->is_failure_new};
    if (!g->manual.is_ready)
        g->election.start_ms += ELECTION_DELAY_MS + (int64_t)rng_below(&g->rng, ELECTION_DELAY_MS);
}

static void request_votes(struct gossip *g) {
    must(gossip_fencing_is_done(g)); /* I3 */
    g->election.epoch = ++g->current_epoch;
    g->election.votes = 0;
    g->election.retry_ms = 0;
    g->election.request_count++;
    g->version++;
    gossip_log(g, LOGLEVEL_NOTICE, "Requesting votes in epoch %" PRIu64 " (rank %u, offset %" PRId64 ")",
               g->election.epoch, g->election.rank, g->myself->offset);
    struct bus_packet packet = gossip_packet_of(g, BUS_VOTE_REQUEST);
    if (g->manual.is_ready)
        packet.options |= BUS_FORCE_VOTE;
    gossip_link_broadcast(g, &packet);
    GOSSIP_EACH_NODE(node, g) {
        if (node->slot_count != 0)
            gossip_heartbeat_ping(g, node);
    }
}

/* A refusal is silent, but the PONG that follows it shows the epoch of the request. A vote travels on the other bus
 * link, and so may still arrive before the retry. */
static void retry_if_lost(struct gossip *g) {
    struct gossip_election *e = &g->election;
    unsigned possible = 0, delay_ms = (unsigned)RETRY_MS << MIN_OF(e->request_count - 1, RETRY_DOUBLINGS_MAX);
    GOSSIP_EACH_NODE(node, g) {
        possible += node->slot_count != 0 && (node->vote_epoch == e->epoch ||
                                              (node->seen_epoch < e->epoch && !(node->flags & NODE_FAILING)));
    }
    if (possible >= gossip_quorum(g))
        e->retry_ms = 0;
    else if (e->retry_ms == 0)
        e->retry_ms = g->now_ms + delay_ms + (int64_t)rng_below(&g->rng, delay_ms) +
                      (!g->manual.is_ready && count_better_siblings(g, true) != 0 ? 2 * VOTE_HOLD_MS : 0);
    else if (g->now_ms >= e->retry_ms)
        request_votes(g);
}

/* True if the replica would not stand for election, because it needs a proof and has none. One that announces data but
 * no record may be Redis or Valkey, which needs no proof. */
static bool lacks_proof(const struct gossip *g, const struct gossip_node *replica) {
    bool may_be_stock =
        replica->acceptor.id == 0 && !(replica->marks & BUS_MARK_ACCEPTOR) && replica->offset != 0;
    return !may_be_stock && gossip_fencing_is_needed(g) && !gossip_fencing_is_provable(g, replica);
}

/* True if another replica of this shard can be elected and has enough data. It must have announced at least
 * `offset_min`, or be able to prove that it has every acknowledged write. The proof is needed for a superseded primary,
 * whose offset includes writes that no replica will accept. A replica announces offset 0 if it cannot serve, or has not
 * been connected since its start. A superseded primary makes way for such a replica too. With INT64_MIN, a replica
 * also counts if it has last reported that it abstains, because it may have synced since. */
static bool has_successor(const struct gossip *g, int64_t offset_min) {
    GOSSIP_EACH_REPLICA(node, gossip_primary_of(g->myself)) {
        if (!(node->flags & (NODE_MYSELF | NODE_FAILING | NODE_NO_FAILOVER)) &&
            (offset_min == INT64_MIN || may_stand(node)) && !lacks_proof(g, node) &&
            (node->offset >= offset_min ||
             ((node->offset != 0 || g->fitness.is_superseded) && gossip_fencing_is_provable(g, node))))
            return true;
    }
    return false;
}

/* A replica that cannot serve but has the data is not refused. It only ranks last, because it cannot know whether its
 * siblings are too stale to stand. */
const char *gossip_failover_find_abstention(const struct gossip *g) {
    int64_t age_max_ms = g->settings.data_age_max_ms;
    if (g->fitness.has_stopped && (age_max_ms != 0 || has_successor(g, 1)))
        return "this node has stopped applying its writes";
    if (gossip_fencing_is_needed(g))
        return NULL;
    /* A primary that has returned empty refuses the replicas that have its former data. Offsets cannot show that. */
    if (!g->has_former_data && gossip_forecast_has_superseded_primary(g))
        return "this node may have copied a primary that has lost its data";
    if (age_max_ms != 0 && (g->replicated_ms == 0 || g->now_ms - g->replicated_ms > age_max_ms))
        return "the data is incomplete or older than cluster-replica-validity-factor allows";
    if (g->settings.abstains_if_empty && g->replicated_ms == 0)
        return "this node has not synchronized yet, and cluster-replica-no-failover is if-empty";
    return NULL;
}

static bool is_candidate(struct gossip *g) {
    const struct gossip_node *primary = g->myself->primary;
    struct buf why = {0};
    if (!primary || !gossip_moves_need_primary(g) || g->is_restarting)
        return false;
    if (!g->manual.is_ready && (!(primary->flags & NODE_FAIL) || (g->myself->flags & NODE_NO_FAILOVER)))
        return false;
    const char *abstention = g->manual.is_ready ? NULL : gossip_failover_find_abstention(g);
    if (abstention)
        buf_put_bytes(&why, bytes_cstr(abstention));
    else if (gossip_fencing_can_succeed(g, &why))
        return true;
    if (!g->election.is_refusal_logged)
        gossip_log(g, LOGLEVEL_WARNING,
                   "Not replacing the %sprimary: %.*s. CLUSTER FAILOVER FORCE overrides this.",
                   g->manual.is_ready ? "" : "failed ", (int)why.len, why.ptr);
    g->election.is_refusal_logged = true;
    buf_deinit(&why);
    return false;
}

static void run_election(struct gossip *g) {
    struct gossip_election *e = &g->election;
    int64_t duration_ms = MAX_OF(2 * g->settings.timeout_ms, ELECTION_MS_MIN);
    if (e->start_ms == 0 || g->now_ms - e->start_ms > 2 * duration_ms ||
        (g->is_failure_new && e->epoch != 0 && !g->manual.is_ready))
        schedule_election(g);
    g->is_failure_new = false;
    for (; e->epoch == 0 && !g->manual.is_ready && e->rank < count_better_siblings(g, false); e->rank++)
        e->start_ms += RANK_DELAY_MS;
    if (e->is_prompt && e->rank == 0 && g->now_ms < e->start_ms)
        hasten_election(g);
    if (g->now_ms < e->start_ms || g->now_ms - e->start_ms > duration_ms || !gossip_fencing_run(g))
        return;
    if (e->epoch == 0)
        request_votes(g);
    else if (e->votes >= gossip_quorum(g))
        promote(g, e->epoch);
    else
        retry_if_lost(g);
}

static void on_vote(struct gossip *g, struct gossip_node *voter, uint64_t epoch) {
    if (epoch == g->election.epoch && voter->slot_count != 0 && voter->vote_epoch != epoch) {
        voter->vote_epoch = epoch;
        g->election.votes++;
    }
}

/* ---- manual failover ---- */

void gossip_failover_start(struct gossip *g, enum gossip_failover_mode mode) {
    g->manual = (struct gossip_manual_failover){.deadline_ms = g->now_ms + g->settings.manual_timeout_ms,
                                                .is_ready = mode == FAILOVER_FORCE,
                                                .is_forced = mode != FAILOVER_COORDINATED};
    g->election = (struct gossip_election){0};
    if (mode == FAILOVER_TAKEOVER) {
        promote(g, ++g->current_epoch);
    } else if (mode == FAILOVER_COORDINATED) {
        struct bus_packet packet = gossip_packet_of(g, BUS_MANUAL_START);
        gossip_link_send(g->myself->primary->outbound, &packet);
    }
}

void gossip_failover_on_packet(struct gossip *g, struct gossip_node *sender,
                               const struct bus_packet *packet) {
    struct gossip_node *me = g->myself;
    if (g->manual.deadline_ms == 0 && sender == me->primary && (packet->marks & BUS_MARK_TAKE_OVER) &&
        (me->marks & BUS_MARK_WILLING) && !(me->flags & NODE_NO_FAILOVER) && sender->outbound) {
        gossip_log(g, LOGLEVEL_NOTICE, "Starting a manual failover, because the primary is stopping");
        gossip_failover_start(g, FAILOVER_COORDINATED);
    }
    if (g->manual.deadline_ms != 0 && sender == me->primary && (packet->options & BUS_PAUSED)) {
        g->manual.has_offset = true;
        g->manual.offset = packet->offset;
    }
    if (packet->type == BUS_VOTE_REQUEST && me->slot_count != 0) {
        on_vote_request(g, sender, packet);
    } else if (packet->type == BUS_VOTE) {
        on_vote(g, sender, packet->current_epoch);
    } else if (packet->type == BUS_MANUAL_START && sender->primary == me && !gossip_is_replica(me)) {
        gossip_log(g, LOGLEVEL_NOTICE, "Pausing writes for a manual failover to %s", sender->id);
        g->manual = (struct gossip_manual_failover){
            .deadline_ms = g->now_ms + g->settings.manual_timeout_ms * 11 / 10, .replica = sender};
    }
}

void gossip_failover_run(struct gossip *g) {
    struct gossip_manual_failover *manual = &g->manual;
    if (manual->deadline_ms != 0 && g->now_ms > manual->deadline_ms) {
        gossip_log(g, LOGLEVEL_WARNING, "Manual failover timed out.");
        if (manual->is_ready) /* the failed election must not delay an automatic one */
            g->election = (struct gossip_election){0};
        *manual = (struct gossip_manual_failover){0};
    }
    if (!manual->is_ready && manual->has_offset && g->replicated_ms != 0 &&
        g->myself->offset == manual->offset) {
        manual->is_ready = true;
        g->election = (struct gossip_election){0};
    }
    if (is_candidate(g))
        run_election(g);
}

/* ---- resigning ---- */

static bool is_needed_primary(const struct gossip *g) {
    return !gossip_is_replica(g->myself) && gossip_moves_need_primary(g);
}

/* The other nodes believe a FAIL message from any node, so the replicas need not wait for the node timeout. */
bool gossip_resign(struct gossip *g) {
    if (!is_needed_primary(g) || !has_successor(g, INT64_MIN))
        return false;
    struct bus_packet packet = gossip_packet_of(g, BUS_FAIL);
    memcpy(packet.subject, g->myself->id, BUS_ID_CHARS);
    gossip_link_broadcast(g, &packet);
    return true;
}

/* True if a replica would probably win an election now. FAIL takes the cluster down until the election, so this node
 * must not announce it in vain. The successor needs only the data of a moment well before the fault, because a stuck
 * thread may hold back the end of the replication stream.
 *
 * A superseded primary votes for its successor, which a cluster of one or two shards depends on. Other faults may keep
 * a node from saving its vote. */
static bool is_election_likely(const struct gossip *g) {
    unsigned voters =
        gossip_forecast_count_voters(g) + (g->fitness.is_superseded && g->myself->slot_count != 0);
    int64_t offset_min = g->fitness.is_superseded ? 1 : MAX_OF(g->resignation.offsets[0], 1);
    return voters >= gossip_quorum(g) && has_successor(g, MIN_OF(offset_min, g->myself->offset));
}

/* The time within which even the replica of the last rank has asked for votes, with one RANK_DELAY_MS to get them. */
static int64_t election_delay_max_ms(const struct gossip *g) {
    int64_t delay_ms = (int64_t)2 * ELECTION_DELAY_MS;
    GOSSIP_EACH_REPLICA(node, g->myself) {
        delay_ms += node->flags & NODE_NO_FAILOVER ? 0 : RANK_DELAY_MS;
    }
    return delay_ms;
}

/* A resigning primary still answers heartbeats, so the other nodes clear its FAIL flag after two node timeouts. Each
 * attempt therefore repeats the FAIL message for as long as an election may take to start. */
void gossip_failover_make_way(struct gossip *g) {
    struct gossip_resignation *r = &g->resignation;
    int64_t timeout_ms = g->settings.timeout_ms;
    if (!g->fitness.is_failing || r->failing_ms == 0)
        r->failing_ms = g->fitness.is_failing ? g->now_ms : 0;
    if (gossip_is_fit(g) || !is_needed_primary(g)) {
        if (g->now_ms - r->sampled_ms >= timeout_ms)
            *r = (struct gossip_resignation){.sampled_ms = g->now_ms,
                                             .offsets = {r->offsets[1], g->myself->offset}};
        return;
    }
    int64_t failing_ms = r->failing_ms ? g->now_ms - r->failing_ms : 0;
    if ((failing_ms <= timeout_ms && g->fitness.stuck_ms <= timeout_ms && !g->fitness.is_superseded) ||
        g->manual.replica || !is_election_likely(g))
        return;
    int64_t delay_ms = election_delay_max_ms(g);
    int64_t pause_ms = MAX_OF(2 * timeout_ms, delay_ms)
                       << (1 + MIN_OF(r->attempt_count, RESIGN_DOUBLINGS_MAX));
    if (r->attempt_count == 0 || g->now_ms - r->attempt_ms > pause_ms) {
        gossip_log(g, LOGLEVEL_WARNING,
                   "This node is superseded, or has been unable to serve for longer than "
                   "cluster-node-timeout: asking the "
                   "replicas to fail over. See health_status in INFO for the cause");
        r->attempt_ms = g->now_ms;
        r->attempt_count++;
    }
    if (g->now_ms - r->attempt_ms <= delay_ms)
        (void)gossip_resign(g);
}

/* ---- replica migration ---- */

static unsigned count_working_replicas(const struct gossip_node *primary) {
    unsigned count = 0;
    GOSSIP_EACH_REPLICA(node, primary) {
        count += !(node->flags & NODE_FAILING);
    }
    return count;
}

/* True if this replica is the one that should move. Every replica computes the same answer: the smallest ID among the
 * replicas of the primaries that have the most working replicas. */
static bool is_spare(const struct gossip *g, unsigned our_count) {
    GOSSIP_EACH_NODE(node, g) {
        if (!node->primary || ((node->flags | node->primary->flags) & NODE_FAILING))
            continue;
        unsigned count = count_working_replicas(node->primary);
        if (count > our_count || (count == our_count && strcmp(node->id, g->myself->id) < 0))
            return false;
    }
    return true;
}

void gossip_failover_migrate(struct gossip *g) {
    const struct gossip_node *primary = g->myself->primary;
    unsigned count = primary && !(primary->flags & NODE_FAILING) ? count_working_replicas(primary) : 0;
    bool may_leave = g->settings.allows_migration && !g->settings.needs_acks &&
                     !acceptor_record_needs_proof(&g->myself->acceptor) && g->is_up && count >= 2 &&
                     count > g->settings.migration_barrier;
    struct gossip_node *target = NULL;
    GOSSIP_EACH_NODE(node, g) {
        if (!may_leave || node->slot_count == 0 ||
            (node->flags & (NODE_WANTS_REPLICAS | NODE_FAIL)) != NODE_WANTS_REPLICAS ||
            count_working_replicas(node) != 0)
            node->orphaned_ms = 0;
        else if (node->orphaned_ms == 0)
            node->orphaned_ms = g->now_ms;
        else if (g->now_ms - node->orphaned_ms > ORPHAN_MS)
            target = node;
    }
    if (target && is_spare(g, count))
        gossip_ownership_follow(g, target, "it has no working replica");
}
