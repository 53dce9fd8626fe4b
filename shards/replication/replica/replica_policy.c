/* replica_policy.c: the decisions that the commands on the link and those on the shard streams share.
 *
 * A replica that is writable or evicts always logs and skips run-time errors, such as a RENAME of an evicted key.
 * Even under propagation-error-behavior ignore, a SELECT of a missing database ends the link. Under
 * load-error-behavior skip, the rest of a transaction is applied, and a key that the primary overwrites with a
 * skipped value is deleted. That setting does not cover the commands of a module that is not built in.
 *
 * Redis skips a command that fails. Basalt lacks some of Redis's types, so by that default a migration would
 * silently lose data. `propagation-error-behavior stop` lets an operator examine the data before a full sync
 * replaces it.
 *
 * After a failed command, the replica shows slave_priority:0 until a full sync succeeds or it is promoted. A command
 * that is skipped after an error counts in unexpected_error_replies. Of the keys and commands that
 * load-error-behavior skips, the log names the first 1,000. A primary that sends its scripts instead of their
 * effects, as with `lua-replicate-commands no`, cannot be followed.
 *
 * Like REPLICAOF, repeating CLUSTER REPLICATE retries a failed link at once. */
#include "shards/replication/replica/replica_policy.h"

#include "core/config/config_db_limits.h"
#include "core/config/sections/memory.h"
#include "core/config/sections/replication.h"
#include "core/config/sections/snapshots.h"
#include "persist/rdb/rdb_load.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/replica/replica_state.h"
#include "shards/runtime/server.h"
#include "shards/storage/recovery/loading.h"

#include <unistd.h>

/* A primary sends only effects and, before Redis 7, changes to its script cache. Anything else could block
 * the link, or reconfigure this server. */
bool replica_policy__is_supported(const struct command *command, int argc) {
    if (command == NULL || !command_arity_ok(command, argc) || (command->flags & CMD_BLOCKING))
        return false;
    return (command->flags & CMD_WRITE) || command_has(command, TRAIT_FROM_PRIMARY);
}

bool replica_policy__resolve(struct shard *shard, enum repl_names_peer writer, struct conn_request *request) {
    const struct engine *engine = &shard->engine;
    repl_names_resolve(engine, writer, request);
    if (engine->names == NULL)
        return true;
    bool can_relay = repl_names_can_relay(engine, request);
    repl_history_note_conflicts(shard->server->repl.history,
                                repl_names_find_conflicts(engine, request, can_relay));
    return can_relay;
}

bool replica_policy__can_evict(const struct config *config) {
    return !config_replication(config)->replica_ignore_maxmemory && config_has_memory_limit(config);
}

/* No command of a stream replies IOERR for another reason. */
bool replica_policy__is_flash_failure(const char *failure) {
    return strstr(failure, ": IOERR ") != NULL;
}

/* A replica that evicts or is writable is meant to hold other data than its primary, so failures are expected. */
bool replica_policy__may_skip(struct shard *shard, const char *failure) {
    const struct config *config = shard->engine.config;
    if (replica_policy__is_flash_failure(failure))
        return false;
    if (config_replication(config)->propagation_error_behavior != PROPAGATION_ERROR_IGNORE &&
        config_replication(config)->replica_read_only && !replica_policy__can_evict(config))
        return false;
    logger_log_detail(&shard->server->logger, LOGLEVEL_WARNING, failure,
                      "Skipping a command from the primary");
    return true;
}

enum repl_names_peer replica_policy__writer(const struct replica *replica) {
    bool is_link = replica->conn != NULL && replica->state != REPLICA_LINK_PROMOTING;
    return is_link ? repl_handshake_writer(&replica->handshake) : REPL_NAMES_PEER_OTHER;
}

bool replica_policy__skips_absent(const struct config *config) {
    return config_snapshots(config)->load_error_behavior == LOAD_ERROR_SKIP;
}

void replica_policy__note_skipped(struct server *server, const char *why) {
    if (atomic_fetch_add(&server->loading->skipped, 1) < RDB_LOAD_REASONS_MAX)
        logger_log_detail(&server->logger, LOGLEVEL_WARNING, why, "Skipped in the primary's data");
}

void replica_policy__exit_if_configured(struct server *server) {
    if (config_replication(server->config)->propagation_error_behavior != PROPAGATION_ERROR_PANIC &&
        config_replication(server->config)->propagation_error_behavior != PROPAGATION_ERROR_PANIC_ON_REPLICAS)
        return;
    logger_log(&server->logger, LOGLEVEL_WARNING, "Exiting, as propagation-error-behavior requires.");
    _exit(1);
}
