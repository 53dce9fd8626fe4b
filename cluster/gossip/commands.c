/* commands.c: the subcommands of CLUSTER about membership and ownership. Each validates everything before it changes
 * anything. Tools match the error texts, so they are those of Redis.
 *
 * ADDSLOTS, DELSLOTS and BUMPEPOCH are an operator's overrides, and take effect without a confirmed slot record
 * (moves.c). */
#include "cluster/gossip/describe.h"
#include "cluster/gossip/failover.h"
#include "cluster/gossip/health.h"
#include "cluster/gossip/moves.h"
#include "cluster/gossip/node.h"
#include "cluster/gossip/nodes_file.h"
#include "cluster/gossip/ownership.h"
#include "core/base/min_max.h"
#include "core/command/command_id.h"

#include <arpa/inet.h>
#include <inttypes.h>
#include <stdio.h>

/* Expands to the two arguments of "%.*s", for at most 128 bytes of a client's text. */
#define SHOWN(text) (int)MIN_OF((text).len, 128), (text).len ? (text).ptr : ""

/* Replies with an error if the condition holds, and returns the condition. */
#define REFUSES(r, condition, ...) ((condition) && (resp_errorf((r)->out, "ERR " __VA_ARGS__), true))

static bool has_extra_args(const struct gossip_request *r, int argc_max) {
    return REFUSES(r, r->argc > argc_max,
                   "unknown subcommand or wrong number of arguments for '%.*s'. Try CLUSTER HELP.",
                   SHOWN(r->argv[1]));
}

/* The node that the last argument names, or NULL after an error reply. */
static struct gossip_node *arg_node(const struct gossip *g, const struct gossip_request *r,
                                    const char *error) {
    struct bytes id = r->argv[r->argc - 1];
    struct gossip_node *node = gossip_node_find(g, id);
    bool is_known = node && (!(node->flags & NODE_HANDSHAKE) || r->id == COMMAND_CLUSTER_FORGET);
    return REFUSES(r, !is_known, "%s node %.*s", error, SHOWN(id)) ? NULL : node;
}

static bool arg_slot(const struct gossip_request *r, int at, unsigned *slot_out) {
    return !REFUSES(r, !slot_parse(r->argv[at], slot_out), "Invalid or out of range slot");
}

/* ---- membership ---- */

static bool normalize_ip(struct bytes text, char *ip_out) {
    struct in6_addr binary;
    snprintf(ip_out, BUS_IP_SIZE, "%.*s", SHOWN(text));
    int family = strchr(ip_out, ':') ? AF_INET6 : AF_INET;
    return strlen(ip_out) == text.len && inet_pton(family, ip_out, &binary) == 1 &&
           inet_ntop(family, &binary, ip_out, BUS_IP_SIZE);
}

static void run_meet(struct gossip *g, const struct gossip_request *r) {
    int64_t port, bus_port;
    if (has_extra_args(r, 5) ||
        REFUSES(r, !num_parse_int(r->argv[3], &port), "Invalid base port specified: %.*s", SHOWN(r->argv[3])))
        return;
    bus_port = (uint16_t)port + BUS_PORT_OFFSET;
    if (REFUSES(r, r->argc == 5 && !num_parse_int(r->argv[4], &bus_port), "Invalid bus port specified: %.*s",
                SHOWN(r->argv[4])))
        return;
    struct bus_address address =
        gossip_wire_address(g, (struct bus_address){.port = (uint16_t)port, .bus_port = (uint16_t)bus_port});
    bool is_valid = normalize_ip(r->argv[2], address.ip) && port > 0 && port <= UINT16_MAX && bus_port > 0 &&
                    bus_port <= UINT16_MAX;
    if (!REFUSES(r, !is_valid, "Invalid node address specified: %.*s:%" PRId64, SHOWN(r->argv[2]), port) &&
        !REFUSES(r, !gossip_node_meet(g, &address, NODE_MEET), "A cluster has at most %d nodes",
                 GOSSIP_NODES_MAX))
        resp_ok(r->out);
}

static void run_forget(struct gossip *g, const struct gossip_request *r) {
    if (gossip_node_find(g, r->argv[2]) || !gossip_is_banned(g, r->argv[2])) {
        struct gossip_node *node = arg_node(g, r, "Unknown");
        if (!node || REFUSES(r, node == g->myself, "I tried hard but I can't forget myself...") ||
            REFUSES(r, node == g->myself->primary, "Can't forget my master!"))
            return;
        gossip_ban(g, node->id, (uint64_t)g->settings.ban_s);
        gossip_node_remove(g, node);
    }
    resp_ok(r->out);
}

static void run_reset(struct gossip *g, const struct gossip_request *r) {
    struct gossip_node *me = g->myself;
    bool is_hard = r->argc == 3 && bytes_is_word(r->argv[2], "hard");
    if (has_extra_args(r, 3) ||
        REFUSES(r, r->argc == 3 && !is_hard && !bytes_is_word(r->argv[2], "soft"), "syntax error") ||
        REFUSES(r, !me->primary && r->has_keys,
                "CLUSTER RESET can't be called with master nodes containing keys"))
        return;
    if (me->primary)
        memset(&g->lost, 0xff, sizeof g->lost);
    if (me->primary || is_hard)
        gossip_random_id(g, me->shard_id);
    gossip_ownership_leave_shard(g);
    gossip_node_make_primary(g, me);
    gossip_slots_assign(g, gossip_node_slots(me), NULL);
    gossip_moves_clear(g);
    GOSSIP_EACH_NODE(node, g) {
        if (node != me)
            gossip_node_remove(g, node);
    }
    g->reset_count++;
    g->version++;
    g->bans.count = 0;
    g->down_until_ms = g->informed_ms = 0;
    g->manual = (struct gossip_manual_failover){0};
    if (is_hard) {
        g->current_epoch = g->last_vote_epoch = me->config_epoch = 0;
        gossip_node_rename(g, me, NULL);
    }
    gossip_log(g, LOGLEVEL_NOTICE, "The cluster state was reset; this node is %s", me->id);
    resp_ok(r->out);
}

static void run_replicate(struct gossip *g, const struct gossip_request *r) {
    struct gossip_node *me = g->myself, *node = arg_node(g, r, "Unknown");
    if (!node || REFUSES(r, node == me, "Can't replicate myself") ||
        REFUSES(r, gossip_is_replica(node), "I can only replicate a master, not a replica.") ||
        REFUSES(r, !me->primary && (me->slot_count != 0 || r->has_keys),
                "To set a master the node must be empty and without assigned slots."))
        return;
    gossip_ownership_follow(g, node, "requested by a client");
    resp_ok(r->out);
}

static void run_failover(struct gossip *g, const struct gossip_request *r) {
    const struct gossip_node *primary = g->myself->primary;
    enum gossip_failover_mode mode = FAILOVER_COORDINATED;
    if (r->argc == 3)
        mode = bytes_is_word(r->argv[2], "takeover") ? FAILOVER_TAKEOVER : FAILOVER_FORCE;
    if (has_extra_args(r, 3) ||
        REFUSES(r, mode == FAILOVER_FORCE && !bytes_is_word(r->argv[2], "force"), "syntax error") ||
        REFUSES(r, !primary, "You should send CLUSTER FAILOVER to a replica") ||
        REFUSES(r, mode == FAILOVER_COORDINATED && ((primary->flags & NODE_FAIL) || !primary->outbound),
                "Master is down or failed, please use CLUSTER FAILOVER FORCE"))
        return;
    gossip_failover_start(g, mode);
    resp_ok(r->out);
}

/* ---- slots ---- */

/* Parses slots (`step` 1) or ranges (2), which must all be unassigned or all be assigned. */
static bool arg_slots(const struct gossip *g, const struct gossip_request *r, int step, bool is_adding,
                      struct slot_set *slots) {
    unsigned first, last;
    if (REFUSES(r, r->argc % step != 0, "wrong number of arguments for 'cluster|%sslotsrange' command",
                is_adding ? "add" : "del"))
        return false;
    for (int i = 2; i < r->argc; i += step) {
        if (!arg_slot(r, i, &first) || !arg_slot(r, i + step - 1, &last) ||
            REFUSES(r, first > last, "start slot number %u is greater than end slot number %u", first, last))
            return false;
        for (unsigned slot = first; slot <= last; slot++) {
            if (REFUSES(r, is_adding == (g->owners[slot] != NULL), "Slot %u is already %s", slot,
                        is_adding ? "busy" : "unassigned") ||
                REFUSES(r, slot_set_has(slots, slot), "Slot %u specified multiple times", slot))
                return false;
            slot_set_add(slots, slot);
        }
    }
    return true;
}

static void run_edit_slots(struct gossip *g, const struct gossip_request *r) {
    bool is_adding = r->id == COMMAND_CLUSTER_ADDSLOTS || r->id == COMMAND_CLUSTER_ADDSLOTSRANGE;
    bool is_range = r->id == COMMAND_CLUSTER_ADDSLOTSRANGE || r->id == COMMAND_CLUSTER_DELSLOTSRANGE;
    struct slot_set slots = {0};
    if (!arg_slots(g, r, is_range ? 2 : 1, is_adding, &slots) ||
        REFUSES(r, is_adding && g->myself->primary, "Slots can only be added to a master"))
        return;
    SLOT_SET_EACH(slot, &slots) {
        gossip_slot_open(g, slot, g->migrating[slot], NULL);
        gossip_slot_assign(g, slot, is_adding ? g->myself : NULL);
    }
    resp_ok(r->out);
}

static void run_flushslots(struct gossip *g, const struct gossip_request *r) {
    if (REFUSES(r, r->has_keys, "DB must be empty to perform CLUSTER FLUSHSLOTS."))
        return;
    gossip_slots_assign(g, gossip_node_slots(g->myself), NULL);
    resp_ok(r->out);
}

static struct gossip_node *arg_primary(const struct gossip *g, const struct gossip_request *r,
                                       const char *error) {
    struct gossip_node *node = arg_node(g, r, error);
    return REFUSES(r, node && gossip_is_replica(node), "Target node is not a master") ? NULL : node;
}

static void open_slot(struct gossip *g, const struct gossip_request *r, unsigned slot, bool is_migrating) {
    if (REFUSES(r, is_migrating != (g->owners[slot] == g->myself), "I'm %s the owner of hash slot %u",
                is_migrating ? "not" : "already", slot))
        return;
    struct gossip_node *node = arg_primary(g, r, "I don't know about");
    if (!node)
        return;
    gossip_moves_open(g, slot, is_migrating ? node : NULL, is_migrating ? NULL : node);
    resp_ok(r->out);
}

static void hand_over_slot(struct gossip *g, const struct gossip_request *r, unsigned slot) {
    struct gossip_node *me = g->myself, *node = arg_primary(g, r, "Unknown");
    bool is_leaving = g->owners[slot] == me && node != me, is_imported = node == me && g->importing[slot];
    if (!node ||
        REFUSES(r, is_leaving && r->has_keys,
                "Can't assign hashslot %u to a different node while I still hold keys for this hash slot.",
                slot))
        return;
    resp_ok(r->out);
    if (is_imported) {
        struct slot_set slots = {0};
        slot_set_add(&slots, slot);
        gossip_moves_claim(g, &slots);
        return;
    }
    bool ends_move =
        g->migrating[slot] && node != me && !r->has_keys; /* the target's claim may have come first */
    gossip_moves_withdraw_claim(g, slot);
    gossip_slot_open(g, slot, r->has_keys && node == me ? g->migrating[slot] : NULL, g->importing[slot]);
    gossip_slot_assign(g, slot, node);
    is_leaving |= ends_move && slot_set_is_empty(&g->open);
    if (is_leaving && me->slot_count == 0 && g->settings.allows_migration)
        gossip_ownership_follow(g, node, "it was given our last slot");
}

static void run_setslot(struct gossip *g, const struct gossip_request *r) {
    struct bytes action = r->argv[3];
    unsigned slot;
    if (REFUSES(r, g->myself->primary, "Please use SETSLOT only with masters.") || !arg_slot(r, 2, &slot))
        return;
    if (r->argc == 5 && (bytes_is_word(action, "migrating") || bytes_is_word(action, "importing"))) {
        open_slot(g, r, slot, bytes_is_word(action, "migrating"));
    } else if (r->argc == 5 && bytes_is_word(action, "node")) {
        hand_over_slot(g, r, slot);
    } else if (r->argc == 4 && bytes_is_word(action, "stable")) {
        gossip_moves_withdraw_claim(g, slot);
        gossip_slot_open(g, slot, NULL, NULL);
        resp_ok(r->out);
    } else {
        resp_errorf(r->out, "ERR Invalid CLUSTER SETSLOT action or number of arguments. Try CLUSTER HELP");
    }
}

/* ---- epochs and the file ---- */

static void run_bumpepoch(struct gossip *g, const struct gossip_request *r) {
    bool is_bumped = gossip_ownership_bump_epoch(g);
    buf_printf(r->out->buf, "+%s %" PRIu64 "\r\n", is_bumped ? "BUMPED" : "STILL", g->myself->config_epoch);
}

static void run_set_config_epoch(struct gossip *g, const struct gossip_request *r) {
    int64_t epoch;
    if (REFUSES(r, !num_parse_int(r->argv[2], &epoch), "value is not an integer or out of range") ||
        REFUSES(r, epoch < 0, "Invalid config epoch specified: %" PRId64, epoch) ||
        REFUSES(r, g->node_count > 1,
                "The user can assign a config epoch only when the node does not know any other node.") ||
        REFUSES(r, g->myself->config_epoch != 0, "Node config epoch is already non-zero"))
        return;
    gossip_raise_epoch(g, &g->myself->config_epoch, (uint64_t)epoch);
    gossip_raise_epoch(g, &g->current_epoch, (uint64_t)epoch);
    resp_ok(r->out);
}

static void run_saveconfig(struct gossip *g, const struct gossip_request *r) {
    g->version++;
    resp_ok(r->out);
}

/* ---- queries about one node ---- */

static void run_myid(struct gossip *g, const struct gossip_request *r) {
    resp_bulk_cstr(r->out, r->id == COMMAND_CLUSTER_MYID ? g->myself->id : g->myself->shard_id);
}

static void run_count_failure_reports(struct gossip *g, const struct gossip_request *r) {
    const struct gossip_node *node = arg_node(g, r, "Unknown");
    if (node)
        resp_int(r->out, gossip_health_count_reports(g, node));
}

static void run_replicas(struct gossip *g, const struct gossip_request *r) {
    const struct gossip_node *primary = arg_node(g, r, "Unknown");
    if (!primary || REFUSES(r, gossip_is_replica(primary), "The specified node is not a master"))
        return;
    size_t lines = resp_defer(r->out), count = 0;
    GOSSIP_EACH_REPLICA(node, primary) {
        struct buf line = {0};
        gossip_put_node(g, node, r->is_tls ? GOSSIP_LINE_TLS : GOSSIP_LINE_PLAIN, &line);
        resp_bulk(r->out, buf_bytes(&line));
        buf_deinit(&line);
        count++;
    }
    resp_defer_array(r->out, lines, count);
}

void gossip_command(struct gossip *g, const struct gossip_request *request) {
    static void (*const handlers[])(struct gossip *, const struct gossip_request *) = {
        [COMMAND_CLUSTER_ADDSLOTS] = run_edit_slots,
        [COMMAND_CLUSTER_ADDSLOTSRANGE] = run_edit_slots,
        [COMMAND_CLUSTER_BUMPEPOCH] = run_bumpepoch,
        [COMMAND_CLUSTER_COUNT_FAILURE_REPORTS] = run_count_failure_reports,
        [COMMAND_CLUSTER_DELSLOTS] = run_edit_slots,
        [COMMAND_CLUSTER_DELSLOTSRANGE] = run_edit_slots,
        [COMMAND_CLUSTER_FAILOVER] = run_failover,
        [COMMAND_CLUSTER_FLUSHSLOTS] = run_flushslots,
        [COMMAND_CLUSTER_FORGET] = run_forget,
        [COMMAND_CLUSTER_INFO] = gossip_describe_info,
        [COMMAND_CLUSTER_LINKS] = gossip_describe_links,
        [COMMAND_CLUSTER_MEET] = run_meet,
        [COMMAND_CLUSTER_MYID] = run_myid,
        [COMMAND_CLUSTER_MYSHARDID] = run_myid,
        [COMMAND_CLUSTER_NODES] = gossip_describe_nodes,
        [COMMAND_CLUSTER_REPLICAS] = run_replicas,
        [COMMAND_CLUSTER_REPLICATE] = run_replicate,
        [COMMAND_CLUSTER_RESET] = run_reset,
        [COMMAND_CLUSTER_SAVECONFIG] = run_saveconfig,
        [COMMAND_CLUSTER_SET_CONFIG_EPOCH] = run_set_config_epoch,
        [COMMAND_CLUSTER_SETSLOT] = run_setslot,
        [COMMAND_CLUSTER_SHARDS] = gossip_describe_shards,
        [COMMAND_CLUSTER_SLAVES] = run_replicas,
        [COMMAND_CLUSTER_SLOTS] = gossip_describe_slots,
    };
    must(request->id < COUNT_OF(handlers) && handlers[request->id]);
    handlers[request->id](g, request);
}

/* DEBUG CLUSTERLINK KILL TO|FROM|ALL node|ALL */
static void kill_links(struct gossip *g, const struct gossip_request *r) {
    bool is_to = bytes_is_word(r->argv[3], "to"), is_from = bytes_is_word(r->argv[3], "from");
    const struct gossip_node *only = NULL;
    if (REFUSES(r, !bytes_is_word(r->argv[2], "kill"), "syntax error") ||
        REFUSES(r, !is_to && !is_from && !bytes_is_word(r->argv[3], "all"), "Unknown direction %.*s",
                SHOWN(r->argv[3])) ||
        (!bytes_is_word(r->argv[4], "all") && !(only = arg_node(g, r, "Unknown"))))
        return;
    GOSSIP_EACH_NODE(node, g) {
        if (only && node != only)
            continue;
        gossip_link_close(is_from ? NULL : node->outbound);
        gossip_link_close(is_to ? NULL : node->inbound);
    }
    resp_ok(r->out);
}

void gossip_debug(struct gossip *g, const struct gossip_request *r) {
    if (bytes_is_word(r->argv[1], "clusterlink"))
        kill_links(g, r);
    else if (bytes_is_word(r->argv[1], "internal_secret"))
        resp_int(r->out, keyhash_crc16(g->secret, BUS_ID_CHARS));
    else if (!REFUSES(r, !num_parse_int(r->argv[2], &g->dropped_type),
                      "value is not an integer or out of range"))
        resp_ok(r->out);
}

#undef SHOWN
#undef REFUSES
