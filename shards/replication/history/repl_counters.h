/* repl_counters.h: the index COUNTER_name of each counter in repl_counters.def. */
#pragma once

#define COUNTERS_BLOCK REPL
#define COUNTERS_TABLE "shards/replication/history/repl_counters.def"
#include "core/exec/counter_ids.def"
