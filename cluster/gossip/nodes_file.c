/* nodes_file.c: reads and writes nodes.conf. It has one line per node, then the epochs, as in Redis:
 *
 *   ID IP:PORT@BUS[,HOSTNAME[,KEY=VALUE...]] FLAGS PRIMARY|- PING PONG EPOCH connected|disconnected [SLOTS...]
 *   vars currentEpoch N lastVoteEpoch N [meeting ID]... [slotMoves TEXT]
 *
 * SLOTS are `5`, `0-5460`, `[5->-ID]` (migrating) or `[5-<-ID]` (importing). A line may refer to a later one, so the
 * first pass only creates the nodes, and the second relates them. Redis and Valkey skip
 * meeting (NODE_MEET) and slotMoves (moves_record.c).
 *
 * If the vars line is missing or may be truncated, the node assumes that it has voted in the highest epoch that the
 * file shows. Otherwise it could vote twice in that epoch. */
#include "cluster/gossip/nodes_file.h"

#include "cluster/gossip/moves.h"
#include "cluster/gossip/node.h"

#include <inttypes.h>

static const struct {
    unsigned flag;
    const char *name;
} flag_names[] = {
    {NODE_MYSELF, "myself"},
    {NODE_PRIMARY, "master"},
    {NODE_REPLICA, "slave"},
    {NODE_PFAIL, "fail?"},
    {NODE_FAIL, "fail"},
    {NODE_HANDSHAKE, "handshake"},
    {NODE_NO_ADDRESS, "noaddr"},
    {NODE_NO_FAILOVER, "nofailover"},
    {0, "noflags"},
};

/* ---- writing ---- */

static void put_slots(const struct gossip *g, const struct gossip_node *node, struct buf *text) {
    SLOT_SET_EACH(slot, gossip_node_slots(node)) {
        unsigned last = slot_set_range_last(node->slots, slot);
        buf_printf(text, " %u", slot);
        if (last != slot)
            buf_printf(text, "-%u", last);
        slot = last;
    }
    if (node != g->myself || gossip_is_replica(node))
        return;
    SLOT_SET_EACH(slot, &g->open) {
        if (g->migrating[slot])
            buf_printf(text, " [%u->-%s]", slot, g->migrating[slot]->id);
        else
            buf_printf(text, " [%u-<-%s]", slot, g->importing[slot]->id);
    }
}

void gossip_put_node(const struct gossip *g, const struct gossip_node *node, enum gossip_line kind,
                     struct buf *text) {
    bool is_file = kind == GOSSIP_LINE_FILE;
    int port = is_file ? node->address.port : gossip_client_port(node, kind == GOSSIP_LINE_TLS);
    char separator = ' ';
    buf_printf(text, "%s %s:%d@%d%s", node->id, node->address.ip, port, node->address.bus_port,
               is_file || node->hostname.len != 0 ? "," : "");
    buf_put_bytes(text, buf_bytes(&node->hostname));
    if (is_file)
        buf_printf(text, ",tls-port=%d,shard-id=%s", node->address.tls_port, node->shard_id);
    if (is_file && node->nodename.len != 0)
        buf_printf(text, ",nodename=%.*s", (int)node->nodename.len, node->nodename.ptr);
    for (size_t i = 0; i < COUNT_OF(flag_names); i++) {
        if (node->flags & flag_names[i].flag) {
            buf_printf(text, "%c%s", separator, flag_names[i].name);
            separator = ',';
        }
    }
    buf_printf(text, " %s %" PRId64 " %" PRId64 " %" PRIu64 " %s", node->primary ? node->primary->id : "-",
               gossip_wall_ms(g, node->ping_ms), gossip_wall_ms(g, node->pong_ms),
               gossip_primary_of(node)->config_epoch,
               node->outbound || node == g->myself ? "connected" : "disconnected");
    put_slots(g, node, text);
}

void gossip_export(const struct gossip *g, struct buf *text) {
    GOSSIP_EACH_NODE(node, g) {
        if (node->flags & NODE_HANDSHAKE)
            continue;
        gossip_put_node(g, node, GOSSIP_LINE_FILE, text);
        buf_put_char(text, '\n');
    }
    buf_printf(text, "vars currentEpoch %" PRIu64 " lastVoteEpoch %" PRIu64, g->current_epoch,
               g->last_vote_epoch);
    GOSSIP_EACH_NODE(node, g) {
        if ((node->flags & (NODE_MEET | NODE_HANDSHAKE)) == NODE_MEET)
            buf_printf(text, " meeting %s", node->id);
    }
    struct buf moves = {0};
    gossip_moves_put(g, gossip_is_replica(g->myself), &moves);
    if (moves.len != 0)
        buf_printf(text, " slotMoves %.*s", (int)moves.len, moves.ptr);
    buf_put_char(text, '\n');
    buf_deinit(&moves);
}

/* ---- reading ---- */

struct loader {
    struct gossip *gossip;
    bool has_myself, has_epochs;
    struct bytes moves;
};

static bool parse_port(struct bytes text, uint16_t *port_out) {
    int64_t port = 0;
    bool is_valid = num_parse_range(text, 0, UINT16_MAX, &port);
    *port_out = (uint16_t)port;
    return is_valid;
}

static bool parse_flags(struct bytes text, unsigned *flags_out) {
    *flags_out = 0;
    do {
        struct bytes name = bytes_take_field(&text, ',');
        size_t i = 0;
        while (!bytes_is_word(name, flag_names[i].name))
            if (++i == COUNT_OF(flag_names))
                return false;
        *flags_out |= flag_names[i].flag;
    } while (text.len != 0);
    return !(*flags_out & NODE_HANDSHAKE) && (~*flags_out & (NODE_PRIMARY | NODE_REPLICA));
}

/* Unknown keys belong to other servers and are dropped. */
static bool parse_attribute(struct gossip *g, struct gossip_node *node, struct bytes value) {
    struct bytes key = bytes_take_field(&value, '=');
    if (bytes_is_word(key, "tls-port"))
        return parse_port(value, &node->address.tls_port);
    if (bytes_is_word(key, "tcp-port")) {
        node->address.tls_port = node->address.port;
        return parse_port(value, &node->address.port);
    }
    if (bytes_is_word(key, "nodename") && bus_is_name(value))
        gossip_node_set_name(g, &node->nodename, value);
    if (bytes_is_word(key, "shard-id")) {
        if (!bus_is_id(value))
            return false;
        memcpy(node->shard_id, value.ptr, value.len);
        node->is_shard_id_invented = false;
    }
    return true;
}

static bool parse_address(struct gossip *g, struct gossip_node *node, struct bytes text) {
    struct bytes bus_port = bytes_take_field(&text, ','), hostname = bytes_take_field(&text, ',');
    struct bytes endpoint = bytes_take_field(&bus_port, '@');
    const char *colon = endpoint.len != 0 ? memrchr(endpoint.ptr, ':', endpoint.len) : NULL;
    size_t ip_len = colon ? (size_t)(colon - endpoint.ptr) : 0;
    if (!colon || !bus_is_ip(bytes_of(endpoint.ptr, ip_len)) || !bus_is_name(hostname))
        return false;
    memcpy(node->address.ip, endpoint.ptr, ip_len);
    gossip_node_set_name(g, &node->hostname, hostname);
    bool is_valid = parse_port(bytes_of(colon + 1, endpoint.len - ip_len - 1), &node->address.port);
    node->address.bus_port = (uint16_t)(node->address.port + BUS_PORT_OFFSET);
    if (text.len == 0 || !memmem(text.ptr, text.len, "-port=", strlen("-port="))) /* a file of Redis 7.0 */
        node->address = gossip_wire_address(g, node->address);
    while (is_valid && text.len != 0)
        is_valid = parse_attribute(g, node, bytes_take_field(&text, ','));
    return is_valid && (bus_port.len == 0 || parse_port(bus_port, &node->address.bus_port));
}

static const char *load_epochs(struct loader *l, struct bytes line) {
    bool has_current = false, has_vote = false;
    while (line.len != 0) {
        struct bytes name = bytes_take_field(&line, ' '), value = bytes_take_field(&line, ' ');
        if (bytes_is_word(name, "currentEpoch"))
            has_current = num_parse_uint(value, &l->gossip->current_epoch);
        else if (bytes_is_word(name, "lastVoteEpoch"))
            has_vote = num_parse_uint(value, &l->gossip->last_vote_epoch);
        else if (bytes_is_word(name, "meeting") && gossip_node_find(l->gossip, value))
            gossip_node_find(l->gossip, value)->flags |= NODE_MEET;
        else if (bytes_is_word(name, "slotMoves"))
            l->moves = value;
    }
    l->has_epochs = has_current && has_vote;
    return l->has_epochs ? NULL : "invalid epochs";
}

static const char *load_node(struct loader *l, struct bytes line) {
    struct gossip *g = l->gossip;
    struct bytes id = bytes_take_field(&line, ' ');
    if (bytes_is_word(id, "vars"))
        return load_epochs(l, line);
    struct bytes address = bytes_take_field(&line, ' ');
    unsigned flags;
    if (!bus_is_id(id) || gossip_node_find(g, id))
        return "invalid or repeated node ID";
    if (!parse_flags(bytes_take_field(&line, ' '), &flags) ||
        ((flags & NODE_MYSELF) && (l->has_myself || (flags & NODE_FAILING))))
        return "invalid flags";
    struct gossip_node *node = flags & NODE_MYSELF ? g->myself : gossip_node_add(g, id.ptr, 0);
    if (!node)
        return "too many nodes";
    gossip_node_rename(g, node, id.ptr);
    l->has_myself |= node == g->myself;
    node->flags = flags & NODE_REPLICA ? flags : flags | NODE_PRIMARY;
    node->failed_ms = g->now_ms;
    return parse_address(g, node, address) ? NULL : "invalid address";
}

static bool load_open_slot(struct gossip *g, struct bytes text) {
    unsigned slot;
    if (!slot_parse(bytes_take_field(&text, '-'), &slot))
        return false;
    struct bytes arrow = bytes_take_field(&text, '-');
    struct gossip_node *peer = gossip_node_find(g, bytes_take_field(&text, ']'));
    bool is_migrating = bytes_is_word(arrow, ">");
    gossip_slot_open(g, slot, is_migrating ? peer : NULL, is_migrating ? NULL : peer);
    return peer && text.len == 0 && (is_migrating || bytes_is_word(arrow, "<"));
}

static bool load_slots(struct gossip *g, struct gossip_node *node, struct bytes text) {
    unsigned first, last;
    if (bytes_take_prefix(&text, "["))
        return node == g->myself && load_open_slot(g, text);
    struct bytes rest = text, start = bytes_take_field(&rest, '-');
    if (gossip_is_replica(node) || !slot_parse(start, &first) || !slot_parse(rest.ptr ? rest : start, &last))
        return false;
    for (unsigned slot = first; slot <= last; slot++) {
        if (g->owners[slot])
            return false;
        gossip_slot_assign(g, slot, node);
    }
    return first <= last;
}

static const char *load_relations(struct loader *l, struct bytes line) {
    enum { ID, ADDRESS, FLAGS, PRIMARY, PING, PONG, EPOCH, LINK, FIELD_COUNT };
    struct gossip *g = l->gossip;
    struct bytes fields[FIELD_COUNT];
    int64_t unused;
    for (size_t i = 0; i < FIELD_COUNT; i++)
        fields[i] = bytes_take_field(&line, ' ');
    struct gossip_node *node = gossip_node_find(g, fields[ID]),
                       *primary = gossip_node_find(g, fields[PRIMARY]);
    if (!node) /* the vars line */
        return NULL;
    if (primary ? primary == node || !gossip_is_replica(node)
                : !bytes_is_word(fields[PRIMARY], "-") || (node == g->myself && gossip_is_replica(node)))
        return "invalid primary";
    if (!num_parse_int(fields[PING], &unused) || !num_parse_int(fields[PONG], &unused) ||
        !num_parse_uint(fields[EPOCH], &node->config_epoch))
        return "invalid number";
    if (!bytes_is_word(fields[LINK], "connected") && !bytes_is_word(fields[LINK], "disconnected"))
        return "invalid link state";
    gossip_raise_epoch(g, &g->current_epoch, node->config_epoch);
    if (primary)
        gossip_node_make_replica(g, node, primary);
    if (primary && node != g->myself)
        node->config_epoch = 0; /* a replica's line shows its primary's epoch */
    while (line.len != 0)
        if (!load_slots(g, node, bytes_take_field(&line, ' ')))
            return "invalid or repeated slots";
    return NULL;
}

static bool load_lines(struct loader *l, struct bytes text,
                       const char *(*load)(struct loader *, struct bytes), struct buf *error_out) {
    for (size_t number = 1; text.len != 0; number++) {
        struct bytes line = bytes_take_field(&text, '\n');
        line.len -= line.len != 0 && line.ptr[line.len - 1] == '\r';
        const char *error = line.len != 0 ? load(l, line) : NULL;
        if (error) {
            buf_printf(error_out, "line %zu: %s", number, error);
            return false;
        }
    }
    return true;
}

bool gossip_load(struct gossip *g, struct bytes text, struct buf *error_out) {
    struct loader l = {.gossip = g};
    if (text.len == 0) /* Redis creates an empty file to lock it */
        return true;
    if (!load_lines(&l, text, load_node, error_out))
        return false;
    /* A script may drop the last newline. After the vars line, which is last, only digits of the last vote's epoch can
     * be missing; without that line, slots and nodes may be. */
    bool has_newline = text.ptr[text.len - 1] == '\n';
    if (!l.has_myself || (!has_newline && !l.has_epochs)) {
        buf_printf(error_out, "%s", l.has_myself ? "the end is missing" : "no node has the flag myself");
        return false;
    }
    g->is_restarting = g->node_count > 1;
    if (!load_lines(&l, text, load_relations, error_out))
        return false;
    if (!gossip_moves_load(g, l.moves)) {
        BUF_PUT_LIT(error_out, "invalid slotMoves");
        return false;
    }
    if (!l.has_epochs || !has_newline) /* this node may have voted in any epoch that the file shows */
        g->last_vote_epoch = g->current_epoch;
    if (!l.has_epochs) {
        gossip_log(g, LOGLEVEL_WARNING,
                   "The cluster configuration has no vars line: it is the output of CLUSTER NODES, or was "
                   "truncated.");
    }
    return true;
}
