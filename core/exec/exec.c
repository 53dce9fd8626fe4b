/* exec.c: calls a command's handler.
 *
 * Verifying that the handler wrote exactly one reply requires parsing it, so only debug builds do that. */
#include "core/exec/exec.h"

#include "core/resp/resp_read.h"

void exec_part_record_key(struct exec_part *part, const struct entry *e, int64_t now_ms) {
    struct exec_expiring_key expiring = {.nth = part->seen++};
    if (e == NULL || !entry_has_expire(e))
        return;
    expiring.expire_ms = entry_expire_ms(e);
    if (expiring.expire_ms > now_ms)
        buf_put(&part->expiring, (const char *)&expiring, sizeof expiring);
}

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

void exec_set_failures(struct exec *x, uint64_t failures) {
    x->out->errors = failures;
    x->out->error_code[0] = '\0';
    x->engine->stats.errors -= failures; /* exec_run adds them */
}

ATTR_LINK_INLINE void exec_run(struct exec *x) {
    struct engine *engine = x->engine;
    struct buf *buf = x->out->buf;
    size_t before = buf->len;
    uint64_t errors_before = x->out->errors;
    exec_handler *handler = engine->handlers[x->command->id];
    dcheck(handler != NULL);
    handler(x);
    if (UNLIKELY(x->out->dropped_bytes != 0) && !x->is_deferred && !x->needs_retry)
        buf_replace_with_gap(buf, before, x->out->dropped_bytes);
    dcheck((x->is_deferred || x->needs_retry) == (buf->len == before));
#ifndef NDEBUG
    if (!x->is_deferred && !x->needs_retry && x->argc > 0 && !x->conn && !buf->refs)
        dcheck(resp_reply_skip(bytes_of(buf->ptr + before, buf->len - before)) == buf->len - before);
#endif
    engine->stats.commands++;
    engine->stats.errors += x->out->errors - errors_before;
}

void exec_run_task(struct exec *x, struct exec_task *task, unsigned first_steps) {
    bool can_defer = exec_can_defer(x) && !x->engine->is_replaying && !(task->keeps_key && x->lent != NULL);
    struct budget budget = budget_fixed(can_defer ? first_steps * x->engine->allowance : INT64_MAX);
    if (!task->step(x->engine, task, x->out, &budget)) {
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
    uint64_t max = x->engine->config->proto_max_bulk_len, replay_max = x->engine->replay_string_bytes_max;
    return exec_is_replay(x) && replay_max > max ? replay_max : max;
}
