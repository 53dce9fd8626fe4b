/* replica_policy.h: which of its primary's commands a replica runs, and which failures it tolerates. Any shard. */
#pragma once

#include <stdbool.h>

struct command;
struct config;
struct shard;

/* True if a primary may send this command, which may be NULL. */
bool replica_policy__is_supported(const struct command *command, int argc);

/* True if the replica evicts keys by itself. */
bool replica_policy__can_evict(const struct config *config);

/* Logs the failure of a command and returns true if the replica continues after it. */
bool replica_policy__may_skip(struct shard *shard, const char *failure);
