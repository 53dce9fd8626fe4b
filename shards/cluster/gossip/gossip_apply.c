/* gossip_apply.c: shard 0 applies the saved versions of the cluster state, one at a time.
 *
 * The order of the steps depends on the node's new role:
 *
 *   - A primary gets its role first, and then the view. Writes wait until a promotion is complete, and so never get
 *     -READONLY.
 *   - A replica gets the view first, and then its role. Writes that a manual failover has paused are then redirected
 *     when they resume.
 *
 * Finally the keys of lost slots are deleted, a new slot record starts on its way to the replicas, and the CLUSTER
 * commands that have waited for this version are answered. */
#include "core/config/sections/cluster.h"
#include "shards/cluster/gossip/gossip_internal.h"
#include "shards/cluster/migration/migration.h"
#include "shards/replication/role/repl_acceptor.h"
#include "shards/replication/role/repl_handover.h"
#include "shards/replication/role/replication.h"
#include "shards/request/gate/gate_cause.h"
#include "shards/request/slots/slots.h"
#include "shards/storage/health/health.h"

enum { NAME_KEEP_MS = 10000, STALL_MS_MIN = 1000 };

static void on_installed(struct shard *shard, void *ctx) {
    struct gossip_host *host = ctx;
    host->busy_count--;
    atomic_store(&shard->wants_owner, true);
}

static void install(struct shard *shard, struct cluster_view *view) {
    shard->server->gossip->busy_count++;
    health_set(shard->server, HEALTH_CLUSTER_DOWN, !view->is_ok);
    slots_install(shard, view, on_installed, shard->server->gossip);
}

static void set_role(struct shard *shard, struct gossip_host *host) {
    const struct gossip_role *role = &host->applying.role;
    repl_acceptor_apply_decisions(shard, &role->decisions);
    if (role->serial == host->role_serial)
        return;
    host->was_link_up = false;
    replication_set_role(shard, role->primary_id, gossip_role_host(role), role->port, role->is_paused);
    host->role_serial = role->serial;
}

static void begin_update(struct shard *shard, struct gossip_host *host) {
    if (!host->applying.role.is_replica)
        set_role(shard, host);
    if (host->applying.view)
        install(shard, host->applying.view);
    else
        atomic_store(&shard->wants_owner, true);
    host->applying.view = NULL;
}

/* Completes an update after its view has been installed. Returns false while the replication role is still changing. */
static bool finish_update(struct shard *shard, struct gossip_host *host) {
    set_role(shard, host);
    uint_fast64_t demoting = atomic_load(&host->demoting_version);
    if (demoting != 0 && demoting <= host->applying.version &&
        atomic_compare_exchange_strong(&host->demoting_version, &demoting, 0))
        gate_cause_set(shard->server, GATE_CAUSE_DEMOTION, false); /* I5 */
    if (!replication_progress(shard).has_role)
        return false;
    migration_trim(shard, &host->applying.lost);
    gossip_record__begin(host, host->applying.revision);
    if (host->applying.role.is_replica)
        cmd_cluster__give_up(shard, host->applying.version);
    cmd_cluster__release(shard, host->applying.version);
    atomic_store(&shard->wants_owner, true);
    host->applying.version = 0;
    atomic_store(&host->has_news, true);
    return true;
}

/* Marks the cluster as down on this node if saving nodes.conf takes longer than cluster-node-timeout. A bus thread that
 * waits for the disk is silent, and would not notice that this node has been replaced. So the node stops serving, as it
 * would in a partition. The version that is being saved brings the next view. */
static void check_stall(struct shard *shard, struct gossip_host *host) {
    const struct cluster_view *view = slots_view(shard);
    int64_t since_ms = atomic_load(&host->saving_ms);
    int64_t stall_ms = since_ms ? gossip_host__now_ms(host) - since_ms : 0;
    bool is_stuck =
        stall_ms > STALL_MS_MIN && stall_ms > config_cluster(shard->engine.config)->cluster_node_timeout;
    health_set(shard->server, HEALTH_CONFIG_STUCK, is_stuck);
    if (!is_stuck || !view->is_ok)
        return;
    logger_log(&shard->server->logger, LOGLEVEL_WARNING,
               "Saving %s is taking longer than cluster-node-timeout; this node is down until it completes. "
               "Check the disk",
               config_cluster(shard->engine.config)->cluster_config_file);
    struct cluster_view *copy = cluster_view_new(view->node_count);
    memcpy(copy, view, sizeof *view + view->node_count * sizeof view->nodes[0]);
    copy->is_ok = false;
    install(shard, copy);
}

/* Refreshes the addresses of the hostnames that the bus thread has asked for, and forgets those that it no longer
 * needs. The caller holds the mutex. */
static void resolve_names(struct gossip_host *host) {
    struct gossip_name *names = host->names.items;
    size_t kept = 0;
    for (size_t i = 0; i < host->names.count; i++) {
        resolver_find_cached(&host->resolver, names[i].host, &names[i].addresses);
        if (gossip_host__now_ms(host) - names[i].wanted_ms < NAME_KEEP_MS)
            names[kept++] = names[i];
    }
    host->names.count = kept;
}

/* Lets the bus thread continue after a transaction (I4). Shard 0 also runs its event loop while a global transaction
 * yields, so the caller first checks server->actor, which is set until the transaction has ended. */
static void end_transaction(struct gossip_host *host) {
    gossip_host__lock(host);
    atomic_store(&host->is_in_transaction, false);
    pthread_cond_broadcast(&host->changed);
    gossip_host__unlock(host);
}

/* Passes a shutdown's request for a successor, or its end, to the state machine. */
static void relay_handover(struct server *server, struct gossip_host *host) {
    int64_t offset = repl_handover_offset(server);
    if (LIKELY(offset < 0 && !host->is_handing_over))
        return;
    bool is_declined = !gossip_handover_request(gossip_host__lock(host), offset);
    gossip_host__unlock(host);
    if (!host->is_handing_over)
        gossip_host__wake(host);
    host->is_handing_over = offset >= 0;
    if (is_declined)
        repl_handover_decline(server);
}

void gossip_host_run(struct shard *shard) {
    struct gossip_host *host = shard->server->gossip;
    if (UNLIKELY(atomic_load(&host->is_in_transaction)) && shard->server->actor == NULL)
        end_transaction(host);
    gossip_record__run(shard, host);
    relay_handover(shard->server, host);
    cmd_cluster__give_up(shard, 0);
    host->was_link_up |= atomic_load(&shard->server->is_link_up);
    if (host->is_stopped || host->busy_count != 0 ||
        (host->applying.version != 0 && !finish_update(shard, host)))
        return;
    if (LIKELY(!atomic_load(&host->has_news))) {
        check_stall(shard, host);
        return;
    }
    atomic_store(&host->has_news, false);
    struct replication_progress now = replication_progress(shard);
    if (host->was_link_up && now.link_idle_ms < 0) /* the primary may have died right after the first sync */
        now.link_idle_ms = 0;
    host->was_link_up = false;
    struct gossip_progress progress = {host->role_serial,
                                       now.offset,
                                       now.is_complete,
                                       now.link_idle_ms,
                                       repl_acceptor_record(shard),
                                       now.has_stock_primary,
                                       repl_acceptor_has_save_error(shard->server),
                                       now.has_former_data};
    gossip_report(gossip_host__lock(host), &progress);
    resolve_names(host);
    if (host->saved.role.is_replica || !atomic_load(&shard->server->is_replica) ||
        replication_can_promote(shard->server)) { /* otherwise it restarts as a primary out of office */
        host->applying = host->saved;
        host->saved = (struct gossip_update){0};
    }
    gossip_host__unlock(host);
    if (host->applying.version != 0)
        begin_update(shard, host);
}
