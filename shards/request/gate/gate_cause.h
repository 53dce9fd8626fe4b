/* gate_cause.h: records what writes wait for, and notices when that makes no progress.
 *
 * A feature that makes writes or a load wait names its *cause* (gate_cause.def), and reports its progress. A cause that
 * lasts for GATE_STALL_MS without progress is *stalled*: the log and health name it until it moves on or ends.
 * CLIENT PAUSE is no cause, because it waits for nothing but the time that the operator has chosen.
 *
 * Unless stated otherwise, the functions run on any thread and never wait.
 *
 * A stall leaves PING alone, because Redis also answers PING while it pauses writes. */
#pragma once

struct server;

enum { GATE_STALL_MS = 3000 }; /* replicas report their progress once a second */

enum gate_cause {
    GATE_CAUSE_NONE,
#define CAUSE(id, name, reason, text) GATE_CAUSE_##id,
#include "shards/request/gate/gate_cause.def"
#undef CAUSE
    GATE_CAUSE_COUNT,
};

struct gate_stall {
    enum gate_cause cause;
    const char *name, *text; /* static; "none" and NULL for GATE_CAUSE_NONE */
};

/* Begins or ends a wait, and closes or opens the gate for the cause's reason. Waits are counted, so each beginning
 * needs its own end. An end counts as progress. */
void gate_cause_set(struct server *server, enum gate_cause cause, bool is_waiting);

/* Records that the work which this cause waits for has advanced. It writes at most once per sample, and only during a
 * wait, so it may be called often. */
void gate_cause_note_progress(struct server *server, enum gate_cause cause);

/* Finds and logs the stalls that begin or end. Call it every `period_ms` on the main thread. */
void gate_cause_sample(struct server *server, int period_ms);

/* The first cause that is stalled now. */
struct gate_stall gate_cause_find_stall(const struct server *server);
