/* forecast.c: adds the sentinels' own votes to the elector's forecast, and sends that to the data nodes.
 *
 * The forecast does not affect readiness, because clients can use a node that could not be replaced. Without
 * min-replicas-to-ack, CKQUORUM ignores it, because start-up scripts wait for its OK before there are replicas.
 *
 * The data nodes get it every 2 seconds, so a replica that has stopped shows within that time. A lost sentinel shows
 * only after down-after-milliseconds.
 *
 * The primary cannot make the forecast itself, because it knows neither the replicas' priorities nor the sentinels. */
#include "cluster/sentinel/forecast.h"

#include "cluster/sentinel/address.h"
#include "cluster/sentinel/election.h"
#include "cluster/sentinel/fencing.h"
#include "cluster/sentinel/group.h"
#include "cluster/sentinel/replicas.h"

#include <inttypes.h>

bool sentinel_forecast_candidate(const struct sentinel_group *group, bool is_attempt, struct buf *why) {
    const struct sentinel_node *primary = sentinel_group_current_primary(group);
    bool is_paused = primary == group->primary && sentinel_group_is_handing_over(group);
    bool is_writing = !is_attempt && !primary->sdown_at && !is_paused;
    struct elector e = sentinel_replicas_describe(group, sentinel_fencing_is_needed(group),
                                                  is_attempt ? group->failover.started_at : 0);
    e.term = is_attempt ? group->failover.term : 0;
    bool is_possible = elector_forecast(&e, is_writing, why);
    DYNARRAY_DEINIT(&e.nodes);
    return is_possible;
}

/* A peer that cannot vote fails PING, and so is down. */
int sentinel_forecast_count_voters(const struct sentinel_group *group) {
    return !group->sentinel->save_failed_at + sentinel_nodes_count_up(&group->peers);
}

bool sentinel_forecast(const struct sentinel_group *group, struct buf *why) {
    int64_t needed = sentinel_election_votes_needed(group);
    int voters = sentinel_forecast_count_voters(group);
    bool can_promote = sentinel_forecast_candidate(group, false, why);
    if (voters >= needed)
        return can_promote;
    buf_printf(why, "%s%" PRId64 " of the sentinels must vote but only %d can", can_promote ? "" : "; ",
               needed, voters);
    SENTINEL_EACH_IN(peer, group->peers) {
        if (peer->sdown_at)
            buf_printf(why, "; the sentinel %s:%d is down",
                       sentinel_address_host(group->sentinel, &peer->address), peer->address.port);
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
    SENTINEL_EACH_DATA_NODE(node, group) {
        if (node->report.is_basalt && (needs_proof || node->replconf_denied_at < node->link->opened_at))
            (void)sentinel_fencing_send(node, "FORECAST", why.ptr);
    }
    buf_deinit(&why);
}
