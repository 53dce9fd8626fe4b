/* compression_counters.h: the index COUNTER_name of each counter in compression_counters.def. */
#pragma once

#define COUNTERS_BLOCK COMPRESSION
#define COUNTERS_TABLE "shards/storage/compression/compression_counters.def"
#include "core/exec/counter_ids.def"
