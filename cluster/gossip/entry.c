/* entry.c: the life cycle, the order of work in a tick and a flush, and the exchange with the server that holds the
 * data. */
#include "cluster/gossip/failover.h"
#include "cluster/gossip/fencing.h"
#include "cluster/gossip/forecast.h"
#include "cluster/gossip/handover.h"
#include "cluster/gossip/health.h"
#include "cluster/gossip/heartbeat.h"
#include "cluster/gossip/link.h"
#include "cluster/gossip/moves.h"
#include "cluster/gossip/node.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/cluster.h"
#include "core/config/sections/network.h"
#include "core/config/sections/replication.h"
#include "core/config/sections/tls.h"

#include <stdio.h>

enum { TICK_MS = 100, FAILOVER_TICK_MS = 10, FAILOVER_MS = 2000 };

struct gossip *gossip_new(const struct gossip_options *options) {
    struct gossip *g = mem_zalloc(sizeof *g);
    g->env = options->env;
    g->ctx = options->ctx;
    g->now_ms = options->now_ms;
    g->bus_port = options->bus_port;
    g->settings.is_tls = options->is_tls;
    g->dropped_type = -1;
    memcpy(g->secret, options->secret, BUS_ID_CHARS);
    rng_init(&g->rng, options->seed);
    g->hash_seed = rng_next(&g->rng);
    link_init_head(&g->pending_links);
    link_init_head(&g->anonymous_links);
    g->myself = gossip_node_add(g, NULL, NODE_MYSELF | NODE_PRIMARY);
    return g;
}

void gossip_disconnect(struct gossip *g) {
    GOSSIP_EACH_NODE(node, g) {
        gossip_link_close(node->outbound);
        gossip_link_close(node->inbound);
    }
    gossip_link_close_anonymous(g, INT64_MAX);
    gossip_link_flush_all(g);
}

void gossip_free(struct gossip *g) {
    gossip_disconnect(g);
    GOSSIP_EACH_NODE(node, g) {
        gossip_node_free(node);
    }
    hashtable_deinit(&g->by_id);
    DYNARRAY_DEINIT(&g->bans);
    mem_free(g->nodes);
    mem_free(g);
}

static struct bytes optional_text(const char *text) {
    return bytes_cstr(text ? text : "");
}

static uint16_t choose_port(int announced, int actual) {
    return (uint16_t)(announced != 0 ? announced : actual);
}

static void configure_myself(struct gossip *g, const struct config *config) {
    const struct config_cluster *cluster = config_cluster(config);
    struct gossip_node *me = g->myself;
    struct bus_address address = me->address;
    struct bytes ip = optional_text(cluster->cluster_announce_ip);
    uint64_t version = g->version;
    if (ip.len != 0 || g->settings.announces_ip)
        snprintf(address.ip, sizeof address.ip, "%s", ip.ptr);
    g->settings.announces_ip = ip.len != 0;
    address.port = choose_port(cluster->cluster_announce_port, config_network(config)->port);
    address.tls_port = choose_port(cluster->cluster_announce_tls_port, config_tls(config)->tls_port);
    address.bus_port = choose_port(cluster->cluster_announce_bus_port, g->bus_port);
    gossip_node_set_address(g, me, &address);
    gossip_node_set_name(g, &me->hostname, optional_text(cluster->cluster_announce_hostname));
    gossip_node_set_name(g, &me->nodename, optional_text(cluster->cluster_announce_human_nodename));
    gossip_node_set_flags(g, me, NODE_NO_FAILOVER,
                          cluster->cluster_replica_no_failover == NO_FAILOVER_YES ? NODE_NO_FAILOVER : 0);
    if (g->version != version)
        gossip_heartbeat_broadcast(g);
}

void gossip_configure(struct gossip *g, const struct config *config) {
    const struct config_cluster *cluster = config_cluster(config);
    const struct config_replication *replication = config_replication(config);
    struct gossip_settings *s = &g->settings;
    int64_t factor = cluster->cluster_replica_validity_factor;
    g->version += s->requires_coverage != cluster->cluster_require_full_coverage;
    s->timeout_ms = CLAMP(cluster->cluster_node_timeout, 0, INT32_MAX); /* products cannot overflow */
    s->ping_interval_ms = cluster->cluster_ping_interval ? cluster->cluster_ping_interval : s->timeout_ms / 2;
    s->manual_timeout_ms = cluster->cluster_manual_failover_timeout;
    s->ban_s = cluster->cluster_blacklist_ttl;
    s->data_age_max_ms =
        factor ? (int64_t)replication->repl_ping_replica_period * MS_PER_S + s->timeout_ms * (factor + 1) : 0;
    s->abstains_if_empty = cluster->cluster_replica_no_failover == NO_FAILOVER_IF_EMPTY;
    s->migration_barrier = (unsigned)cluster->cluster_migration_barrier;
    s->allows_migration = cluster->cluster_allow_replica_migration;
    s->requires_coverage = cluster->cluster_require_full_coverage;
    s->send_bytes_max = cluster->cluster_link_sendbuf_limit;
    s->is_persistent = config_keeps_data(config);
    s->good_replicas_needed =
        replication->min_replicas_max_lag != 0 ? (unsigned)replication->min_replicas_to_write : 0;
    s->needs_acks = replication->min_replicas_to_ack != 0;
    s->is_tls = config_tls(config)->tls_cluster;
    s->replicates_with_tls = config_tls(config)->tls_replication;
    s->endpoint = cluster->cluster_preferred_endpoint_type;
    configure_myself(g, config);
}

void gossip_set_clock(struct gossip *g, int64_t now_ms, int64_t wall_ms) {
    g->now_ms = now_ms;
    g->wall_offset_ms = wall_ms - now_ms;
}

static void evaluate_state(struct gossip *g) {
    gossip_moves_update(g);
    gossip_health_evaluate(g);
}

void gossip_tick(struct gossip *g, struct gossip_fitness fitness) {
    g->fitness = fitness;
    gossip_health_tick(g);
    gossip_failover_migrate(g);
    gossip_forecast_tick(g);
    gossip_handover_tick(g);
    gossip_failover_make_way(g);
    gossip_fencing_tick(g);
    gossip_moves_tick(g);
    /* is_up and may_found also depend on the time and on PONGs, for which gossip_flush does not evaluate them. */
    if (!g->is_up || g->informed_ms == 0 || !(g->myself->primary || g->role.decisions.may_found))
        evaluate_state(g);
    if (g->manual.replica && g->manual.has_offset)
        gossip_heartbeat_ping(g, g->manual.replica);
}

int gossip_tick_ms(const struct gossip *g) {
    const struct gossip_node *primary = g->myself->primary;
    bool is_electing =
        primary && (primary->flags & NODE_FAIL) && g->now_ms - primary->failed_ms < FAILOVER_MS;
    return is_electing || g->manual.deadline_ms != 0 || gossip_handover_is_running(g) ? FAILOVER_TICK_MS
                                                                                      : TICK_MS;
}

/* Derives the replication role that the host must take, and gives it a new serial if it has changed. */
static void update_role(struct gossip *g) {
    const struct gossip_node *primary = g->myself->primary;
    struct gossip_role role = {.serial = g->role.serial + 1,
                               .is_replica = primary != NULL,
                               .is_paused = g->manual.replica != NULL,
                               .decisions = g->role.decisions};
    if (primary) {
        role.primary = primary->address;
        memcpy(role.primary_id, primary->id, sizeof role.primary_id);
    }
    role.port = g->settings.replicates_with_tls ? role.primary.tls_port : role.primary.port;
    if (role.is_replica != g->role.is_replica || role.port != g->role.port ||
        role.is_paused != g->role.is_paused || strcmp(role.primary_id, g->role.primary_id) != 0 ||
        !gossip_address_equal(&role.primary, &g->role.primary)) {
        g->role = role;
        g->version++;
    }
}

void gossip_flush(struct gossip *g) {
    gossip_failover_run(g);
    update_role(g);
    if (g->evaluated_version != g->version)
        evaluate_state(g);
    gossip_link_flush_all(g);
}

void gossip_report(struct gossip *g, const struct gossip_progress *progress) {
    update_role(g);
    if (progress->role_serial != g->role.serial)
        return;
    g->myself->acceptor = progress->acceptor;
    g->has_save_error = progress->has_save_error;
    g->has_former_data = progress->has_former_data;
    g->is_link_up = progress->link_idle_ms >= 0;
    if (!g->role.is_replica || !progress->is_complete)
        g->replicated_ms = 0;
    else if (progress->link_idle_ms >= 0)
        g->replicated_ms = g->now_ms - progress->link_idle_ms;
    g->myself->offset = g->role.is_replica && g->replicated_ms == 0 ? 0 : progress->offset;
    if (progress->has_stock_primary)
        gossip_moves_note_stock_primary(g);
    if (g->role.is_paused)
        g->manual.has_offset = true;
}

void gossip_publish(struct gossip *g, const struct gossip_message *message) {
    if (message->channel.len + message->payload.len > BUS_PAYLOAD_BYTES_MAX) {
        gossip_log(g, LOGLEVEL_WARNING,
                   "A published message exceeds 1 GiB and reaches only this node's subscribers");
        return;
    }
    struct bus_packet packet = gossip_packet_of(g, message->is_sharded ? BUS_PUBLISH_SHARD : BUS_PUBLISH);
    packet.channel = message->channel;
    packet.message = message->payload;
    if (!message->is_sharded) {
        gossip_link_broadcast(g, &packet);
        return;
    }
    for (struct gossip_node *node = NULL; (node = gossip_next_in_shard(g, node));)
        gossip_link_send(node->outbound, &packet);
}

void gossip_request_save(struct gossip *g) {
    g->version++;
}

uint64_t gossip_version(const struct gossip *g) {
    return g->version;
}

struct gossip_role gossip_role(const struct gossip *g) {
    struct gossip_role role = g->role;
    role.decisions.shard = gossip_node_hash_shard(g->myself);
    role.decisions.resets = g->reset_count;
    role.decisions.may_stand = !(g->myself->flags & NODE_NO_FAILOVER);
    unsigned id_count = 0;
    GOSSIP_EACH_NODE(node, g) {
        if (!gossip_node_shares_shard(node, g->myself) &&
            gossip_primary_of(node) != gossip_primary_of(g->myself))
            continue;
        role.decisions.shard_size++;
        if (node != g->myself && node->acceptor.id != 0 && id_count < ACCEPTOR_MEMBERS_MAX)
            role.decisions.member_ids[id_count++] = node->acceptor.id;
    }
    return role;
}

void gossip_take_lost_slots(struct gossip *g, struct slot_set *slots_out) {
    *slots_out = g->lost;
    g->lost = (struct slot_set){0};
}

const char *gossip_own_id(const struct gossip *g) {
    return g->myself->id;
}

const char *gossip_secret(const struct gossip *g) {
    return g->secret;
}
