/* config_db_limits.h: the directive db-maxmemory, and what it means together with maxmemory. Any thread. */
#pragma once

#include "core/base/buf.h"
#include "core/config/sections/memory.h"

/* True if the limits suit `databases` and maxmemory. Otherwise appends the reason and the remedy, as one line. */
bool config_db_limits_check(const struct config *cfg, struct buf *error_out);

/* True if maxmemory or some db-maxmemory is set. */
static inline bool config_has_memory_limit(const struct config *cfg) {
    return config_memory(cfg)->maxmemory != 0 || config_memory(cfg)->db_maxmemory.count != 0;
}

/* Returns a mask with bit n set if maxmemory-policy, or the policy of some database, is enum maxmemory_policy n. */
unsigned config_memory_policies(const struct config *cfg);

/* The static name of an enum maxmemory_policy, such as "allkeys-lru". */
const char *config_policy_name(int policy);
