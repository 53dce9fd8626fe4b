/* shard_ports.c: the topology of shard ports: one healthy primary per shard, each with one range of slots.
 *
 * It follows from the configuration alone. The announced host is the address that the client has connected to, so it
 * is reachable whatever `bind` says.
 *
 * The ports listen on the addresses of `bind`. Replicas and sentinels belong on the main port. A shard port runs
 * commands with keys in several slots, but most cluster clients refuse to send them. */
#include "shards/request/slots/shard_ports.h"

#include "core/command/command_id.h"
#include "core/config/sections/basalt.h"
#include "core/config/sections/cluster.h"
#include "core/config/sections/network.h"
#include "core/config/sections/tls.h"
#include "shards/request/inflight/port_request.h"
#include "shards/runtime/server.h"

#include <stdio.h>

struct topology {
    const struct server *server;
    const struct config *config;
    struct bytes host;
    unsigned myself;
};

struct port_node {
    char id[RUN_ID_CHARS + 1];
    int port;
    unsigned first_slot;
    unsigned last_slot;
};

static struct bytes announced_host(const struct config *config, const struct conn *conn) {
    if (config_cluster(config)->cluster_announce_ip && config_cluster(config)->cluster_announce_ip[0])
        return bytes_cstr(config_cluster(config)->cluster_announce_ip);
    const char *colon = strrchr(conn->laddr, ':');
    size_t bracket = conn->laddr[0] == '[';
    return bytes_of(conn->laddr + bracket, colon ? (size_t)(colon - conn->laddr) - 2 * bracket : 0);
}

void shard_ports_put_moved(const struct shard *shard, const struct conn *conn, unsigned slot,
                           struct buf *error) {
    struct bytes host = announced_host(shard->engine.config, conn);
    buf_printf(error, "MOVED %u %.*s:%d", slot, (int)host.len, host.ptr,
               shard_ports_port(shard->engine.config, shard_of_slot(shard->server, slot)));
}

static struct port_node node_of(const struct topology *t, unsigned index) {
    unsigned count = t->server->shard_count;
    must(t->server->placement.kind == PLACEMENT_RANGES);
    struct port_node node = {
        .port = shard_ports_port(t->config, index),
        .first_slot = (index * KEYHASH_SLOT_COUNT + count - 1) / count,
        .last_slot = ((index + 1) * KEYHASH_SLOT_COUNT - 1) / count,
    };
    snprintf(node.id, sizeof node.id, "%04x%.36s", (uint16_t)index, t->server->run_id);
    return node;
}

static void reply_myid(const struct topology *t, struct resp_out *out) {
    struct port_node node = node_of(t, t->myself);
    resp_bulk_cstr(out, node.id);
}

static void reply_myshardid(const struct topology *t, struct resp_out *out) {
    struct port_node node = node_of(t, t->myself);
    node.id[0] = 'f'; /* so that it differs from every node's ID */
    resp_bulk_cstr(out, node.id);
}

static void reply_links(const struct topology *t, struct resp_out *out) {
    (void)t;
    resp_array(out, 0);
}

static void reply_info(const struct topology *t, struct resp_out *out) {
    unsigned count = t->server->shard_count;
    struct buf text;
    buf_init(&text);
    buf_printf(
        &text,
        "cluster_state:ok\r\ncluster_slots_assigned:16384\r\ncluster_slots_ok:16384\r\n"
        "cluster_slots_pfail:0\r\ncluster_slots_fail:0\r\ncluster_known_nodes:%u\r\ncluster_size:%u\r\n"
        "cluster_current_epoch:%u\r\ncluster_my_epoch:%u\r\n"
        "cluster_stats_messages_sent:0\r\ncluster_stats_messages_received:0\r\n",
        count, count, count, t->myself + 1);
    resp_verbatim(out, "txt", buf_bytes(&text));
    buf_deinit(&text);
}

static void reply_nodes(const struct topology *t, struct resp_out *out) {
    struct buf text;
    buf_init(&text);
    for (unsigned i = 0; i < t->server->shard_count; i++) {
        struct port_node node = node_of(t, i);
        buf_printf(&text, "%s %.*s:%d@0 %smaster - 0 0 %u connected %u-%u\n", node.id, (int)t->host.len,
                   t->host.ptr, node.port, i == t->myself ? "myself," : "", i + 1, node.first_slot,
                   node.last_slot);
    }
    resp_verbatim(out, "txt", buf_bytes(&text));
    buf_deinit(&text);
}

static void reply_slots(const struct topology *t, struct resp_out *out) {
    resp_array(out, t->server->shard_count);
    for (unsigned i = 0; i < t->server->shard_count; i++) {
        struct port_node node = node_of(t, i);
        resp_array(out, 3);
        resp_int(out, node.first_slot);
        resp_int(out, node.last_slot);
        resp_array(out, 4);
        resp_bulk(out, t->host);
        resp_int(out, node.port);
        resp_bulk_cstr(out, node.id);
        resp_map(out, 0);
    }
}

static void reply_shards(const struct topology *t, struct resp_out *out) {
    resp_array(out, t->server->shard_count);
    for (unsigned i = 0; i < t->server->shard_count; i++) {
        struct port_node node = node_of(t, i);
        resp_map(out, 2);
        resp_bulk_cstr(out, "slots");
        resp_array(out, 2);
        resp_int(out, node.first_slot);
        resp_int(out, node.last_slot);
        resp_bulk_cstr(out, "nodes");
        resp_array(out, 1);
        resp_map(out, 7);
        resp_pair(out, "id", bytes_cstr(node.id));
        resp_pair_int(out, shard_ports_is_tls(t->config) ? "tls-port" : "port", node.port);
        resp_pair(out, "ip", t->host);
        resp_pair(out, "endpoint", t->host);
        resp_pair(out, "role", BYTES_LIT("master"));
        resp_pair_int(out, "replication-offset", 0);
        resp_pair(out, "health", BYTES_LIT("online"));
    }
}

void shard_ports_describe(struct exec *x) {
    static const struct {
        enum command_id id;
        void (*reply)(const struct topology *t, struct resp_out *out);
    } replies[] = {
        {COMMAND_CLUSTER_INFO, reply_info},           {COMMAND_CLUSTER_MYID, reply_myid},
        {COMMAND_CLUSTER_NODES, reply_nodes},         {COMMAND_CLUSTER_SHARDS, reply_shards},
        {COMMAND_CLUSTER_SLOTS, reply_slots},         {COMMAND_CLUSTER_LINKS, reply_links},
        {COMMAND_CLUSTER_MYSHARDID, reply_myshardid},
    };
    const struct shard *shard = x->host;
    for (size_t i = 0; i < COUNT_OF(replies) && port_request_is_running(shard); i++) {
        if (replies[i].id != x->command->id)
            continue;
        const struct reply_to *to = &shard->run->request->to;
        const struct config *config = x->engine->config;
        replies[i].reply(
            &(struct topology){shard->server, config, announced_host(config, to->conn), to->coordinator},
            x->out);
        return;
    }
    shard_ports_refuse(x);
}

void shard_ports_refuse(struct exec *x) {
    if (port_request_is_running(x->host))
        resp_errorf(x->out, "ERR Command '%s' is not supported on a shard port", x->command->fullname);
    else
        resp_err(x->out, REPLY_ERR_CLUSTER_OFF);
}

bool shard_ports_is_tls(const struct config *config) {
    return config_tls(config)->tls_cluster || (config_tls(config)->tls_port && !config_network(config)->port);
}

int shard_ports_main_port(const struct config *config) {
    return shard_ports_is_tls(config) ? config_tls(config)->tls_port : config_network(config)->port;
}

int shard_ports_port(const struct config *config, unsigned index) {
    return (config_basalt(config)->shard_port_base ? config_basalt(config)->shard_port_base
                                                   : shard_ports_main_port(config) + 1) +
           (int)index;
}
