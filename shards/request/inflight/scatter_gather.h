/* scatter_gather.h: runs a callback on every shard and combines the results.
 *
 * SLOWLOG GET, CONFIG SET, CLIENT LIST and similar commands need something from each shard. The handler sends one input
 * to all shards, including its own. Each fills its own result, and the initiating shard
 * writes the reply when all are back.
 *
 *   struct len_result { uint64_t count; };
 *   static void len_collect(struct shard *shard, const void *input, void *result) {...}
 *   static void len_finish(struct shard *shard, struct scatter_gather *gather, struct resp_out *out) {...}
 *   static const struct scatter_gather_ops len_ops = {sizeof(struct len_result), len_collect, len_finish};
 *   void cmd_example_len(struct exec *x) { scatter_gather_start(x, &len_ops, NULL); }
 *
 * Unless ops.is_barrier is set, the result is not a consistent snapshot. The only ordering guarantee is then
 * that what a shard did before its callback returned happens before the reply.
 *
 * Inside EXEC the handler runs in a global transaction (txn_global.h), and the reply is complete when
 * scatter_gather_start returns.
 *
 * Scatter-gathers that one shard starts with the same ops are collected in that order on every shard, inside EXEC or
 * not. A change must therefore be sent in the step that makes it, not from a later `finish`. Only a report inside EXEC
 * may overtake others.
 *
 * `collect` runs on each shard, possibly during a visit: it may use fields reserved for the shard's own thread
 * (shard.h) only if needs_thread is set. `finish` runs on the initiating shard, also possibly during a visit. */
#pragma once

#include "core/exec/exec.h"

struct server;
struct shard;
struct deferred;
struct scatter_gather;

struct scatter_gather_ops {
    size_t result_bytes;
    /* Fills the zeroed result. The input is constant until all shards have finished. NULL: shards only
     * acknowledge. */
    void (*collect)(struct shard *shard, const void *input, void *result);
    /* Called when all results are in. Writes exactly one reply to `out` (NULL if no command waits) or calls
     * scatter_gather_again. Frees what the results own, but not the results. May be NULL if no command waits. */
    void (*finish)(struct shard *shard, struct scatter_gather *gather, struct resp_out *out);
    /* `collect` must run on the shard's own thread, not by a visitor: the shard is woken for it. */
    bool needs_thread;
    /* With needs_thread: true if `collect` has nothing to do on this shard that needs its thread. May be NULL. */
    bool (*may_visit)(const struct shard *shard, const void *input);
    /* `collect` changes which commands are admitted, so the reply waits for those admitted before (drain.h). Inside
     * EXEC there are none (txn_global.h). */
    bool needs_drain;
    /* `collect` runs in a barrier (barrier.h): at one point of the serial order, when no key is lent. Set it if
     * `collect` uses keys. It excludes needs_thread and is_first_only. */
    bool is_barrier;
    /* `collect` changes nothing, and copies figures into the result. What it allocates does not count towards
     * maxmemory. Only a few with the same ops run at a time (report_queue.h). Without is_barrier, sleeping shards
     * get no message (inspect.h). It excludes is_first_only. */
    bool is_report;
    /* Only shard 0 is asked. */
    bool is_first_only;
    /* Frees the input; may be NULL. */
    void (*free_input)(void *input);
};

/* Starts a scatter-gather for the running command and defers its reply. Takes the input, which may be NULL. */
void scatter_gather_start(struct exec *x, const struct scatter_gather_ops *ops, void *input);

/* Like scatter_gather_start, and the input is the command itself: a const struct request *. */
void scatter_gather_start_with_request(struct exec *x, const struct scatter_gather_ops *ops);

/* Like scatter_gather_start, without a command that waits for a reply. */
void scatter_gather_start_silent(struct shard *shard, const struct scatter_gather_ops *ops, void *input);

/* Inside finish: starts another scatter-gather for the same command, instead of replying. */
void scatter_gather_again(struct shard *shard, struct scatter_gather *gather,
                          const struct scatter_gather_ops *ops, void *input);

/* Inside finish: the number of shards, the result of each, and the input. */
unsigned scatter_gather_count(const struct scatter_gather *gather);
void *scatter_gather_result(const struct scatter_gather *gather, unsigned shard);
void *scatter_gather_input(const struct scatter_gather *gather);

/* Runs the parts that need the shard's own thread. Called once per event loop iteration. */
void scatter_gather_run_waiting(struct shard *shard);

/* Inside finish: returns the waiting request; NULL after scatter_gather_start_silent. */
const struct request *scatter_gather_request(const struct scatter_gather *gather);

/* Keeps scatter-gathers out, for example while a connection moves between shards and CLIENT LIST would miss it. Returns
 * false if one is running. Otherwise none starts until scatter_gather_end_exclusion, so all later ones follow what the
 * caller sends meanwhile. Those that want to start spin, so do nothing slow in between. Any thread. */
bool scatter_gather_try_exclude(struct server *server);
void scatter_gather_end_exclusion(struct server *server);

/* The time between these calls counts as a running scatter-gather, so scatter_gather_try_exclude fails. Any thread. */
void scatter_gather_enter_gate(struct server *server);
void scatter_gather_leave_gate(struct server *server);
