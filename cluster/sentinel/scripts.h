/* scripts.h: the queue of notification and client reconfiguration scripts. */
#pragma once

#include "cluster/sentinel/state.h"

/* Queues a script. Copies args, which ends with NULL. */
void sentinel_scripts_add(struct sentinel *s, const char *const *args);

/* Queues the group's client-reconfig-script, if any, for a move from its primary to `to`. role: leader or observer. */
void sentinel_scripts_add_reconfig(const struct sentinel_group *group, const char *role,
                                   const struct sentinel_address *to);

/* Reaps, kills and starts scripts. */
void sentinel_scripts_tick(struct sentinel *s);

size_t sentinel_scripts_running(const struct sentinel *s);
void sentinel_scripts_clear(struct sentinel *s);
