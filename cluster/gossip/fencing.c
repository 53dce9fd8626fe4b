/* fencing.c: under min-replicas-to-ack, keeps a replica that lacks acknowledged writes from being elected.
 *
 * Before it asks for votes, a candidate picks a new term and gets the other nodes of its shard to promise it. A node
 * that has promised no longer acknowledges the writes of an earlier term, which *fences* the old primary. The acceptor
 * records of those nodes (cluster/acceptor/elector.h) then show whether the candidate has every acknowledged write, or
 * from which node it can fetch them.
 *
 * The records travel in the heartbeats within the shard. A candidate promises the term itself, and marks its record as
 * a request to do the same. The voters take no part, so they may be Redis or Valkey nodes. Safety rests on the proof
 * alone; the other rules here only keep candidates from disturbing each other.
 *
 * The winner saves nodes.conf before its acceptor begins the term. If it stops in between, it restarts as a primary out
 * of office, and elects itself like any other. */
#include "cluster/gossip/fencing.h"

#include "cluster/gossip/forecast.h"
#include "cluster/gossip/handover.h"
#include "cluster/gossip/heartbeat.h"
#include "cluster/gossip/node.h"
#include "core/base/min_max.h"

#include <inttypes.h>

/* The first character of BUS_EXT_ACCEPTOR: no request, or a request to promise for an automatic or manual failover. */
enum { MARK_PLAIN = 'w', MARK_AUTOMATIC = 'a', MARK_MANUAL = 'm' };

enum { FETCH_REPEAT_MS = 2000 };

/* A node that has just been moved to this shard may still announce its record from the previous one. */
static bool is_foreign(const struct gossip *g, const struct gossip_node *node) {
    return acceptor_record_is_foreign(&node->acceptor, g->myself->acceptor.group);
}

/* True if a candidate asks this node for a promise. It asks a primary only if that takes no more writes. */
static bool is_asked(const struct gossip *g, const struct gossip_node *node) {
    if (node->primary)
        return !(node->flags & NODE_FAILING);
    if (node == g->myself)
        return g->fitness.is_superseded || gossip_handover_is_running(g);
    return gossip_forecast_is_superseded(g, node) || (g->manual.is_ready && !(node->flags & NODE_FAILING));
}

bool gossip_fencing_is_needed(const struct gossip *g) {
    struct elector e = gossip_forecast_describe(g);
    DYNARRAY_DEINIT(&e.nodes);
    return e.needs_proof;
}

/* Describes the shard as an election would find it. With term 0 the result predicts what fencing would give. */
static struct elector describe_shard(const struct gossip *g, uint64_t term) {
    struct elector e = gossip_forecast_describe(g);
    e.term = term;
    for (size_t i = 0; i < e.nodes.count; i++)
        e.nodes.items[i].can_vouch = is_asked(g, e.nodes.items[i].owner);
    return e;
}

/* A replica fetches only if no sibling can win without. */
static struct elector_choice choose(const struct gossip *g, const struct gossip_node *candidate,
                                    uint64_t term) {
    struct elector e = describe_shard(g, term);
    struct elector_choice choice = elector_choose(&e, candidate), best = elector_choose(&e, NULL);
    DYNARRAY_DEINIT(&e.nodes);
    bool yields = choice.source && term == 0 && best.candidate && !best.source && !g->manual.is_ready;
    return yields ? (struct elector_choice){0} : choice;
}

bool gossip_fencing_is_provable(const struct gossip *g, const struct gossip_node *replica) {
    return gossip_fencing_is_needed(g) && choose(g, replica, 0).candidate;
}

bool gossip_fencing_can_hand_over(const struct gossip *g, const struct gossip_node *replica) {
    struct elector e = describe_shard(g, 0);
    for (size_t i = 0; i < e.nodes.count; i++)
        if (e.nodes.items[i].owner == replica && replica->acceptor.term != 0) /* it catches up first */
            e.nodes.items[i].record.offset = INT64_MAX;
    bool can_win = elector_choose(&e, replica).candidate;
    DYNARRAY_DEINIT(&e.nodes);
    return can_win;
}

bool gossip_fencing_can_succeed(const struct gossip *g, struct buf *why) {
    struct elector e = describe_shard(g, 0);
    bool can_succeed = !e.needs_proof || choose(g, g->myself, 0).candidate;
    for (size_t i = 0; i < e.nodes.count && !can_succeed && why; i++)
        if (e.nodes.items[i].owner == g->myself)
            elector_explain(&e, &e.nodes.items[i], why);
    DYNARRAY_DEINIT(&e.nodes);
    return can_succeed;
}

static void fence(struct gossip *g, uint64_t term) {
    g->version += g->role.decisions.fence != term;
    g->role.decisions.fence = term;
}

bool gossip_fencing_is_done(const struct gossip *g) {
    if (!gossip_fencing_is_needed(g))
        return true;
    struct elector_choice choice = choose(g, g->myself, g->election.term);
    return g->election.term != 0 && choice.candidate && !choice.source;
}

static void fetch(struct gossip *g, const struct gossip_node *source) {
    if (g->election.fetch_ms != 0 && g->now_ms - g->election.fetch_ms < FETCH_REPEAT_MS)
        return;
    g->election.fetch_ms = g->now_ms;
    g->role.decisions.source = gossip_forecast_address(g, source);
    g->role.decisions.fetches++;
    g->version++;
}

/* True if another node of the shard has made a promise that rules the election's term out. */
static bool is_term_overtaken(const struct gossip *g) {
    for (const struct gossip_node *node = NULL; (node = gossip_next_in_shard(g, node));)
        if (!acceptor_term_is_allowed(g->election.term, node->acceptor.promised) && !is_foreign(g, node) &&
            acceptor_term_is_plausible(node->acceptor.promised, g->myself->acceptor.promised))
            return true;
    return g->election.term == 0;
}

bool gossip_fencing_run(struct gossip *g) {
    struct gossip_election *e = &g->election;
    if (!gossip_fencing_is_needed(g))
        return true;
    struct elector_choice choice = e->term != 0 ? choose(g, g->myself, e->term) : (struct elector_choice){0};
    if (choice.may_lose_writes && !e->is_loss_logged)
        gossip_log(g, LOGLEVEL_WARNING, "%s", ELECTOR_LOSS_WARNING);
    e->is_loss_logged |= choice.may_lose_writes;
    if (choice.source)
        fetch(g, choice.source);
    if (choice.candidate || e->epoch != 0 || !is_term_overtaken(g))
        return choice.candidate && !choice.source;
    struct elector shard = describe_shard(g, 0);
    struct acceptor_record own = g->myself->acceptor;
    own.promised = MAX_OF(own.promised, g->role.decisions.fence);
    e->term = elector_next_term(&shard, &own, &g->rng);
    DYNARRAY_DEINIT(&shard.nodes);
    gossip_log(g, LOGLEVEL_NOTICE, "Fencing the primary with term %" PRIu64, e->term);
    fence(g, e->term);
    return false;
}

static bool is_requesting(const struct gossip *g) {
    const struct gossip_node *me = g->myself;
    return g->election.term != 0 && me->acceptor.promised == g->election.term && me->primary &&
           ((me->primary->flags & NODE_FAIL) || g->manual.is_ready) && gossip_fencing_can_succeed(g, NULL);
}

/* The acceptor gets the member IDs with each new version, and needs them only to take out a surplus member. */
static void pass_on_ids(struct gossip *g) {
    unsigned count = 1;
    if (!g->has_new_acceptor_id || gossip_is_replica(g->myself))
        return;
    GOSSIP_EACH_REPLICA(node, g->myself) {
        count++;
    }
    if (g->myself->acceptor.count > count) {
        g->has_new_acceptor_id = false;
        g->version++;
    }
}

/* A primary can fail after it has made this node a member, but before it has told the others of it on the bus. They
 * then need a record that they would not believe, so they get MEET. */
void gossip_fencing_tick(struct gossip *g) {
    const struct gossip_node *me = g->myself;
    bool is_needed = me->primary && (me->primary->flags & NODE_FAILING) && me->acceptor.count != 0;
    bool is_asking = g->election.epoch == 0 && is_requesting(g);
    for (const struct gossip_node *node = NULL;
         (is_needed || is_asking) && (node = gossip_next_in_shard(g, node));)
        if (is_needed && !node->inbound && node->ping_ms == 0 && is_asked(g, node))
            gossip_heartbeat_send(node->outbound, BUS_MEET);
        else if (is_asking && is_asked(g, node))
            gossip_heartbeat_send(node->outbound, BUS_PING);
    pass_on_ids(g);
}

void gossip_fencing_put(const struct gossip *g, const struct gossip_node *to, struct buf *text) {
    if (!(to->marks & BUS_MARK_ACCEPTOR) || g->myself->acceptor.id == 0 ||
        gossip_primary_of(to) != gossip_primary_of(g->myself))
        return;
    buf_put_char(text, !is_requesting(g) ? MARK_PLAIN : g->manual.is_ready ? MARK_MANUAL : MARK_AUTOMATIC);
    acceptor_record_put(&g->myself->acceptor, text);
}

void gossip_fencing_receive(struct gossip *g, struct gossip_node *sender, struct bytes text) {
    const struct gossip_node *me = g->myself;
    uint64_t known_id = sender->acceptor.id;
    if (!acceptor_record_parse(text.len ? bytes_of(text.ptr + 1, text.len - 1) : text, &sender->acceptor))
        return;
    g->has_new_acceptor_id |= sender->acceptor.id != known_id;
    if (gossip_primary_of(sender) != gossip_primary_of(me) || is_foreign(g, sender))
        return;
    bool is_manual = text.ptr[0] == MARK_MANUAL && (me->primary || g->manual.replica == sender);
    bool is_automatic = text.ptr[0] == MARK_AUTOMATIC &&
                        (me->primary ? me->primary->flags & NODE_FAILING : g->fitness.is_superseded);
    if ((!is_manual && !is_automatic) || sender->acceptor.promised < g->role.decisions.fence ||
        !acceptor_term_is_plausible(sender->acceptor.promised, me->acceptor.promised))
        return;
    fence(g, sender->acceptor.promised);
    g->election = (struct gossip_election){.is_refusal_logged = g->election.is_refusal_logged};
}
