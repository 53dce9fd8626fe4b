/* restore.h: the steps that take a group back to earlier data. */
#pragma once

#include "test/sim/group/round.h"

/* BACKUP.md and RESTORE.md. */
void restore_snapshot(struct round *round);
void restore_aof(struct round *round);

/* "Going back to an earlier time" and "Undoing a FLUSHALL" in RESTORE.md. */
void restore_earlier_time(struct round *round);
void restore_before_flushall(struct round *round);
