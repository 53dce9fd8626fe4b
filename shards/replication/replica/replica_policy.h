/* replica_policy.h: which of its primary's commands a replica runs, and which failures it tolerates. Any shard. */
#pragma once

#include "cluster/replication/repl_names.h"

struct replica;
struct server;
struct shard;

/* True if a primary may send this command, which may be NULL. */
bool replica_policy__is_supported(const struct command *command, int argc);

/* Looks up the command that `writer` means, and notes which chained replicas cannot read its name. Returns
 * repl_names_can_relay. */
bool replica_policy__resolve(struct shard *shard, enum repl_names_peer writer, struct conn_request *request);

/* True if the replica evicts keys by itself. */
bool replica_policy__can_evict(const struct config *config);

/* Logs the failure of a command and returns true if the replica continues after it. */
bool replica_policy__may_skip(struct shard *shard, const char *failure);

/* Returns whose command names the link's input has. Unapplied writes have their original names. */
enum repl_names_peer replica_policy__writer(const struct replica *replica);

/* True if this server's flash tier has caused the failure. A full sync repairs that, so propagation-error-behavior does
 * not apply. */
bool replica_policy__is_flash_failure(const char *failure);

/* The end of a message about a key whose type Basalt lacks. */
#define REPLICA_POLICY_SKIP_HINT "; set load-error-behavior skip to replicate the rest"

/* True if the keys and commands of types that Basalt lacks are left out. */
bool replica_policy__skips_absent(const struct config *config);

/* Counts a key or command that was left out, and logs it unless many have been since the last full sync. */
void replica_policy__note_skipped(struct server *server, const char *why);

/* Call after a command of the primary has failed. Exits if propagation-error-behavior says so. */
void replica_policy__exit_if_configured(struct server *server);
