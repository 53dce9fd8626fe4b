/* cmd_dump.h: for those besides RESTORE who make keys of dumped values: DEBUG RELOAD, and the loading of RDB files. */
#pragma once

#include "core/exec/exec.h"
#include "core/rdb/rdb_value.h"

/* The rules for encodings as configured now, with fresh seeds. */
struct rdb_rules cmd_dump_rules(struct engine *engine);

/* Sets the access bits of an entry that was not in use for so long, or was used so often, where the policy keeps such;
 * -1: that is not known. */
void cmd_dump_set_access(const struct engine *engine, struct entry *e, int64_t idle_seconds,
                         int64_t frequency);
