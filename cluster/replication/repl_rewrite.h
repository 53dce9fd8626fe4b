/* repl_rewrite.h: turns an effect into commands that the replicas can apply. Thread: the log's owner. */
#pragma once

#include "cluster/replication/repl_log.h"
#include "core/exec/exec.h"

/* Appends the commands to the log, each marked with the level that a replica needs in order to apply it. */
void repl_rewrite(struct repl_log *log, const struct engine *engine, const struct effect *effect);
