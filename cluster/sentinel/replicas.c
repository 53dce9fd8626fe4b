/* replicas.c: ranks replicas for promotion, and points replicas at their primary. The replies to a reconfiguration are
 * ignored; its result is read from the next INFO. */
#include "cluster/sentinel/replicas.h"

#include "cluster/acceptor/acceptor_forecast.h"
#include "cluster/sentinel/address.h"
#include "cluster/sentinel/event.h"
#include "cluster/sentinel/fencing.h"
#include "cluster/sentinel/group.h"
#include "cluster/sentinel/link.h"
#include "core/base/min_max.h"

#include <stdio.h>

enum {
    FRESH_PING_PERIODS = 5,
    FRESH_INFO_PERIODS = 3,
    /* A replica that was cut off for more than this many times down-after-milliseconds is too stale to promote. */
    LINK_DOWN_FACTOR = 10,
    REPAIR_HELLO_PERIODS = 4, /* time for a newer configuration to reach us before we undo a promotion */
};

/* True if a primary that hands over would lose nothing to this replica, and the replica is not about to stop too. */
static bool can_take_over(const struct sentinel_node *node, bool is_proven) {
    const struct sentinel_node *primary = node->group->primary;
    const struct sentinel_report *report = &node->report;
    if (report->received_at < primary->handover_at || report->is_stopping ||
        report->offset < primary->report.handover_offset)
        return false;
    if (is_proven)
        return !acceptor_record_is_pending(&report->acceptor);
    return sentinel_replica_follows(node, primary) && report->is_link_up;
}

bool sentinel_replica_is_answering(const struct sentinel_node *node) {
    const struct sentinel *s = node->group->sentinel;
    int64_t ping_age_max = FRESH_PING_PERIODS * s->timing.ping_ms;
    int64_t info_age_max =
        node->group->primary->sdown_at ? ping_age_max : FRESH_INFO_PERIODS * s->timing.info_ms;
    bool is_mute =
        node->sdown_at && node->link->ping_reply_at == node->link->ping_ok_at && node != node->group->primary;
    return sentinel_node_is_connected(node) && !is_mute &&
           s->now - node->link->ping_reply_at <= ping_age_max &&
           s->now - node->report.received_at <= info_age_max;
}

const char *sentinel_replica_why_ineligible(const struct sentinel_node *node, bool is_proven) {
    const struct sentinel_group *group = node->group;
    const struct sentinel *s = group->sentinel;
    int64_t down_at = group->primary->sdown_at;
    int64_t link_down_max = LINK_DOWN_FACTOR * group->down_after_ms + (down_at ? s->now - down_at : 0);
    if (node == group->primary && (!is_proven || node->report.is_primary))
        return "is the node to be replaced";
    if (!sentinel_replica_is_answering(node))
        return ACCEPTOR_WHY_SILENT;
    if ((node != group->primary && node->sdown_at) ||
        s->now - node->link->ping_ok_at > FRESH_PING_PERIODS * s->timing.ping_ms)
        return "fails PING";
    if (node->report.priority == 0)
        return "has replica-priority 0 or is unhealthy";
    if (group->failover.may_lose_writes && sentinel_fencing_is_foreign(node)) /* otherwise its proof fails */
        return "has joined another group";
    if (node->is_unconfirmed)
        return "is not known to be of this group";
    if (!is_proven && node->report.link_down_ms > link_down_max)
        return "has been without its primary for too long";
    if (sentinel_group_is_handing_over(group) && !can_take_over(node, is_proven))
        return "lacks the last write or is joining or stopping";
    return NULL;
}

/* A replica that has loaded its AOF after a crash reports offset 0 (Redis: 1), as an empty one does. If it has a
 * checkpoint, its record has the offset. */
static int64_t known_offset(const struct sentinel_node *node) {
    return MAX_OF(node->report.offset, node->report.acceptor.offset);
}

static bool is_better(const struct sentinel_node *a, const struct sentinel_node *b, bool is_proven) {
    const struct acceptor_record *of_a = &a->report.acceptor, *of_b = &b->report.acceptor;
    if (is_proven && acceptor_record_is_pending(of_a) != acceptor_record_is_pending(of_b))
        return acceptor_record_is_pending(of_b);
    if (a->report.priority != b->report.priority)
        return a->report.priority < b->report.priority;
    /* The offsets of different terms cannot be compared. */
    if (of_a->term != of_b->term && of_a->term != 0 && of_b->term != 0 && of_a->group == of_b->group)
        return of_a->term > of_b->term;
    if (known_offset(a) != known_offset(b))
        return known_offset(a) > known_offset(b);
    if (known_offset(a) <= 1 && a->report.has_keys != b->report.has_keys)
        return a->report.has_keys;
    return strcmp(a->id, b->id) < 0;
}

static bool has_proof(const struct sentinel_node *node, uint64_t term) {
    struct acceptor_proof proof = sentinel_fencing_prove(node, term);
    return acceptor_proof_holds(&proof);
}

struct sentinel_node *sentinel_replicas_select(const struct sentinel_group *group, const uint64_t *term) {
    struct sentinel_node *best = NULL;
    for (size_t i = 0; i <= group->replicas.count; i++) {
        struct sentinel_node *node = sentinel_group_node(group, i);
        if (!sentinel_replica_why_ineligible(node, term != NULL) &&
            (!best || is_better(node, best, term != NULL)) && (!term || has_proof(node, *term)))
            best = node;
    }
    return best;
}

bool sentinel_replica_follows(const struct sentinel_node *node, const struct sentinel_node *primary) {
    return !node->report.is_primary && sentinel_address_equal(&node->report.upstream, &primary->address);
}

void sentinel_replica_complete_change(struct sentinel_node *node) {
    struct sentinel_link *link = node->link;
    if (!link->socket)
        return;
    /* Disconnected clients ask a sentinel for the primary again. A node that hands over disconnects its clients
     * itself, except one that has sent SHUTDOWN. */
    if (node->handover != HANDOVER_ACCEPTED) {
        sentinel_link_send(link, node, NULL, SENTINEL_ARGS("CLIENT", "KILL", "TYPE", "normal"));
        sentinel_link_send(link, node, NULL, SENTINEL_ARGS("CLIENT", "KILL", "TYPE", "pubsub"));
    }
    /* A Basalt node knows a sentinel by the name of this link, and saves only its role. */
    sentinel_link_send(link, node, NULL, SENTINEL_ARGS("CONFIG", "REWRITE"));
}

bool sentinel_replica_reconfigure(struct sentinel_node *node, const struct sentinel_node *primary) {
    const struct sentinel *s = node->group->sentinel;
    struct sentinel_link *link = node->link;
    const char *host = primary ? sentinel_address_host(s, &primary->address) : "NO";
    char port[NUM_INT_TEXT_MAX] = "ONE";
    if (!link->is_established || !sentinel_link_can_send(link))
        return false;
    if (primary)
        snprintf(port, sizeof port, "%d", primary->address.port);
    sentinel_link_send(link, node, NULL, SENTINEL_ARGS("MULTI"));
    sentinel_link_send(link, node, NULL, SENTINEL_ARGS("SLAVEOF", host, port));
    sentinel_replica_complete_change(node);
    sentinel_link_send(link, node, NULL, SENTINEL_ARGS("EXEC"));
    node->reconf_at = s->now;
    node->info_sent_at = 0;
    return true;
}

static bool is_primary_healthy(const struct sentinel_group *group) {
    const struct sentinel *s = group->sentinel;
    const struct sentinel_node *primary = group->primary;
    return !primary->sdown_at && primary->report.is_primary &&
           s->now - primary->report.received_at < 2 * s->timing.info_ms;
}

void sentinel_replica_repair(struct sentinel_node *node) {
    const struct sentinel_group *group = node->group;
    const struct sentinel *s = group->sentinel;
    /* A replaced primary under min-replicas-to-ack may fail PING until it is a replica. */
    bool is_down = node->sdown_at && !(node->report.is_primary && node->report.acceptor.id != 0);
    /* A superseded node serves nobody, and only as a replica can it succeed a primary that is down too. */
    bool may_change = is_primary_healthy(group) || node->report.is_superseded;
    if (sentinel_replica_follows(node, group->primary) || is_down || !may_change || node->is_unconfirmed)
        return;
    /* The primary itself, known under a second address, must not be made its own replica. */
    if (node->id[0] && strcmp(node->id, group->primary->id) == 0)
        return;
    /* A replica of another node may be waiting for its turn in a peer's failover (parallel-syncs). That
     * matters less than writes, which under min-replicas-to-ack may be refused until this replica follows. */
    bool is_awaited = group->primary->report.lacks_replicas && group->primary->report.acceptor.needed != 0;
    int64_t wait_ms = node->report.is_primary || is_awaited ? REPAIR_HELLO_PERIODS * s->timing.hello_ms
                                                            : group->failover_timeout_ms;
    if (s->now - node->report.upstream_at <= wait_ms || s->now - node->up_at <= wait_ms ||
        s->now - node->reconf_at < s->timing.info_ms)
        return;
    if (sentinel_replica_reconfigure(node, group->primary))
        sentinel_event_notice(node, node->report.is_primary ? "+convert-to-slave" : "+fix-slave-config");
}
