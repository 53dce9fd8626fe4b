/* forecast.h: whether a group could fail over now. The answer is computed from the latest
 * reports whenever it is asked for. Each function that returns false appends the reason, without ',' or '='. */
#pragma once

#include "cluster/sentinel/state.h"

/* True if a leader would be elected, and would promote a replica. */
bool sentinel_forecast(const struct sentinel_group *group, struct buf *why);

/* True if a leader would promote a replica. `is_attempt`: in the running failover, with the offsets and promises that
 * have been reported since it began. */
bool sentinel_forecast_candidate(const struct sentinel_group *group, bool is_attempt, struct buf *why);

/* The sentinels that can vote, including this one. */
int sentinel_forecast_count_voters(const struct sentinel_group *group);

/* Once per hello period, sends the forecast to the group's Basalt data nodes, which show it in INFO. */
void sentinel_forecast_tick(struct sentinel_group *group);
