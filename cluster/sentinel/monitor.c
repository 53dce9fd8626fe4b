/* monitor.c: probes each node with PING and INFO, and decides whether it is subjectively down (SDOWN).
 *
 * Downtime counts from the first unanswered PING or the disconnect, not from the last reply. So the pause between two
 * PINGs is never held against a node.
 *
 * master-reboot-down-after-period limits the time that a restarted primary may spend loading. Under
 * min-replicas-to-ack, down-after-milliseconds limits it too. A primary that reports being a replica, as when all data
 * nodes have lost their `dir`, is down after down-after-milliseconds and two periods of INFO, which are 20 seconds.
 *
 * A PING that gets BUSY counts as unanswered. SCRIPT KILL is sent only once the node is considered down.
 *
 * With resolve-hostnames, a node's name is looked up again before each new connection. */
#include "cluster/sentinel/monitor.h"

#include "cluster/sentinel/address.h"
#include "cluster/sentinel/event.h"
#include "cluster/sentinel/fencing.h"
#include "cluster/sentinel/group.h"
#include "cluster/sentinel/handover.h"
#include "cluster/sentinel/hello.h"
#include "cluster/sentinel/info.h"
#include "cluster/sentinel/link.h"
#include "cluster/sentinel/replicas.h"
#include "core/base/min_max.h"

enum { FAST_INFO_MS = 1000, POLL_MIN_MS = 4, POLL_AGE_DIVISOR = 4, SILENT_HELLO_PERIODS = 3 };

/* Under min-replicas-to-ack, a primary that has crashed will not serve once it has loaded its data. A failover loses
 * nothing there, so it does not wait for the load. */
static bool may_load(const struct sentinel_node *node) {
    return node->role != SENTINEL_PRIMARY || node->report.acceptor.id != ACCEPTOR_STARTING;
}

/* Of a hostname's addresses, clients and replicas must be told the one that works. */
static void note_ends(struct sentinel_node *node) {
    const struct sentinel *s = node->link->sentinel;
    if (s->env->get_ends != NULL)
        s->env->get_ends(s->ctx, node->link->socket, node->address.ip, node->link->local_ip);
}

static void on_ping_reply(struct sentinel_node *node, struct bytes reply) {
    struct sentinel_link *link = node->link;
    note_ends(node);
    bool is_pong = bytes_take_prefix(&reply, "+PONG");
    bool was_ok = link->ping_reply_at == link->ping_ok_at;
    link->ping_reply_at = link->sentinel->now;
    if (is_pong)
        node->rebooted_at = 0;
    if (is_pong || (bytes_take_prefix(&reply, "-LOADING") && may_load(node)) ||
        bytes_take_prefix(&reply, "-MASTERDOWN")) {
        link->ping_ok_at = link->ping_reply_at;
        link->unanswered_at = 0;
    } else if (bytes_take_prefix(&reply, "-BUSY") && node->sdown_at && !node->is_script_kill_sent) {
        node->is_script_kill_sent = true;
        sentinel_link_send(link, node, NULL, SENTINEL_ARGS("SCRIPT", "KILL"));
    }
    if ((!was_ok || link->ping_reply_at != link->ping_ok_at) && node->report.is_basalt)
        node->info_sent_at = 0; /* it may show that the node is superseded, or no longer is */
    sentinel_fencing_supervise(node);
}

static void on_info_reply(struct sentinel_node *node, struct bytes reply) {
    const struct sentinel_group *group = node->group;
    if (!sentinel_info_read(node, reply))
        return;
    sentinel_handover_read_report(node);
    sentinel_fencing_read_report(node);
    if (sentinel_group_is_changing(group) || node->handover != HANDOVER_NONE)
        sentinel_schedule_tick(group->sentinel, group->sentinel->now);
    if (node->role == SENTINEL_REPLICA && !group->sentinel->tilt_at && !sentinel_group_is_changing(group))
        sentinel_replica_repair(node);
}

static int64_t ping_period_ms(const struct sentinel_group *group) {
    return MIN_OF(group->sentinel->timing.ping_ms, group->down_after_ms);
}

static int64_t info_period_ms(const struct sentinel_node *node) {
    const struct sentinel_group *group = node->group;
    const struct sentinel_report *report = &node->report;
    int64_t period_ms = group->sentinel->timing.info_ms;
    /* A node completes most commands within milliseconds. The longer a phase lasts, the less often it is asked. */
    if (sentinel_group_is_changing(group) && report->received_at >= node->info_sent_at) {
        int64_t age_ms = group->sentinel->now - MAX_OF(group->failover.phase_at, group->primary->handover_at);
        return MIN_OF(period_ms, CLAMP(age_ms / POLL_AGE_DIVISOR, POLL_MIN_MS, FAST_INFO_MS));
    }
    bool is_steady = node->role == SENTINEL_PRIMARY ? report->is_primary && !report->has_unresolved_replica
                                                    : report->is_link_up && !group->primary->sdown_at &&
                                                          group->failover.phase == FAILOVER_NONE;
    return is_steady && report->received_at && !group->lacks_proof ? period_ms
                                                                   : MIN_OF(period_ms, FAST_INFO_MS);
}

/* Replaces a sentinel link that is closed or stalled: TCP alone takes minutes to notice a lost peer. True if it was
 * opened. */
static bool maintain_link(struct sentinel_node *node, struct sentinel_link *link, bool is_stalled) {
    const struct sentinel *s = link->sentinel;
    int64_t age_ms = s->now - link->opened_at;
    if (is_stalled && age_ms > s->timing.link_age_min_ms)
        sentinel_link_close(link);
    if (link->socket || age_ms < ping_period_ms(node->group) / 2)
        return false;
    sentinel_address_resolve(s, &node->address, false);
    return sentinel_link_open(link, node);
}

static void maintain_links(struct sentinel_node *node) {
    const struct sentinel *s = node->group->sentinel;
    struct sentinel_link *link = node->link, *subscription = node->subscription;
    if (maintain_link(node, link,
                      link->unanswered_at && s->now - link->unanswered_at > node->group->down_after_ms / 2))
        node->info_sent_at = node->hello_sent_at = 0;
    /* No hello passes through a node that hands over, and it would take a closed subscription for a refusal. */
    if (subscription &&
        maintain_link(node, subscription,
                      node->handover != HANDOVER_ACCEPTED &&
                          s->now - subscription->input_at > SILENT_HELLO_PERIODS * s->timing.hello_ms))
        sentinel_hello_subscribe(node);
}

void sentinel_monitor_probe(struct sentinel_node *node) {
    struct sentinel *s = node->group->sentinel;
    struct sentinel_link *link = node->link;
    maintain_links(node);
    if (!sentinel_link_can_send(link))
        return;
    /* INFO goes first, so that the PONG of a restarted node follows the detection of its restart. */
    if (node->role != SENTINEL_PEER && s->now - node->info_sent_at >= info_period_ms(node)) {
        node->info_sent_at = s->now;
        sentinel_link_send(link, node, on_info_reply, SENTINEL_ARGS("INFO"));
    }
    if (node->role != SENTINEL_PEER && sentinel_group_is_changing(node->group))
        sentinel_schedule_tick(s, node->info_sent_at + info_period_ms(node));
    if (s->now - link->ping_sent_at >= ping_period_ms(node->group)) {
        link->ping_sent_at = s->now;
        if (!link->unanswered_at)
            link->unanswered_at = s->now;
        sentinel_link_send(link, node, on_ping_reply, SENTINEL_ARGS("PING"));
    }
    if (s->now - node->hello_sent_at >= s->timing.hello_ms && !node->is_unconfirmed &&
        node->handover == HANDOVER_NONE) /* I4 of handover.c */
        sentinel_hello_send(node);
}

/* Any node is down if it has not answered for down-after-milliseconds. A primary is also down if it says that it is
 * superseded, if it has restarted and stays unready for too long, or if it keeps reporting that it is a replica. */
static bool is_down(const struct sentinel_node *node) {
    const struct sentinel_group *group = node->group;
    const struct sentinel *s = group->sentinel;
    if (node->link->unanswered_at && s->now - node->link->unanswered_at > group->down_after_ms)
        return true;
    if (node->role != SENTINEL_PRIMARY)
        return false;
    if (node->report.is_superseded && node->report.received_at >= node->link->ping_ok_at)
        return true;
    if (group->reboot_down_after_ms && node->rebooted_at &&
        s->now - node->rebooted_at > group->reboot_down_after_ms)
        return true;
    return !node->report.is_primary &&
           s->now - node->report.role_at > group->down_after_ms + 2 * s->timing.info_ms;
}

void sentinel_monitor_update_sdown(struct sentinel_node *node) {
    struct sentinel *s = node->group->sentinel;
    int64_t now = s->now, overdue_at = node->link->unanswered_at + node->group->down_after_ms + 1;
    if (node->role == SENTINEL_PRIMARY && now < overdue_at)
        sentinel_schedule_tick(s, overdue_at);
    if (is_down(node) == (node->sdown_at != 0))
        return;
    if (node->sdown_at) {
        node->sdown_at = 0;
        node->up_at = now;
        node->is_script_kill_sent = false;
    } else {
        node->sdown_at = now;
    }
    sentinel_event_warning(node, node->sdown_at ? "+sdown" : "-sdown");
}
