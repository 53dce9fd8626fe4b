/* intake_wait.h: makes a connection wait until all shards have taken in what had reached them before its input.
 *
 * A worker in BRPOP disconnects from shard 1, and then another client sends LPUSH to shard 0. If shard 0 is the faster,
 * the job goes to a closed socket. So shard 0 first looks at the other shards (intake.h). Usually they are all quiet,
 * and LPUSH runs at once. Otherwise the connection is suspended until those shards have finished a pass.
 *
 * One look serves all input of an iteration, and skips the shards without connections. A shard has one *fence* for each
 * rank: the shards that it waits for, and the connections that wait with it. Input of later iterations waits for the
 * next fence.
 *
 * After its fence, an announcing connection stays *in line* until no debt is due before the arrival of its own. It
 * waits only for older ones, so there is no cycle, and later clients cannot keep it waiting.
 *
 *   I1  A fence begins after the input that it clears has been received.
 *   I2  Cleared input runs only after the messages that were sent before the fence ended, as in event_loop.c.
 *
 * Nothing waits while a script is busy, because its shard then takes nothing in.
 *
 * Functions are for the shard's own thread. */
#pragma once

#include "shards/request/waiting/intake_debt.h"

struct intake_fence {
    struct link waiting;        /* struct intake_conn; the fence is running unless this is empty */
    struct link next;           /* the connections for the next fence */
    uint64_t begun_iteration;   /* the iteration in which the latest fence began */
    uint64_t cleared_iteration; /* all input up to this iteration is cleared */
    uint64_t placements;        /* shard_loads.placements before the latest look */
    uint64_t subscriptions;     /* shard_loads.subscriptions then */
    unsigned looks_left;
    struct shard_set behind; /* the shards that have not reached their pass */
    uint64_t passes[SHARDS_MAX];
};

/* One per shard. The fields are private. */
struct intake_wait {
    bool is_running; /* some connection may be waiting */
    struct intake_fence fences[INTAKE_RANKS];
    struct link line;       /* struct intake_conn */
    int64_t due_ns;         /* when the first debt of all shards is due */
    uint64_t due_iteration; /* in which due_ns holds for cleared input */
};

void intake_wait_init(struct intake_wait *wait);

/* Clears all input that the connection has sent so far, if that needs no waiting. Otherwise returns false; call
 * intake_wait_suspend before routing a command of that input. */
bool intake_wait_try_clear(struct shard *shard, struct conn *conn, enum intake_rank rank);

/* Suspends the connection until its input is cleared. */
void intake_wait_suspend(struct shard *shard, struct conn *conn, enum intake_rank rank);

/* Moves a waiting connection to the fence of `rank`. */
void intake_wait_join(struct shard *shard, struct intake_conn *c, enum intake_rank rank);

/* True if a connection may be waiting. Otherwise the two functions below need not be called. */
static inline bool intake_wait_is_running(const struct shard *shard) {
    return UNLIKELY(shard->intake_wait->is_running);
}

/* Schedules the connections whose wait is over to be resumed. Call it between the poll and the inbox (I2). */
void intake_wait_run(struct shard *shard);

/* Returns false if a wait is over. Otherwise the shard may sleep, and is woken when it should look again. */
bool intake_wait_prepare_sleep(struct shard *shard);
