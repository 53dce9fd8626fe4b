/* replicas.c: ranks replicas for promotion, and points replicas at their primary. The replies to a reconfiguration are
 * ignored; its result is read from the next INFO.
 *
 * A sentinel normally waits before it corrects a node's role, because a peer may just have promoted the node. It does
 * not wait for a *stray*: a node that has just been introduced, or has restarted while the sentinel hears enough of its
 * peers. Replicas without an offset are compared by the times of their AOFs. That is only an estimate: it depends on
 * the clocks, and a rewrite or an earlier start also changes the files.
 *
 * By offsets alone, a replica that was stopped cleanly would always beat one that has crashed, however stale it is. */
#include "cluster/sentinel/replicas.h"

#include "cluster/acceptor/elector.h"
#include "cluster/sentinel/address.h"
#include "cluster/sentinel/event.h"
#include "cluster/sentinel/fencing.h"
#include "cluster/sentinel/group.h"
#include "cluster/sentinel/link.h"
#include "core/base/min_max.h"

enum {
    FRESH_PING_PERIODS = 5,
    FRESH_INFO_PERIODS = 3,
    /* A replica that was cut off for more than this many times down-after-milliseconds is too stale to promote. */
    LINK_DOWN_FACTOR = 10,
    REPAIR_HELLO_PERIODS = 4, /* time for a newer configuration to reach us before we undo a promotion */
};

/* A fenced replica closes its link, so with a proof it need not have one. A stock replica is taken to be persistent. */
static const char *why_unfit(const struct sentinel_node *node, bool is_proven) {
    const struct sentinel_node *primary = node->group->primary;
    const struct sentinel_report *report = &node->report;
    bool has_last_write =
        report->received_at >= primary->handover_at && report->offset >= primary->report.handover_offset;
    return elector_why_unfit((struct elector_successor){
        .record = &report->acceptor,
        .is_linked =
            has_last_write && (is_proven || (sentinel_replica_follows(node, primary) && report->is_link_up)),
        .is_stopping = report->is_stopping,
        .is_persistent = !report->is_volatile,
        .is_primary_persistent = !primary->report.is_volatile,
    });
}

/* True if the node has recently answered INFO and PING, the latter possibly with an error. */
static bool is_answering(const struct sentinel_node *node) {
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

/* With a proof, the age of the data does not matter, and the group's primary may be promoted again if it has been made
 * a replica. */
static const char *why_ineligible(const struct sentinel_node *node, bool is_proven) {
    const struct sentinel_group *group = node->group;
    const struct sentinel *s = group->sentinel;
    int64_t down_at = group->primary->sdown_at;
    int64_t link_down_max = LINK_DOWN_FACTOR * group->down_after_ms + (down_at ? s->now - down_at : 0);
    if (node == group->primary && (!is_proven || node->report.is_primary))
        return "is the node to be replaced";
    if (!is_answering(node))
        return ELECTOR_WHY_SILENT;
    if ((node != group->primary && node->sdown_at) ||
        s->now - node->link->ping_ok_at > FRESH_PING_PERIODS * s->timing.ping_ms)
        return "fails PING";
    if (node->report.priority == 0)
        return "has replica-priority 0 or is unhealthy";
    if (group->failover.kind == FAILOVER_UNPROVEN &&
        sentinel_fencing_is_foreign(node)) /* otherwise its proof fails */
        return "has joined another group";
    if (node->is_unconfirmed)
        return "is not known to be of this group";
    if (!is_proven && node->report.link_down_ms > link_down_max)
        return "has been without its primary for too long";
    /* A primary that has returned empty refuses the replicas that have its former data. */
    if (!is_proven && group->primary->report.is_superseded && group->failover.kind < FAILOVER_MANUAL &&
        (node->report.is_link_up || node->report.link_down_ms < 0))
        return "has no recent data";
    return sentinel_group_is_handing_over(group) ? why_unfit(node, is_proven) : NULL;
}

static struct acceptor_address shown_address(const struct sentinel_node *node) {
    return acceptor_address_of(bytes_cstr(sentinel_address_host(node->group->sentinel, &node->address)),
                               node->address.port);
}

struct elector sentinel_replicas_describe(const struct sentinel_group *group, bool needs_proof,
                                          int64_t since) {
    const struct sentinel_node *primary = sentinel_group_current_primary(group);
    struct elector e = {.needs_proof = needs_proof};
    SENTINEL_EACH_DATA_NODE(node, group) {
        const struct sentinel_report *report = &node->report;
        bool is_denied = needs_proof && node->replconf_denied_at;
        struct elector_node described = {
            .owner = node,
            .address = shown_address(node),
            .record = report->acceptor,
            .why_ineligible = node == primary && node != group->primary ? "has been promoted"
                              : is_denied ? "needs +replconf for the sentinel's ACL user"
                                          : why_ineligible(node, needs_proof),
            .can_vouch = is_answering(node) && report->received_at >= since && !is_denied &&
                         sentinel_fencing_is_acceptor(node) && (node != primary || node == group->primary),
            .is_up = !node->sdown_at,
            .is_current = report->is_basalt && !node->replconf_denied_at &&
                          !group->primary->replconf_denied_at &&
                          report->received_at >= group->failover.started_at,
            .is_primary = node == primary && report->is_primary,
            .is_foreign = report->acceptor.group != 0 && report->acceptor.group != group->data_group,
            .is_linked = report->is_link_up && sentinel_replica_follows(node, primary),
            .has_save_error = report->has_save_error && since == 0, /* or it may have promised already */
            .is_setting_off = report->is_setting_off,
            .good_replicas_needed = (unsigned)report->good_replicas_needed,
            .priority = report->priority,
            .offset = report->offset,
            .has_keys = report->has_keys,
            .written_at_ms = report->written_at_ms,
            .name = node->id,
        };
        DYNARRAY_PUSH(&e.nodes, described);
    }
    return e;
}

struct elector_choice sentinel_replicas_select(const struct sentinel_group *group, bool needs_proof) {
    int64_t since = MAX_OF(group->failover.started_at, group->primary->handover_at);
    struct elector e = sentinel_replicas_describe(group, needs_proof, MAX_OF(since, group->refused_at));
    e.term = group->failover.term;
    struct elector_choice choice = elector_choose(&e, NULL);
    DYNARRAY_DEINIT(&e.nodes);
    return choice;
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
    /* A Basalt node knows this sentinel by the name of the link, and saves its role in its state file instead. */
    sentinel_link_send(link, node, NULL, SENTINEL_ARGS("CONFIG", "REWRITE"));
}

bool sentinel_replica_reconfigure(struct sentinel_node *node, const struct sentinel_node *primary) {
    const struct sentinel *s = node->group->sentinel;
    struct sentinel_link *link = node->link;
    const char *host = primary ? sentinel_address_host(s, &primary->address) : "NO";
    const char *port = primary ? NUM_TEXT(primary->address.port).ptr : "ONE";
    if (!link->is_established || !sentinel_link_can_send(link))
        return false;
    sentinel_link_send(link, node, NULL, SENTINEL_ARGS("MULTI"));
    sentinel_link_send(link, node, NULL, SENTINEL_ARGS("SLAVEOF", host, port));
    sentinel_replica_complete_change(node);
    sentinel_link_send(link, node, NULL, SENTINEL_ARGS("EXEC"));
    node->reconf_at = s->now;
    node->info_sent_at = 0;
    return true;
}

/* A superseded primary may need the node's call to elect itself, and is worth following if it has later data. */
static bool is_worth_following(const struct sentinel_node *primary, const struct sentinel_node *node) {
    const struct sentinel *s = primary->group->sentinel;
    const struct sentinel_report *report = &primary->report;
    bool is_ahead =
        report->is_superseded && acceptor_record_is_ahead(&report->acceptor, &node->report.acceptor);
    return (!primary->sdown_at || is_ahead) && report->is_primary &&
           s->now - report->received_at < 2 * s->timing.info_ms;
}

void sentinel_replica_repair(struct sentinel_node *node) {
    const struct sentinel_group *group = node->group;
    const struct sentinel *s = group->sentinel;
    /* A stray that runs as a primary accepts writes that will be lost, and no newer configuration can justify it. */
    bool is_stray = s->now - node->stray_at <= s->timing.hello_ms;
    /* A replaced primary under min-replicas-to-ack may fail PING until it is a replica. */
    bool is_down = node->sdown_at && !is_stray && !(node->report.is_primary && node->report.acceptor.id != 0);
    /* A superseded node serves nobody, and only as a replica can it succeed a primary that is down too. */
    bool may_change = is_worth_following(group->primary, node) || node->report.is_superseded;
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
    bool must_wait = s->now - MAX_OF(node->report.upstream_at, node->up_at) <= wait_ms ||
                     s->now - node->reconf_at < s->timing.info_ms;
    if (must_wait && !is_stray)
        return;
    if (sentinel_replica_reconfigure(node, group->primary))
        sentinel_event_notice(node, node->report.is_primary ? "+convert-to-slave" : "+fix-slave-config");
}
