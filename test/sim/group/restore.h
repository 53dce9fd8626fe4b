/* restore.h: the steps that take a group back to earlier data. */
#pragma once

#include "test/sim/group/round.h"

/* "Backing up" and "Restoring" in PERSISTENCE.md. */
void restore_snapshot(struct round *round);
void restore_aof(struct round *round);

/* "Going back to an earlier time" and "Undoing a FLUSHALL" in PERSISTENCE.md. */
void restore_earlier_time(struct round *round);
void restore_before_flushall(struct round *round);
