/* replica_cluster.c: lets the cluster choose the role. A pause is a demotion without a primary: unlike a pause of
 * client writes, it also stops expiry, eviction and pings, so the offset is final. */
#include "shards/gate/gate.h"
#include "shards/replication/replica_internal.h"

void replication_set_role(struct shard *shard, const char *host, int port, bool is_paused) {
    struct replica *replica = shard->server->replica;
    if (strcmp(host, replica->host) == 0 && port == replica->port && is_paused == replica->is_paused &&
        !replica_link__has_failed(replica))
        return;
    replica->is_paused = is_paused;
    replica_role__set(shard, host, port);
}

struct replication_progress replication_progress(const struct shard *shard) {
    const struct replica *replica = shard->server->replica;
    const struct repl_primary *primary = shard->server->primary;
    return (struct replication_progress){
        .has_role = replica->is_paused
                        ? primary->is_following && !replica->is_changing && !replica->is_obsolete
                        : !replica->is_holding_writes,
        .is_complete = primary->is_active && !replica->has_diverged && !gate_is_loading(shard->server),
        .offset = primary->backlog.end,
        .link_idle_ms = replica->state == REPLICA_LINK_UP ? repl_now_ms(shard) - replica->last_input_ms : -1,
    };
}
