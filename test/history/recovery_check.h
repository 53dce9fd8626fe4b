/* recovery_check.h: checks the state recovered after a crash as one more read in the history.
 *
 * That read covers all keys and must follow every durable write: all acknowledged writes with appendfsync always,
 * and those acknowledged two seconds before the crash with everysec. The state may thus belong to an earlier round,
 * so earlier histories are kept. Coordinator thread only. */
#pragma once

#include "test/history/rounds.h"

struct recovery_check {
    struct rounds *rounds;
    struct past *past; /* indexed by round */
    long count;
    bool is_finished; /* `finish` has run for the current round */
    bool is_flushing; /* its FLUSHALL is in flight */
};

/* Archives the history of a finished, flushed round and allocates the next one. */
void recovery_check_archive(struct recovery_check *recovery_check);

/* Waits for the restart, reconnects `wire` and checks the recovered state. On an anomaly, describes it in `why` and
 * returns false. */
bool recovery_check_run(struct recovery_check *recovery_check, struct wire *wire, FILE *why);

void recovery_check_deinit(struct recovery_check *recovery_check);
