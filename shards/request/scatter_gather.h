/* scatter_gather.h: runs a callback on every shard and combines the results.
 *
 * INFO, CONFIG SET, CLIENT LIST and similar commands need something from each shard. The handler sends one input
 * (the question) to all shards, including its own. Each fills its own result (the answer), and the initiating shard
 * writes the reply when all are back.
 *
 *   struct len_answer { uint64_t count; };
 *   static void len_ask(struct shard *shard, const void *question, void *answer) {...}
 *   static void len_finish(struct shard *shard, struct scatter_gather *gather, struct resp_out *out) {...}
 *   static const struct scatter_gather_ops len_ops = {sizeof(struct len_answer), len_ask, len_finish};
 *   void cmd_slowlog_len(struct exec *x) { scatter_gather_start(x, &len_ops, NULL); }
 *
 * Shards answer at different times, so the result is not a consistent snapshot. The only ordering guarantee is that
 * what a shard did before answering happens before the reply.
 *
 * Inside EXEC the handler runs in a global transaction (txn_global.h), and the reply is complete when
 * scatter_gather_start returns.
 *
 * `ask` runs on each shard, possibly during a visit: it may use fields reserved for the shard's own thread (shard.h)
 * only if needs_thread is set. `finish` runs on the initiating shard, also possibly during a visit. */
#pragma once

#include "core/exec/exec.h"

struct shard;
struct deferred;
struct scatter_gather;

struct scatter_gather_ops {
    size_t answer_bytes;
    /* Fills the zeroed answer. The question is constant until all shards have answered. NULL: shards only
     * acknowledge. */
    void (*ask)(struct shard *shard, const void *question, void *answer);
    /* Called when all answers are in. Writes exactly one reply to `out` (NULL if no command waits) or calls
     * scatter_gather_again. Frees what the answers own, but not the answers. */
    void (*finish)(struct shard *shard, struct scatter_gather *gather, struct resp_out *out);
    /* `ask` must run on the shard's own thread, not by a visitor: the shard is woken for it. */
    bool needs_thread;
    /* Frees the question; may be NULL. */
    void (*free_question)(void *question);
};

/* Starts a scatter-gather for the running command and defers its reply. Takes the question, which may be NULL. */
void scatter_gather_start(struct exec *x, const struct scatter_gather_ops *ops, void *question);

/* The same, and the question is the command itself: a const struct request *. */
void scatter_gather_start_with_request(struct exec *x, const struct scatter_gather_ops *ops);

/* The same without a command that waits. */
void scatter_gather_start_silent(struct shard *shard, const struct scatter_gather_ops *ops, void *question);

/* Inside finish: asks another question for the same command, instead of replying. */
void scatter_gather_again(struct shard *shard, struct scatter_gather *gather,
                          const struct scatter_gather_ops *ops, void *question);

/* Inside finish: the number of shards, and the answer of each. */
unsigned scatter_gather_count(const struct scatter_gather *gather);
void *scatter_gather_answer(const struct scatter_gather *gather, unsigned shard);
void *scatter_gather_question(const struct scatter_gather *gather);

/* Runs the parts that need the shard's own thread. Called once per event loop iteration. */
void scatter_gather_run_waiting(struct shard *shard);

/* Inside finish: returns the waiting request. Not valid after scatter_gather_start_silent. */
const struct request *scatter_gather_request(const struct scatter_gather *gather);
