/* route_node.c: routes the commands that change or read the state of the process. */
#include "shards/frontend/route/route.h"

#include "net/conn_user.h"
#include "shards/request/gate/gate.h"
#include "shards/runtime/server.h"

/* True for a CONFIG SET of a directive with CONFIG_ROUTING, which changes how commands are routed. */
static bool route_changes_routing(const struct request *r) {
    for (int i = 2; command_has(r->command, TRAIT_SETS_DIRECTIVES) && i < r->argc; i += 2) {
        unsigned id = config_find(r->argv[i]);
        if (id != config_id_end && (config_flags(id) & CONFIG_ROUTING))
            return true;
    }
    return false;
}

/* True if a client changes data that all shards read, the function libraries, while replies wait for writes. */
static bool route_writes_shared_data(const struct shard *shard, const struct request *r) {
    return shard->has_lsns && (r->command->flags & CMD_WRITE) && !(r->flags & REQUEST_FROM_PRIMARY);
}

/* Two kinds of command stop all shards instead. One that changes routing does
 * so that no command that was routed under the old rules follows it. One that writes shared data does so that it gets
 * an LSN on every shard, which that shard's later reads wait for (commit.h). */
ATTR_NOINLINE void route_node(struct shard *shard, struct conn *conn, struct request *r) {
    if (!engine_has_all_keys(&shard->engine) && !gate_is_loading(shard->server) && route_changes_routing(r)) {
        r->flags |= REQUEST_HOLDS_CLIENTS;
        route_planned(shard, conn, r);
        return;
    }
    if (shard->server->shard_count > 1 && route_writes_shared_data(shard, r)) {
        route_planned(shard, conn, r);
        return;
    }
    r->user = conn_user_get_id(conn); /* for acl_update_admits */
    route_to(shard, conn, command_has(r->command, TRAIT_ANY_SHARD) ? shard->index : 0, r);
}
