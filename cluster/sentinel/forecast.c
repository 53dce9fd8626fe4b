/* forecast.c: describes a group to acceptor_forecast.h, with the tests of replicas.c and fencing.c. */
#include "cluster/sentinel/forecast.h"

#include "cluster/acceptor/acceptor_forecast.h"
#include "cluster/sentinel/address.h"
#include "cluster/sentinel/election.h"
#include "cluster/sentinel/fencing.h"
#include "cluster/sentinel/group.h"
#include "cluster/sentinel/replicas.h"

#include <inttypes.h>

static struct acceptor_address shown_address(const struct sentinel_node *node) {
    return acceptor_address_of(bytes_cstr(sentinel_address_host(node->group->sentinel, &node->address)),
                               node->address.port);
}

/* `is_attempt`: see sentinel_forecast_attempt. */
static bool has_candidate(const struct sentinel_group *group, bool is_attempt, struct buf *why) {
    const struct sentinel_node *primary = sentinel_group_current_primary(group);
    bool is_paused = primary == group->primary && sentinel_group_is_handing_over(group);
    bool is_writing = !is_attempt && !primary->sdown_at && !is_paused;
    struct acceptor_forecast forecast = {.needs_proof = sentinel_fencing_is_needed(group),
                                         .is_writing = is_writing,
                                         .term = is_attempt ? group->failover.term : 0,
                                         .primary_id = primary->report.acceptor.id,
                                         .primary = shown_address(primary)};
    for (size_t i = 0; i <= group->replicas.count; i++) {
        const struct sentinel_node *node = sentinel_group_node(group, i);
        bool is_denied = forecast.needs_proof && node->replconf_denied_at;
        bool has_answered = sentinel_replica_is_answering(node) &&
                            (!is_attempt || node->report.received_at >= group->failover.started_at);
        struct acceptor_forecast_replica replica = {
            .address = shown_address(node),
            .record = node->report.acceptor,
            .why_ineligible = is_denied ? "needs +replconf for the sentinel's ACL user"
                                        : sentinel_replica_why_ineligible(node, forecast.needs_proof),
            .can_vouch = has_answered && !is_denied && sentinel_fencing_is_acceptor(node),
            .is_foreign = !sentinel_fencing_is_of_group(node),
            .is_linked = node->report.is_link_up && sentinel_replica_follows(node, primary),
            .has_save_error = node->report.has_save_error && !is_attempt, /* it may have promised already */
            .good_replicas_needed = (unsigned)node->report.good_replicas_needed,
        };
        if (node != primary || (replica.can_vouch && !node->report.is_primary))
            DYNARRAY_PUSH(&forecast.replicas, replica);
    }
    return acceptor_forecast_decide(&forecast, why);
}

bool sentinel_forecast_attempt(const struct sentinel_group *group, struct buf *why) {
    return has_candidate(group, true, why);
}

/* A peer that cannot vote fails PING, and so is down. */
int sentinel_forecast_count_voters(const struct sentinel_group *group) {
    int count = !group->sentinel->save_failed_at;
    for (size_t i = 0; i < group->peers.count; i++)
        count += !group->peers.items[i]->sdown_at;
    return count;
}

bool sentinel_forecast(const struct sentinel_group *group, struct buf *why) {
    int64_t needed = MAX_OF(group->quorum, sentinel_election_majority(group));
    int voters = sentinel_forecast_count_voters(group);
    bool can_promote = has_candidate(group, false, why);
    if (voters >= needed)
        return can_promote;
    buf_printf(why, "%s%" PRId64 " of the sentinels must vote but only %d can", can_promote ? "" : "; ",
               needed, voters);
    for (size_t i = 0; i < group->peers.count; i++) {
        struct acceptor_address address = shown_address(group->peers.items[i]);
        if (group->peers.items[i]->sdown_at)
            buf_printf(why, "; the sentinel %s:%d is down", address.host, address.port);
    }
    return false;
}

/* Without min-replicas-to-ack, the sentinel's user need not have REPLCONF. It is then tried once per connection, so
 * that the node's ACL LOG does not fill with denials. */
void sentinel_forecast_tick(struct sentinel_group *group) {
    const struct sentinel *s = group->sentinel;
    struct buf why = {0};
    if (s->now - group->forecast_at < s->timing.hello_ms)
        return;
    bool needs_proof = sentinel_fencing_is_needed(group);
    group->forecast_at = s->now;
    group->lacks_proof = !sentinel_forecast(group, &why) && needs_proof;
    buf_put_char(&why, '\0');
    for (size_t i = 0; i <= group->replicas.count; i++) {
        struct sentinel_node *node = sentinel_group_node(group, i);
        if (node->report.is_basalt && (needs_proof || node->replconf_denied_at < node->link->opened_at))
            (void)sentinel_fencing_send(node, "FORECAST", why.ptr);
    }
    buf_deinit(&why);
}
