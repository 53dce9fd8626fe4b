/* describe.c: read-only views of the state. Map values are bulk strings, also in RESP3. */
#include "cluster/sentinel/describe.h"

#include "cluster/sentinel/address.h"
#include "cluster/sentinel/election.h"
#include "cluster/sentinel/event.h"
#include "cluster/sentinel/failover.h"
#include "cluster/sentinel/fencing.h"
#include "cluster/sentinel/forecast.h"
#include "cluster/sentinel/group.h"
#include "cluster/sentinel/scripts.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/command/command_id.h"

#include <inttypes.h>

struct map {
    struct resp_out *out;
    int64_t now;
    size_t count;
};

static struct resp_out *put_key(struct map *map, const char *key) {
    map->count++;
    resp_bulk_cstr(map->out, key);
    return map->out;
}

/* A NULL value omits the field. */
static void put_text(struct map *map, const char *key, const char *value) {
    if (value)
        resp_bulk_cstr(put_key(map, key), value);
}

static void put_int(struct map *map, const char *key, int64_t value) {
    resp_bulk_int(put_key(map, key), value);
}

static void put_age(struct map *map, const char *key, int64_t at) {
    put_int(map, key, at ? map->now - at : 0);
}

static void put_flags(struct map *map, const struct sentinel_node *node) {
    const struct sentinel_group *group = node->group;
    bool is_primary = node->role == SENTINEL_PRIMARY;
    const struct {
        const char *name;
        bool is_set;
    } flags[] = {
        {"s_down", node->sdown_at != 0},
        {"o_down", is_primary && group->odown_at},
        {sentinel_role_name(node->role), true},
        {"disconnected", !sentinel_node_is_connected(node)},
        {"master_down", node->sees_primary_down},
        {"failover_in_progress", is_primary && group->failover.phase != FAILOVER_NONE},
        {"promoted", node == group->failover.promoted},
        {"reconf_sent", node->reconf == RECONF_SENT},
        {"reconf_inprog", node->reconf == RECONF_SYNCING},
        {"reconf_done", node->reconf == RECONF_DONE},
        {"force_failover", is_primary && group->failover.kind >= FAILOVER_MANUAL},
        {"script_kill_sent", node->is_script_kill_sent},
        {"master_reboot", is_primary && group->reboot_down_after_ms && node->rebooted_at},
    };
    struct buf text = {0};
    for (size_t i = 0; i < COUNT_OF(flags); i++)
        if (flags[i].is_set)
            buf_printf(&text, "%s%s", text.len ? "," : "", flags[i].name);
    resp_bulk(put_key(map, "flags"), buf_bytes(&text));
    buf_deinit(&text);
}

static void put_common(struct map *map, const struct sentinel_node *node) {
    const struct sentinel_group *group = node->group;
    struct buf name = {0};
    sentinel_put_node_name(node, &name);
    resp_bulk(put_key(map, "name"), buf_bytes(&name));
    buf_deinit(&name);
    put_text(map, "ip", sentinel_address_host(group->sentinel, &node->address));
    put_int(map, "port", node->address.port);
    put_text(map, "runid", node->id);
    put_flags(map, node);
    put_int(map, "link-pending-commands", (int64_t)node->link->pending.count);
    put_int(map, "link-refcount", node->link->refcount);
    if (node->role == SENTINEL_PRIMARY && group->failover.phase != FAILOVER_NONE)
        put_text(map, "failover-state", sentinel_failover_phase_name(group->failover.phase));
    put_age(map, "last-ping-sent", node->link->unanswered_at);
    put_age(map, "last-ok-ping-reply", node->link->ping_ok_at);
    put_age(map, "last-ping-reply", node->link->ping_reply_at);
    if (node->sdown_at)
        put_age(map, "s-down-time", node->sdown_at);
    if (node->role == SENTINEL_PRIMARY && group->odown_at)
        put_age(map, "o-down-time", group->odown_at);
    put_int(map, "down-after-milliseconds", group->down_after_ms);
    if (node->role == SENTINEL_PEER)
        return;
    put_age(map, "info-refresh", node->report.received_at);
    put_text(map, "role-reported", node->report.is_primary ? "master" : "slave");
    put_age(map, "role-reported-time", node->report.role_at);
}

static void put_primary(struct map *map, const struct sentinel_group *group) {
    put_int(map, "config-epoch", group->config_epoch);
    put_int(map, "num-slaves", (int64_t)group->replicas.count);
    put_int(map, "num-other-sentinels", (int64_t)group->peers.count);
    put_int(map, "quorum", group->quorum);
    put_int(map, "failover-timeout", group->failover_timeout_ms);
    put_int(map, "parallel-syncs", group->parallel_syncs);
    put_text(map, "notification-script", group->notification_script);
    put_text(map, "client-reconfig-script", group->reconfig_script);
    struct buf why = {0};
    if (!sentinel_forecast(group, &why))
        resp_bulk(put_key(map, "failover-refusal"), buf_bytes(&why));
    buf_deinit(&why);
}

static void put_replica(struct map *map, const struct sentinel_report *report) {
    put_int(map, "master-link-down-time", report->link_down_ms);
    put_text(map, "master-link-status", report->is_link_up ? "ok" : "err");
    put_text(map, "master-host", report->upstream.host[0] ? report->upstream.host : "?");
    put_int(map, "master-port", report->upstream.port);
    put_int(map, "slave-priority", report->priority);
    put_int(map, "slave-repl-offset", report->offset);
    put_int(map, "replica-announced", report->is_announced);
}

static void put_peer_fields(struct map *map, const struct sentinel_node *peer) {
    put_age(map, "last-hello-message", peer->hello_at ? peer->hello_at : peer->report.role_at);
    put_text(map, "voted-leader", peer->vote.leader[0] ? peer->vote.leader : "?");
    put_int(map, "voted-leader-epoch", peer->vote.epoch);
}

void sentinel_describe_node(const struct sentinel_node *node, struct resp_out *out) {
    struct map map = {out, node->group->sentinel->now, 0};
    size_t mark = resp_defer(out);
    put_common(&map, node);
    switch (node->role) {
    case SENTINEL_PRIMARY: put_primary(&map, node->group); break;
    case SENTINEL_REPLICA: put_replica(&map, &node->report); break;
    case SENTINEL_PEER: put_peer_fields(&map, node); break;
    }
    resp_defer_map(out, mark, map.count);
}

void sentinel_describe_nodes(struct sentinel_group *group, const struct sentinel_request *r) {
    const struct sentinel_nodes *nodes =
        r->id == COMMAND_SENTINEL_SENTINELS ? &group->peers : &group->replicas;
    size_t mark = resp_defer(r->out), count = 0;
    for (size_t i = 0; i < nodes->count; i++) {
        if (nodes->items[i]->report.is_announced) {
            sentinel_describe_node(nodes->items[i], r->out);
            count++;
        }
    }
    resp_defer_array(r->out, mark, count);
}

void sentinel_describe_info_cache(const struct sentinel_group *group, struct resp_out *out) {
    resp_array(out, 1 + group->replicas.count);
    SENTINEL_EACH_DATA_NODE(node, group) {
        resp_array(out, 2);
        resp_int(out, node->report.received_at ? group->sentinel->now - node->report.received_at : 0);
        if (node->report.received_at)
            resp_bulk(out, buf_bytes(&node->report.text));
        else
            resp_null(out);
    }
}

void sentinel_describe_scripts(struct sentinel *s, const struct sentinel_request *r) {
    resp_array(r->out, s->script_count);
    for (size_t i = 0; i < s->script_count; i++) {
        const struct sentinel_script *script = &s->scripts[i];
        struct map map = {r->out, s->now, 0};
        size_t mark = resp_defer(r->out);
        size_t argv_mark = resp_defer(put_key(&map, "argv")), argc = 0;
        for (; script->argv[argc]; argc++)
            resp_bulk_cstr(r->out, script->argv[argc]);
        resp_defer_array(r->out, argv_mark, argc);
        put_text(&map, "flags", script->pid ? "running" : "scheduled");
        put_int(&map, "pid", script->pid);
        if (script->pid)
            put_age(&map, "run-time", script->start_at);
        else
            put_int(&map, "run-delay", MAX_OF(script->start_at - s->now, 0));
        put_int(&map, "retry-num", script->attempts);
        resp_defer_map(r->out, mark, map.count);
    }
}

/* Without min-replicas-to-ack, the reply is Redis's, which counts only sentinels. */
bool sentinel_describe_quorum(const struct sentinel_group *group, struct buf *text) {
    struct buf why = {0};
    bool has_acks = group->primary->report.acceptor.needed != 0 || sentinel_fencing_is_needed(group);
    bool is_refused = has_acks && !sentinel_forecast(group, &why);
    int usable = sentinel_forecast_count_voters(group);
    bool has_quorum = usable >= group->quorum;
    bool has_majority = usable >= sentinel_election_majority(group);
    if (has_quorum && has_majority && is_refused)
        buf_printf(text, "NOGOODSLAVE %d usable Sentinels. A failover would not succeed: %.*s", usable,
                   (int)why.len, why.ptr);
    else if (has_quorum && has_majority)
        buf_printf(text, "OK %d usable Sentinels. Quorum and failover authorization can be reached", usable);
    else
        buf_printf(
            text, "NOQUORUM %d usable Sentinels. %s%s%s", usable,
            has_quorum ? "" : "Not enough available Sentinels to reach the specified quorum for this master",
            has_quorum || has_majority ? "" : ". ",
            has_majority ? ""
                         : "Not enough available Sentinels to reach the majority and authorize a failover");
    buf_deinit(&why);
    return has_quorum && has_majority && !is_refused;
}

void sentinel_put_groups(const struct sentinel *s, struct buf *text) {
    for (size_t i = 0; i < s->group_count; i++) {
        const struct sentinel_group *group = s->groups[i];
        const struct sentinel_address *address = &group->primary->address;
        buf_printf(text,
                   "group%zu:name=%s,address=%s:%d,ok_replicas=%d,ok_sentinels=%d,epoch=%" PRId64
                   ",ping_ms=%" PRId64 ",quorum=%" PRId64 ",down_after=%" PRId64 ",timeout=%" PRId64
                   ",syncs=%" PRId64 ",message=",
                   i, group->name, sentinel_address_host(s, address), address->port,
                   sentinel_nodes_count_up(&group->replicas), sentinel_nodes_count_up(&group->peers) + 1,
                   group->config_epoch, s->now - group->primary->link->ping_ok_at, group->quorum,
                   group->down_after_ms, group->failover_timeout_ms, group->parallel_syncs);
        bool can_elect = sentinel_describe_quorum(group, text);
        buf_printf(text, ",can_elect=%d\r\n", can_elect);
    }
}

void sentinel_put_info(const struct sentinel *s, struct buf *text) {
    buf_printf(text, "sentinel_masters:%zu\r\n", s->group_count);
    buf_printf(text, "sentinel_tilt:%d\r\n", s->tilt_at != 0);
    buf_printf(text, "sentinel_tilt_since_seconds:%" PRId64 "\r\n",
               s->tilt_at ? (s->now - s->tilt_at) / MS_PER_S : -1);
    buf_printf(text, "sentinel_total_tilt:%" PRId64 "\r\n", s->tilt_count);
    buf_printf(text, "sentinel_running_scripts:%zu\r\n", sentinel_scripts_running(s));
    buf_printf(text, "sentinel_scripts_queue_length:%zu\r\n", s->script_count);
    buf_printf(text, "sentinel_simulate_failure_flags:%u\r\n", s->crash_points);
    for (size_t i = 0; i < s->group_count; i++) {
        const struct sentinel_group *group = s->groups[i];
        const struct sentinel_address *address = &group->primary->address;
        const char *status = group->odown_at ? "odown" : group->primary->sdown_at ? "sdown" : "ok";
        buf_printf(text, "master%zu:name=%s,status=%s,address=%s:%d,slaves=%zu,sentinels=%zu\r\n", i,
                   group->name, status, sentinel_address_host(s, address), address->port,
                   group->replicas.count, group->peers.count + 1);
    }
    for (size_t i = 0; i < s->group_count; i++) {
        struct buf why = {0};
        bool is_possible = sentinel_forecast(s->groups[i], &why);
        buf_printf(text, "failover%zu:name=%s,possible=%d", i, s->groups[i]->name, is_possible);
        if (!is_possible)
            buf_printf(text, ",refusal=%.*s", (int)why.len, why.ptr);
        BUF_PUT_LIT(text, "\r\n");
        buf_deinit(&why);
    }
}
