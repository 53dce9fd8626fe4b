/* repl_relay.h: which chained replicas understand a command of this server's primary.
 *
 * A chain shares one stream with one offset, so the command cannot be rewritten as in repl_rewrite.h. Thread: any.
 * Source: the streams of Redis 8.8.0 and Valkey 9.1.0, and the versions in their command documentation. */
#pragma once

#include "cluster/replication/repl_peer.h"
#include "core/command/command.h"

/* The levels that cannot apply it, as bits 1 << enum repl_level. The arity must be valid. */
unsigned repl_relay_excluded_levels(const struct command *command, int argc, const struct bytes *argv);

/* True if Basalt sends the result of this command once it knows of a replica that lacks one of its options. */
bool repl_relay_is_store(const struct command *command);

/* True if the effect of this call needs REPL_LEVEL_REDIS_8_12, because of its command, an option or a payload. The
 * arguments may be invalid. */
bool repl_relay_needs_8_12(const struct command *command, int argc, const struct bytes *argv);

/* False if repl_relay_needs_8_12 is false for all calls of the command. */
bool repl_relay_may_need_8_12(const struct command *command);

/* True if the command only removes a feature of Redis 8.12, so it has no effect on data that older servers can load. */
bool repl_relay_removes_8_12(const struct command *command);
