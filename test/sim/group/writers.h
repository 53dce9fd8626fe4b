/* writers.h: clients that write all the time, and the check that no acknowledged write is lost or doubled.
 *
 * A write appends a unique number to a list. RPUSH replies with the new length, so each acknowledgement says at which
 * position of which list its number must stay for good. The lists have a few hash tags, and each tag has two lists, so
 * that a slot can be half migrated. Under Sentinel, the tags are divided among the groups. */
#pragma once

#include "test/sim/group/deployment.h"

enum { TAGS = 4, LISTS_PER_TAG = 2 };

void writers_start(void);

unsigned writers_slot(unsigned tag);

/* Returns the group that has a tag. The deployment must be whole. */
struct group *writers_find_group(unsigned tag);

/* Makes the writers of a tag much faster for a few seconds. */
void writers_hurry(unsigned tag);

/* Returns when no write is in flight, and none starts until writers_resume. */
void writers_pause(void);
void writers_resume(void);

/* True if every tag has had a write that began after `since_ms` acknowledged. */
bool writers_have_written(int64_t since_ms);

/* From now until writers_check, a loss is what the guide predicts, and no failure. */
void writers_expect_loss(void);

/* The same, but only for the writes since the last writers_check. */
void writers_expect_recent_loss(void);

/* Reads all lists, and fails the run if an acknowledged write is missing or any write is there twice. The writers must
 * be paused. Returns false if a list cannot be read. */
bool writers_check(void);

/* Remembers the acknowledged writes. After writers_roll_back, the lists of the tags whose bit is set must have those
 * and no later one. The writers must be paused for both calls. */
void writers_mark(void);
void writers_roll_back(unsigned tags);
