/* failover.h: runs a failover, from candidacy to the switch of the primary. */
#pragma once

#include "cluster/sentinel/state.h"

/* True if no failover is running, or if FAILOVER_UNPROVEN can replace one that has not chosen a replica. */
bool sentinel_failover_may_start(const struct sentinel_group *group, enum sentinel_failover_kind kind);

/* True for twice failover-timeout after this sentinel has started or voted for a failover of the current primary. */
bool sentinel_failover_is_too_soon(const struct sentinel_group *group);

/* Starts a failover in a new epoch; sentinel_failover_may_start must hold. False: no new epoch could be saved. */
bool sentinel_failover_start(struct sentinel_group *group, enum sentinel_failover_kind kind);

/* Starts a failover if one is due, and advances a running one as far as possible. Not called in TILT. */
void sentinel_failover_tick(struct sentinel_group *group);

/* The phase as SENTINEL MASTER shows it. */
const char *sentinel_failover_phase_name(enum sentinel_phase phase);
