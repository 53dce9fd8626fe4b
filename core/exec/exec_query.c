/* exec_query.c: hands a query to the shard, or runs it in one piece on an engine that has no shard around it. */
#include "core/exec/exec_query.h"

void exec_query_run(struct exec *x, const struct exec_query_ops *ops) {
    const struct engine_ops *host = &x->engine->ops;
    if (host->run_query != NULL && x->host != NULL) {
        host->run_query(x, ops);
        return;
    }
    void *query = ops->begin(x, 1);
    if (query == NULL)
        return;
    struct exec_query_shard shard = {.x = x, .now_ms = exec_local_ms(x->engine)};
    do
        must(ops->step_shard(query, &shard, BUDGET_UNLIMITED));
    while (ops->end_pass(query));
    struct buf why = {0};
    size_t mark = resp_defer(x->out);
    must(ops->step_reply(query, x->out, BUDGET_UNLIMITED, &why));
    if (why.len != 0) {
        resp_undo(x->out, mark);
        resp_error(x->out, buf_bytes(&why));
    }
    buf_deinit(&why);
    ops->free(query);
}
