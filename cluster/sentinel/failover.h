/* failover.h: runs a failover, from candidacy to the switch of the primary. */
#pragma once

#include "cluster/sentinel/state.h"

/* Starts a failover in a new epoch; none may be running. False: no new epoch could be saved. */
bool sentinel_failover_start(struct sentinel_group *group, bool is_forced);

/* Starts a failover if one is due, and advances a running one as far as possible. Not called in TILT. */
void sentinel_failover_tick(struct sentinel_group *group);

/* The phase as SENTINEL MASTER shows it. */
const char *sentinel_failover_phase_name(enum sentinel_phase phase);
