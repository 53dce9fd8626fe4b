/* replication_cluster.c: lets the cluster choose the role. A pause is a demotion without a primary: unlike a pause of
 * client writes, it also stops expiry, eviction and pings, so the offset is final.
 *
 * A manual failover that times out has therefore still disconnected the blocked clients. */
#include "shards/replication/history/repl_history.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/replica/replica_link.h"
#include "shards/replication/replica/replica_state.h"
#include "shards/replication/role/repl_role.h"
#include "shards/replication/role/replication.h"
#include "shards/request/gate/gate.h"

#include <stdio.h>

void replication_set_role(struct shard *shard, const char *id, const char *host, int port, bool is_paused) {
    struct repl_role *role = shard->server->repl.role;
    struct replica *replica = shard->server->repl.replica;
    bool is_same_node = id[0] != '\0' && strcmp(id, role->primary_id) == 0;
    snprintf(role->primary_id, sizeof role->primary_id, "%s", id);
    if (strcmp(host, replica->host) == 0 && port == replica->port && is_paused == role->is_paused &&
        !replica_link_has_failed(replica))
        return;
    repl_role__set_paused(shard->server, is_paused);
    if (is_same_node)
        repl_role__set_address(shard, host, port);
    else
        repl_role__set(shard, host, port);
}

struct replication_progress replication_progress(const struct shard *shard) {
    const struct repl_role *role = shard->server->repl.role;
    const struct replica *replica = shard->server->repl.replica;
    const struct repl_history *history = shard->server->repl.history;
    return (struct replication_progress){
        .has_role = role->is_paused ? history->is_following && role->state != REPL_ROLE_CHANGING &&
                                          replica->target != REPLICA_TARGET_CHANGED
                                    : role->state == REPL_ROLE_STEADY,
        .is_complete =
            history->is_active && !replica_has_diverged(replica) && !gate_is_loading(shard->server),
        .has_former_data = replica->has_former_data,
        .offset = history->backlog.end,
        .link_idle_ms = replica->state == REPLICA_LINK_UP ? repl_now_ms(shard) - replica->last_input_ms : -1,
        .has_stock_primary = replica->state == REPLICA_LINK_UP && replica->target == REPLICA_TARGET_CURRENT &&
                             !replica->handshake.is_basalt,
    };
}

void replication_note_slots_saved(struct shard *shard) {
    shard->server->repl.replica->is_saving_slots = false;
    repl_wake(shard);
}
