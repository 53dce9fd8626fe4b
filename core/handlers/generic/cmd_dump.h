/* cmd_dump.h: RESTORE helpers that DEBUG RELOAD and the RDB loader also use. */
#pragma once

#include "core/exec/exec.h"
#include "core/rdb/rdb_value.h"

/* Returns the configured encoding thresholds, with new hash seeds. */
struct rdb_rules cmd_dump_rules(struct engine *engine);

/* Sets the entry's LFU counter from `frequency` under an LFU policy, otherwise its LRU time from `idle_seconds`.
 * Pass -1 for an unknown value. */
void cmd_dump_set_access(const struct evict_rules *rules, struct entry *e, int64_t idle_seconds,
                         int64_t frequency);

/* Call when a command cannot store a value at `key` because its source is missing or has a type that Basalt lacks. In a
 * replay under load-error-behavior skip this deletes `key`, whose old value the original command has replaced. Returns
 * true if the command must then succeed, which is on a replica. The replay of an AOF logs the error instead. */
bool cmd_dump_skip_value(struct exec *x, int db, struct bytes key);

/* The target for a reader of unknown version, according to rdb-stream-format. */
enum rdb_target cmd_dump_target(const struct config *config);
