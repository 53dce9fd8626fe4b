/* acl_counters.h: the index COUNTER_name of each counter in acl_counters.def. */
#pragma once

#define COUNTERS_BLOCK ACL
#define COUNTERS_TABLE "shards/execute/acl/acl_counters.def"
#include "core/exec/counter_ids.def"
