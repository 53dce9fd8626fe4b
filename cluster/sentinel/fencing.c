/* fencing.c: under min-replicas-to-ack, keeps a replica that lacks acknowledged writes from being promoted.
 *
 * The leader picks a new term and sends it to the replicas with REPLCONF FENCE. A replica that has promised the term no
 * longer acknowledges the writes of an earlier one, which *fences* the old primary. The replicas' acceptor records
 * (cluster/acceptor/elector.h) then show which candidate has every acknowledged write, or can get them with REPLCONF
 * FETCH. REPLCONF LEAD promotes the candidate.
 *
 * As in replicas.c, results are read from INFO, not from replies. A sentinel keeps no state about memberships, the sets
 * of nodes whose acknowledgements count. The replicas report them, so a replica that this sentinel has never seen still
 * counts against a proof, and the sentinel finds it by its address.
 *
 * A replica may have been pointed at another group's primary. Its record then says nothing about this group, so it is
 * neither fenced nor promoted. The group's name is the primary's, or else that of a membership with its address.
 *
 * A membership still lists a node that has left, so the address may now serve another group. A node that is found in
 * this way is *unconfirmed* until its own report shows that it belongs here. Until then it is not reconfigured,
 * promoted or saved, and no hello passes through it. */
#include "cluster/sentinel/fencing.h"

#include "cluster/acceptor/elector.h"
#include "cluster/sentinel/address.h"
#include "cluster/sentinel/election.h"
#include "cluster/sentinel/event.h"
#include "cluster/sentinel/group.h"
#include "cluster/sentinel/link.h"
#include "cluster/sentinel/replicas.h"

#include <inttypes.h>
#include <stdio.h>

enum { FENCE_RETRY_MS = 50 };

static void on_replconf_reply(struct sentinel_node *node, struct bytes reply) {
    bool was_denied = node->replconf_denied_at != 0;
    node->replconf_denied_at = bytes_take_prefix(&reply, "-NOPERM") ? node->group->sentinel->now : 0;
    if (node->replconf_denied_at && !was_denied && sentinel_fencing_is_needed(node->group))
        sentinel_event_detail(node, LOGLEVEL_WARNING, "-replconf-denied",
                              " #min-replicas-to-ack needs +replconf for the sentinel's ACL user");
}

bool sentinel_fencing_send(struct sentinel_node *node, const char *option, const char *argument) {
    if (!node->link->is_established || !sentinel_link_can_send(node->link))
        return false;
    sentinel_link_send(node->link, node, on_replconf_reply, SENTINEL_ARGS("REPLCONF", option, argument));
    return true;
}

static bool send_term(struct sentinel_node *node, const char *option) {
    char term[NUM_INT_TEXT_MAX + 1];
    snprintf(term, sizeof term, "%" PRIu64, node->group->failover.term);
    node->info_sent_at = 0;
    return sentinel_fencing_send(node, option, term);
}

/* Nodes that have all lost their files take their configured roles, and no failover is possible before they have a
 * membership. An absent node may still have the former group's data.
 *
 * The primary is told even without min-replicas-to-ack, so that its membership forms as soon as that is set. */
void sentinel_fencing_supervise(struct sentinel_node *primary) {
    const struct sentinel_group *group = primary->group;
    const struct sentinel_report *report = &primary->report;
    bool has_members = false;
    SENTINEL_EACH_DATA_NODE(node, group) {
        has_members |= node->report.acceptor.count != 0;
        if (primary != group->primary && node != primary &&
            !(node->report.is_link_up && sentinel_replica_follows(node, primary)))
            return;
    }
    bool may_ask = report->acceptor.needed != 0 || primary->replconf_denied_at < primary->link->opened_at;
    may_ask &= report->is_basalt && report->is_primary;
    if (may_ask && sentinel_election_is_informed(group) && !group->sentinel->tilt_at &&
        !sentinel_group_is_changing(group))
        (void)sentinel_fencing_send(primary, "SUPERVISE", has_members ? "members" : "yes");
}

/* True if the node's membership lists the primary. One that is superseded and has no group may have been promoted after
 * it had missed the first membership. Any other node of this group then serves as well. */
static bool lists_primary(const struct sentinel_node *node) {
    const struct sentinel_group *group = node->group;
    bool is_outsider = group->primary->report.is_superseded && group->primary->report.acceptor.group == 0;
    for (unsigned i = 0; i < node->report.acceptor.count; i++) {
        struct sentinel_address address =
            sentinel_address_of(group->sentinel, &node->report.acceptor.addresses[i]);
        const struct sentinel_node *listed = sentinel_group_find_data_node(group, &address);
        if (listed == group->primary || (is_outsider && listed && listed != node))
            return true;
    }
    return false;
}

/* False if the name is unknown or outdated: the nodes may have founded a new group since the primary's last report. */
static bool is_name_in_use(const struct sentinel_group *group) {
    SENTINEL_EACH_IN(node, group->replicas) {
        if (node->report.acceptor.group == group->data_group)
            return group->data_group != 0;
    }
    return false;
}

static bool is_known_member(const struct sentinel_group *group, uint64_t id) {
    for (size_t i = 0; i <= group->replicas.count; i++)
        if (sentinel_group_node(group, i)->report.acceptor.id == id)
            return true;
    return false;
}

static void discover_members(struct sentinel_group *group, const struct acceptor_record *record) {
    for (unsigned i = 0; i < record->count; i++) {
        struct sentinel_address address = sentinel_address_of(group->sentinel, &record->addresses[i]);
        struct sentinel_node *replica =
            is_known_member(group, record->members[i]) ? NULL : sentinel_group_discover(group, &address);
        if (replica)
            replica->is_unconfirmed = true;
    }
}

/* A node that has lost its state file names no group, but may still follow one of this group's nodes. */
static bool reports_this_group(const struct sentinel_node *node) {
    const struct sentinel_report *report = &node->report;
    if (report->acceptor.group != 0)
        return report->acceptor.group == node->group->data_group;
    const struct sentinel_node *upstream = sentinel_group_find_data_node(node->group, &report->upstream);
    return !report->is_primary && upstream && !upstream->is_unconfirmed;
}

static bool is_replacing_primary(const struct sentinel_group *group) {
    return group->primary->sdown_at || sentinel_group_is_changing(group);
}

void sentinel_fencing_read_report(struct sentinel_node *node) {
    struct sentinel_group *group = node->group;
    const struct acceptor_record *record = &node->report.acceptor;
    if (node->is_unconfirmed && reports_this_group(node)) {
        node->is_unconfirmed = false;
        group->sentinel->is_dirty = true;
    }
    if (record->group == 0)
        return;
    if ((node == group->primary && node->report.is_primary) ||
        (!is_name_in_use(group) && lists_primary(node)))
        group->data_group = record->group;
    /* A restart forgets the unconfirmed nodes. The primary may need one that still follows its predecessor. */
    bool is_first_lack = node == group->primary && node->report.lacks_replicas && record->count != 0 &&
                         group->config_epoch != 0 && !group->has_sought_members;
    group->has_sought_members |= is_first_lack;
    if ((is_replacing_primary(group) || is_first_lack) && record->group == group->data_group)
        discover_members(group, record);
}

/* A primary of no group would never be confirmed, and clients would take it for a replica. */
static bool has_left_group(const struct sentinel_node *node) {
    const struct acceptor_record *record = &node->report.acceptor;
    return sentinel_fencing_is_foreign(node) ||
           (node->report.is_primary && record->group == 0 && record->id != ACCEPTOR_STARTING);
}

void sentinel_fencing_forget_foreign(struct sentinel_group *group) {
    if (is_replacing_primary(group)) /* the next report would add them again */
        return;
    for (size_t i = group->replicas.count; i > 0; i--) {
        struct sentinel_node *node = group->replicas.items[i - 1];
        if (!node->is_unconfirmed || !has_left_group(node))
            continue;
        sentinel_event_detail(node, LOGLEVEL_NOTICE, "-slave", " #it has left this group");
        sentinel_node_remove(node);
    }
}

bool sentinel_fencing_is_foreign(const struct sentinel_node *node) {
    return acceptor_record_is_foreign(&node->report.acceptor, node->group->data_group);
}

bool sentinel_fencing_is_needed(const struct sentinel_group *group) {
    struct elector e = sentinel_replicas_describe(group, false, 0);
    bool is_needed = elector_needs_proof(&e, group->primary->report.received_at != 0);
    DYNARRAY_DEINIT(&e.nodes);
    return is_needed;
}

bool sentinel_fencing_is_acceptor(const struct sentinel_node *node) {
    bool takes_writes = node->role == SENTINEL_PRIMARY && node->report.is_primary &&
                        !node->report.is_superseded && node->handover != HANDOVER_ACCEPTED;
    return !takes_writes && !sentinel_fencing_is_foreign(node);
}

bool sentinel_fencing_request(const struct sentinel_group *group) {
    int64_t now = group->sentinel->now;
    bool is_complete = true;
    SENTINEL_EACH_DATA_NODE(node, group) {
        uint64_t promised = node->report.acceptor.promised;
        if (!sentinel_fencing_is_acceptor(node) || promised == 0 || promised == group->failover.term)
            continue;
        bool is_due = node->fenced_at < group->failover.phase_at || now - node->fenced_at >= FENCE_RETRY_MS;
        if (is_due && send_term(node, "FENCE"))
            node->fenced_at = now;
        is_complete &= node->sdown_at || !node->link->is_established;
    }
    return is_complete;
}

void sentinel_fencing_fetch(struct sentinel_node *candidate, const struct sentinel_node *source) {
    struct sentinel_group *group = candidate->group;
    char order[SENTINEL_HOST_SIZE + 2 * NUM_INT_TEXT_MAX];
    snprintf(order, sizeof order, "%" PRIu64 "@%s:%d", group->failover.term,
             sentinel_address_host(group->sentinel, &source->address), source->address.port);
    if (group->sentinel->now - group->failover.fetch_at < group->sentinel->timing.ping_ms ||
        !sentinel_fencing_send(candidate, "FETCH", order))
        return;
    if (group->failover.fetch_at == 0)
        sentinel_event_detail(candidate, LOGLEVEL_WARNING, "+slave-fetch", " #from %s",
                              strchr(order, '@') + 1);
    group->failover.fetch_at = group->sentinel->now;
}

bool sentinel_fencing_promote(struct sentinel_node *node) {
    node->reconf_at = node->group->sentinel->now;
    return send_term(node, "LEAD");
}
