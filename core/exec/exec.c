/* exec.c: calls a command's handler.
 *
 * Verifying that the handler wrote exactly one reply requires parsing it, so only debug builds do that. */
#include "core/exec/exec.h"

#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/clients.h"
#include "core/config/sections/scripts.h"
#include "core/exec/cold.h"
#include "core/exec/command_counters.h"
#include "core/resp/resp_read.h"

void exec_block(struct exec *x, const struct exec_block *how) {
    struct engine_ops *ops = &x->engine->ops;
    if (!x->is_nested && ops->block != NULL && ops->block(ops->ctx, x, how)) {
        x->is_deferred = true;
        x->is_waiting = true;
        x->block_retry_at_ms = how->retry_at_ms;
        return;
    }
    if (how->is_null_array && !how->is_null_if_nonblocking)
        resp_null_array(x->out);
    else
        resp_null(x->out);
}

enum exec_reach exec_reach(struct exec *x, const struct bytes *keys, size_t count, bool is_write) {
    const struct engine_ops *ops = &x->engine->ops;
    enum exec_reach reach =
        ops->reach_keys != NULL ? ops->reach_keys(ops->ctx, x, keys, count, is_write) : EXEC_REACH_HERE;
    x->needs_retry |= reach == EXEC_REACH_RETRY;
    if (x->engines != NULL && x->engine->tier != NULL && command_has(x->command, TRAIT_KEY_PATTERNS))
        cold_read_together(x, keys, count);
    return reach;
}

void exec_set_failures(struct exec *x, uint64_t failures) {
    x->out->errors = failures;
    x->out->error_code[0] = '\0';
    x->engine->counters[COUNTER_error_replies] -= failures; /* exec_run adds them */
}

/* ---- long commands ----
 *
 * The budget is not reset between commands, so a short command pays nothing for it. Whichever command uses up an
 * allowance calls exec_check_in, which sets needs_review. exec_run does extra work only for such a command. */

bool exec_check_in(struct exec *x, bool may_stop) {
    const struct engine_ops *ops = &x->engine->ops;
    x->out->needs_review = true;
    return ops->on_check_in == NULL || exec_is_replay(x) || ops->on_check_in(ops->ctx, x, may_stop);
}

static bool is_outermost(const struct exec *x) {
    return !x->is_in_exec && !x->is_in_script;
}

/* Renews the command's budget, or returns 0 to stop the command. A write goes on if its reply has been dropped, because
 * the client has still asked for the change. It also goes on inside EXEC or a script, where later commands may rely on
 * it. */
static int64_t renew_work(struct budget *budget) {
    struct exec *x = CONTAINER_OF(budget, struct engine_work, budget)->x;
    bool is_read = !command_may_write(x->command), may_stop = is_read || is_outermost(x);
    bool must_stop = (!exec_check_in(x, may_stop) && may_stop) || (is_read && resp_is_dropped(x->out));
    return must_stop ? 0 : BUDGET_ALLOWANCE;
}

void exec_init_work(struct engine_work *work) {
    work->budget = budget_renewable(BUDGET_ALLOWANCE, renew_work);
    work->failure = REPLY_ERR_COMMAND_KILLED;
}

void exec_fail(struct exec *x, const struct reply_err *error) {
    x->engine->work.budget = budget_fixed(0);
    x->engine->work.failure = error;
    x->out->needs_review = true;
}

void exec__renew_unstoppable(struct exec *x) {
    dcheck(!exec_is_stopped(x));
    (void)exec_check_in(x, false);
    exec_init_work(&x->engine->work);
}

int64_t exec_engine_work_max(const struct engine *e) {
    int64_t limit_ms = config_scripts(e->config)->command_work_limit;
    return limit_ms == 0 ? EXEC_WORK_UNLIMITED : limit_ms * NS_PER_MS;
}

int64_t exec_work_max(const struct exec *x) {
    return exec_is_replay(x) ? EXEC_WORK_UNLIMITED : exec_engine_work_max(x->engine);
}

/* Cleans up after a handler that has checked in or lost its reply. The reply begins at offset `mark` of the buffer. */
ATTR_NOINLINE static void review(struct exec *x, size_t mark) {
    struct engine *engine = x->engine;
    bool has_reply = !x->is_deferred && !x->needs_retry;
    /* The error of a handler that the reply limit has ended reaches nobody. A script gets an error of its own. */
    if (resp_is_dropped(x->out) && (exec_is_stopped(x) || x->is_in_script))
        exec_set_failures(x, 0);
    if (exec_is_stopped(x)) {
        if (has_reply && !resp_is_dropped(x->out)) {
            resp_undo(x->out, mark);
            x->out->errors = 0;
            resp_err(x->out, engine->work.failure);
        }
        exec_init_work(&engine->work);
    }
    if (has_reply)
        resp_end(x->out, mark);
    if (is_outermost(x) && engine->ops.on_check_out != NULL)
        engine->ops.on_check_out(engine->ops.ctx);
}

ATTR_LINK_INLINE void exec_run_in_ram(struct exec *x) {
    struct engine *engine = x->engine;
    struct buf *buf = x->out->buf;
    size_t before = buf->len;
    uint64_t errors_before = x->out->errors;
    exec_handler *handler = engine->handlers[x->command->id];
    dcheck(handler != NULL);
    handler(x);
    if (UNLIKELY(x->out->needs_review))
        review(x, before);
    dcheck((x->is_deferred || x->needs_retry) == (buf->len == before)); /* I1 of exec.h */
#ifndef NDEBUG
    if (!x->is_deferred && !x->needs_retry && x->argc > 0 && !x->conn && !buf->refs)
        dcheck(resp_reply_skip(bytes_of(buf->ptr + before, buf->len - before)) == buf->len - before);
#endif
    engine->stats.commands++;
    engine->counters[COUNTER_error_replies] += x->out->errors - errors_before;
    cold_end_command(x);
}

ATTR_LINK_INLINE void exec_run(struct exec *x) {
    const struct reply_err *error = UNLIKELY(x->engine->may_have_stubs) ? cold_begin_command(x) : NULL;
    if (LIKELY(error == NULL)) {
        exec_run_in_ram(x);
        return;
    }
    resp_err(x->out, error);
    x->engine->stats.commands++;
    x->engine->counters[COUNTER_error_replies]++;
    cold_end_command(x);
}

void exec_run_task(struct exec *x, struct exec_task *task, unsigned first_steps) {
    bool can_defer = exec_can_defer(x) && !x->engine->is_replaying && !(task->keeps_key && x->lent != NULL);
    struct budget budget = budget_fixed(can_defer ? first_steps * x->engine->allowance : INT64_MAX);
    bool may_stop = !can_defer && !command_may_write(x->command); /* a write has made its change already */
    if (!task->step(x->engine, task, x->out, may_stop ? exec_budget(x) : &budget) && !may_stop) {
        must(can_defer);
        x->engine->ops.defer(x->engine->ops.ctx, x, task);
        return;
    }
    if (x->part != NULL) {
        *x->part = task->part;
        task->part = (struct exec_part){0};
    }
    task->free(task);
}

uint64_t exec_string_bytes_max(const struct exec *x) {
    uint64_t max = config_clients(x->engine->config)->proto_max_bulk_len;
    return exec_is_replay(x) ? MAX_OF(max, UINT32_MAX) : max;
}
