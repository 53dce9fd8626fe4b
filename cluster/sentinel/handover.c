/* handover.c: replaces a primary that is about to stop, without waiting for down-after-milliseconds.
 *
 * The primary pauses writes, shows the end of its stream in INFO, and publishes a message on
 * SENTINEL_HANDOVER_CHANNEL. Its request takes the place of ODOWN. The rest is an ordinary failover, with an election.
 * The primary waits for as long as a sentinel is on that channel, so one declines by ending its subscription.
 *
 *   NONE -> ANNOUNCED -> CHECKING -> ACCEPTED -> RELEASED    the leader has made the old primary a replica
 *                                        `-----> DECLINED
 *   any state -> NONE                                        INFO no longer shows the request
 *
 *   I1  Only INFO is evidence of a request. Any client can publish the message.
 *   I2  A failover starts only if it is likely to succeed, because the voters start none for twice failover-timeout.
 *   I3  Only a replica that has the last write is chosen (replicas.c), and only while the request stands.
 *   I4  A node gets a hello only in the state NONE. PUBLISH would wait for the pause and block the sentinel link.
 *
 * A sentinel logs +handover when it accepts a request, and -handover with its reason when it declines. */
#include "cluster/sentinel/handover.h"

#include "cluster/sentinel/election.h"
#include "cluster/sentinel/event.h"
#include "cluster/sentinel/failover.h"
#include "cluster/sentinel/fencing.h"
#include "cluster/sentinel/group.h"
#include "cluster/sentinel/hello.h"
#include "cluster/sentinel/link.h"
#include "cluster/sentinel/replicas.h"
#include "core/base/min_max.h"

/* I4: a hello that was sent before the announcement may be blocking the sentinel link. */
static void begin_check(struct sentinel_node *node) {
    if (node->link->pending.count != 0 || !node->link->socket)
        sentinel_link_reopen(node->link);
    node->handover = HANDOVER_CHECKING;
    node->info_sent_at = 0;
}

static void accept_request(struct sentinel_node *node) {
    struct sentinel_node *member;
    node->handover = HANDOVER_ACCEPTED;
    node->handover_at = node->group->sentinel->now;
    sentinel_event_notice(node, "+handover");
    for (size_t i = 1; (member = sentinel_group_node(node->group, i)); i++) {
        member->info_sent_at = 0;
        if (!sentinel_node_is_connected(member) && !member->link->socket) /* it may have restarted just now */
            sentinel_node_reconnect(member);
    }
}

static void decline_request(struct sentinel_node *node, const char *reason) {
    node->handover = HANDOVER_DECLINED;
    sentinel_event_detail(node, LOGLEVEL_NOTICE, "-handover", " #%s", reason);
    sentinel_link_reopen(node->subscription);
}

void sentinel_handover_read_report(struct sentinel_node *node) {
    struct sentinel_group *group = node->group;
    if (node->report.handover_offset >= 0) { /* I1 */
        if (node->handover == HANDOVER_NONE)
            node->handover = HANDOVER_ANNOUNCED;
        else if (node->handover == HANDOVER_CHECKING)
            accept_request(node);
        return;
    }
    if (node->handover == HANDOVER_ANNOUNCED) /* this reply may be older than the announcement */
        return;
    bool had_declined = node->handover == HANDOVER_DECLINED;
    node->handover = HANDOVER_NONE;
    if (had_declined && node->subscription->socket)
        sentinel_hello_subscribe(node);
    /* The primary has come back, so a vote for its handover must not delay the failover after a later crash. */
    if (had_declined && node == group->primary && node->report.is_primary &&
        group->failover.phase == FAILOVER_NONE)
        group->attempt_at = 0;
}

/* The longest part of the stream that any node is known to have. A proof needs a candidate that has as much. */
static int64_t find_last_offset(const struct sentinel_group *group) {
    int64_t offset = group->primary->report.handover_offset;
    SENTINEL_EACH_IN(node, group->replicas) {
        if (node->report.is_link_up && node->report.received_at >= group->primary->handover_at &&
            sentinel_replica_follows(node, group->primary))
            offset = MAX_OF(node->report.offset, offset);
    }
    return offset;
}

/* True if the member may still give an answer that changes the choice. */
static bool is_awaited(const struct sentinel_node *node) {
    const struct sentinel_node *primary = node->group->primary;
    const struct sentinel_report *report = &node->report;
    if (node->sdown_at || !node->link->socket)
        return !node->link->opened_at;
    if (node->role == SENTINEL_PEER)
        return !node->link->is_established;
    if (report->received_at < primary->handover_at || !sentinel_node_is_connected(node))
        return true;
    return report->is_link_up && report->priority != 0 && !report->is_stopping &&
           report->offset < find_last_offset(node->group);
}

static bool is_any_awaited(const struct sentinel_nodes *nodes) {
    for (size_t i = 0; i < nodes->count; i++)
        if (is_awaited(nodes->items[i]))
            return true;
    return false;
}

static bool has_voters(const struct sentinel_group *group) {
    int64_t count = 1;
    for (size_t i = 0; i < group->peers.count; i++)
        count += !group->peers.items[i]->sdown_at && group->peers.items[i]->link->is_established;
    return count >= sentinel_election_votes_needed(group);
}

/* I2. Returns NULL, or why this sentinel cannot start the failover. `may_wait_out`: an answer may change that. */
static const char *find_obstacle(const struct sentinel_group *group, bool *may_wait_out) {
    *may_wait_out = false;
    if (group->sentinel->tilt_at)
        return "this sentinel is in TILT mode";
    if (group->sentinel->save_failed_at)
        return "this sentinel cannot save its configuration file";
    if (sentinel_failover_is_too_soon(group))
        return "another sentinel leads the failover, or a failover has failed recently";
    *may_wait_out = is_any_awaited(&group->peers);
    if (!has_voters(group))
        return "too few sentinels are reachable for an election";
    *may_wait_out = is_any_awaited(&group->replicas);
    bool needs_proof = sentinel_fencing_is_needed(group);
    if (sentinel_replicas_select(group, needs_proof).candidate)
        return NULL;
    return needs_proof ? "no eligible replica can prove that it has every acknowledged write"
                       : "no eligible replica has the last write, and persistence if the primary has";
}

static void consider_request(struct sentinel_group *group) {
    struct sentinel *s = group->sentinel;
    bool may_wait;
    const char *obstacle = find_obstacle(group, &may_wait);
    int64_t start_at = group->primary->handover_at + sentinel_election_delay_ms(group, 0) +
                       (may_wait ? SENTINEL_HANDOVER_PATIENCE_MS : 0);
    if (obstacle && !may_wait)
        decline_request(group->primary, obstacle);
    else if (!obstacle && s->now < start_at)
        sentinel_schedule_tick(s, start_at);
    else if (!obstacle)
        sentinel_failover_start(group, FAILOVER_PLANNED);
}

/* A machine that shuts down stops its primary and its sentinel together, so a handover often loses its leader. The vote
 * for that leader must not delay the ordinary failover. */
static void forget_lost_leader(struct sentinel_group *group) {
    const struct sentinel_node *leader = sentinel_group_find_peer(group, group->vote.leader);
    if (!leader || !leader->sdown_at || !group->attempt_at)
        return;
    group->attempt_at = 0;
    group->candidacy_at = group->sentinel->now + sentinel_election_delay_ms(group, 0);
}

void sentinel_handover_tick(struct sentinel_group *group) {
    SENTINEL_EACH_DATA_NODE(node, group) {
        if (node->handover == HANDOVER_ANNOUNCED)
            begin_check(node);
        else if (node->handover == HANDOVER_ACCEPTED && !node->link->socket) /* I3: it may have restarted */
            node->handover = HANDOVER_NONE;
        else if (node->handover == HANDOVER_ACCEPTED && node != group->primary)
            decline_request(node, "another node is the primary");
    }
    if (group->failover.phase != FAILOVER_NONE)
        return;
    if (sentinel_group_is_handing_over(group))
        consider_request(group);
    else if (group->primary->handover == HANDOVER_DECLINED)
        forget_lost_leader(group);
}
