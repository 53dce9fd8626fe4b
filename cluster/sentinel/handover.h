/* handover.h: replaces a primary that is about to stop, at its own request. */
#pragma once

#include "cluster/sentinel/state.h"

/* Starts the failover that the primary has asked for, or declines the request. Call it before sentinel_failover_tick,
 * and also in TILT. */
void sentinel_handover_tick(struct sentinel_group *group);

/* Call after each INFO reply of a data node. */
void sentinel_handover_read_report(struct sentinel_node *node);
