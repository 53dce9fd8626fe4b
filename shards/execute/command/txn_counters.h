/* txn_counters.h: the index COUNTER_name of each counter in txn_counters.def. */
#pragma once

#define COUNTERS_BLOCK TXN
#define COUNTERS_TABLE "shards/execute/command/txn_counters.def"
#include "core/exec/counter_ids.def"
