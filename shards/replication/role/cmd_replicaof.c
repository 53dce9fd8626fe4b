/* cmd_replicaof.c: REPLICAOF, SLAVEOF and FAILOVER, on shard 0.
 *
 * Inside MULTI, REPLICAOF replies before the role has changed, so a HELLO after EXEC may still show the old role.
 *
 * A change of role is asynchronous, because sentinels send REPLICAOF inside EXEC, where it cannot wait. */
#include "cluster/acceptor/acceptor_record.h"
#include "core/config/sections/cluster.h"
#include "core/handlers/cmd.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/history/repl_wake.h"
#include "shards/replication/primary/repl_primary_state.h"
#include "shards/replication/replica/replica_link.h"
#include "shards/replication/replica/replica_state.h"
#include "shards/replication/role/repl_role.h"
#include "shards/replication/role/replication.h"
#include "shards/request/inflight/deferred.h"

#include <strings.h>

/* Parses argv[at] and argv[at + 1] into a zeroed address, or replies with an error. */
static bool parse_address(struct exec *x, int at, struct acceptor_address *address) {
    int64_t port;
    if (!num_parse_int(x->argv[at + 1], &port) || port < 0 || port > UINT16_MAX) {
        resp_errorf(x->out, "ERR Invalid master port");
        return false;
    }
    if (!config_is_host(x->argv[at])) {
        resp_errorf(x->out, "ERR Invalid master host: expected a hostname or an IP address");
        return false;
    }
    memcpy(address->host, x->argv[at].ptr, x->argv[at].len);
    address->port = (int)port;
    return true;
}

/* REPLICAOF host port | NO ONE. Inside EXEC it cannot wait for the new role, but later writes do. */
void cmd_replicaof(struct exec *x) {
    if (config_cluster(x->engine->config)->cluster_enabled) {
        resp_errorf(x->out, "ERR REPLICAOF not allowed in cluster mode.");
        return;
    }
    struct shard *shard = x->host;
    struct repl_role *role = shard->server->repl.role;
    struct replica *replica = shard->server->repl.replica;
    struct acceptor_address to = {0};
    bool is_promotion = bytes_is_word(x->argv[1], "no") && bytes_is_word(x->argv[2], "one");
    if (role->failover != REPL_FAILOVER_NONE || shard->server->repl.history->is_stopped) {
        resp_errorf(x->out, "ERR REPLICAOF not allowed while %s.",
                    role->failover ? "failing over" : "shutting down");
        return;
    }
    if (is_promotion && !replication_admit_promotion(shard->server, x->out))
        return;
    if (!is_promotion && !parse_address(x, 1, &to))
        return;
    if (strcasecmp(to.host, replica->host) == 0 && to.port == replica->port &&
        !replica_link_has_failed(replica)) {
        resp_raw(x->out,
                 bytes_cstr(is_promotion ? "+OK\r\n" : "+OK Already connected to specified master\r\n"));
        return;
    }
    repl_role__set(shard, to.host, to.port);
    role->is_manual = !repl_sentinels_is_caller(shard);
    if (x->is_nested)
        resp_ok(x->out);
    else
        link_push_back(&role->callers, &deferred_begin(x)->link);
}

struct failover_args {
    struct acceptor_address to;
    int64_t timeout_ms;
    bool is_forced;
};

static bool parse_failover(struct exec *x, struct failover_args *args) {
    for (int i = 1; i < x->argc; i++) {
        if (bytes_is_word(x->argv[i], "timeout") && i + 1 < x->argc && args->timeout_ms == 0) {
            if (!cmd_arg_int(x, ++i, &args->timeout_ms))
                return false;
            if (args->timeout_ms <= 0) {
                resp_errorf(x->out, "ERR FAILOVER timeout must be greater than 0");
                return false;
            }
        } else if (bytes_is_word(x->argv[i], "to") && i + 2 < x->argc && args->to.host[0] == '\0') {
            if (!parse_address(x, i + 1, &args->to))
                return false;
            i += 2;
        } else if (bytes_is_word(x->argv[i], "force") && !args->is_forced) {
            args->is_forced = true;
        } else {
            resp_err(x->out, REPLY_ERR_SYNTAX);
            return false;
        }
    }
    return true;
}

static const char *find_failover_error(const struct server *server, const struct failover_args *args) {
    if (server->repl.role->failover != REPL_FAILOVER_NONE)
        return "already in progress.";
    if (server->repl.replica->host[0] != '\0' || server->repl.role->state != REPL_ROLE_STEADY)
        return "is not valid when server is a replica.";
    if (link_is_empty(&server->repl.primary->sessions) || server->repl.history->is_stopped)
        return "requires connected replicas.";
    if (args->is_forced && (args->timeout_ms == 0 || args->to.host[0] == '\0'))
        return "with force option requires both a timeout and target HOST and IP.";
    if (args->to.host[0] == '\0')
        return NULL;
    REPL_EACH_SESSION(session, server->repl.primary) {
        const struct repl_replica *target = &session->replica;
        if (strcasecmp(target->peer.host, args->to.host) == 0 && target->peer.port == args->to.port)
            return target->state == REPL_STATE_ONLINE ? NULL : "target replica is not online.";
    }
    return "target HOST and PORT is not a replica.";
}

/* FAILOVER [TO host port [FORCE]] [TIMEOUT milliseconds] | ABORT */
void cmd_failover(struct exec *x) {
    if (config_cluster(x->engine->config)->cluster_enabled) {
        resp_errorf(x->out,
                    "ERR FAILOVER not allowed in cluster mode. Use CLUSTER FAILOVER command instead.");
        return;
    }
    struct shard *shard = x->host;
    struct repl_role *role = shard->server->repl.role;
    struct replica *replica = shard->server->repl.replica;
    struct failover_args args = {0};
    if (x->argc == 2 && bytes_is_word(x->argv[1], "abort")) {
        if (role->failover == REPL_FAILOVER_NONE)
            resp_errorf(x->out, "ERR No failover in progress.");
        else
            resp_ok(x->out);
        repl_role__end_failover(shard, "requested by a client");
        return;
    }
    if (!parse_failover(x, &args))
        return;
    const char *error = find_failover_error(shard->server, &args);
    if (error != NULL) {
        resp_errorf(x->out, "ERR FAILOVER %s", error);
        return;
    }
    memcpy(replica->host, args.to.host, sizeof replica->host);
    replica->port = args.to.port;
    role->is_failover_forced = args.is_forced;
    if (args.timeout_ms == 0 || !num_add(repl_now_ms(shard), args.timeout_ms, &role->failover_deadline_ms))
        role->failover_deadline_ms = 0;
    repl_role__begin_failover(shard);
    resp_ok(x->out);
}
