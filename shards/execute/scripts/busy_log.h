/* busy_log.h: the log lines about a script or command that has become busy (script_busy.h).
 *
 * They name the client, because SLOWLOG never gets an entry for work that only SHUTDOWN NOSAVE ends. The caller holds
 * the shard's baton, and is running that work. */
#pragma once

#include <stdint.h>

struct exec;
struct script_run;
struct shard;

/* Logs "Slow script detected", what can end the script, and its client. */
void busy_log_script(struct shard *shard, const struct script_run *run, int64_t elapsed_ms);

/* Logs "Slow command detected" in the same way. `may_be_killed` says whether SCRIPT KILL could stop any of its work. */
void busy_log_command(struct shard *shard, const struct exec *x, bool may_be_killed, int64_t elapsed_ms);
