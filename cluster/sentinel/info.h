/* info.h: reads the INFO replies of data nodes. */
#pragma once

#include "cluster/sentinel/state.h"

/* Updates node->report, detects restarts, and adds the replicas that a primary lists. False: the reply is an error or
 * states no role, and nothing changed. */
bool sentinel_info_read(struct sentinel_node *node, struct bytes reply);
