/* conn_suspend.c: moves connections between the lists of their reasons and the list of those to resume. */
#include "shards/request/waiting/conn_suspend.h"

#include "shards/runtime/server.h"

void conn_suspend_init(struct conn_suspend *suspend) {
    for (int reason = 0; reason < SUSPEND_REASON_COUNT; reason++)
        link_init_head(&suspend->waiting[reason]);
}

void conn_suspend(struct conn *conn, enum suspend_reason reason) {
    struct shard *shard = conn->host->ctx;
    shard_assert_baton(shard);
    link_remove(&conn->paused_link); /* I1 */
    link_push_back(&shard->suspend->waiting[reason], &conn->paused_link);
}

void conn_suspend_end(struct shard *shard, enum suspend_reason reason) {
    shard_assert_baton(shard);
    link_move_all(&shard->resume, &shard->suspend->waiting[reason]);
}

struct conn *conn_suspend_take(struct shard *shard, enum suspend_reason reason) {
    shard_assert_own_thread(shard);
    return LINK_POP(struct conn, &shard->suspend->waiting[reason], paused_link);
}

void conn_resume_soon(struct conn *conn) {
    struct shard *shard = conn->host->ctx;
    if (!link_is_linked(&conn->paused_link))
        link_push_back(&shard->resume, &conn->paused_link);
}

/* Resumes the connections of a list. One that returns to the list waits for the next call. They leave the list one by
 * one, because one of them may start a busy script, whose nested event loop must find the others. */
static void resume_list(struct shard *shard, struct link *list) {
    shard_assert_own_thread(shard); /* I2 */
    for (size_t left = link_count(list); left > 0 && !link_is_empty(list); left--) {
        struct conn *conn = LINK_POP(struct conn, list, paused_link);
        if (conn->out.len != 0) /* writer_hold.h delays replies too */
            conn_link_output(conn);
        if (!atomic_load_explicit(&shard->server->is_stopping, memory_order_relaxed))
            conn_resume(conn);
    }
}

void conn_suspend_end_now(struct shard *shard, enum suspend_reason reason) {
    resume_list(shard, &shard->suspend->waiting[reason]);
}

void conn_resume_due(struct shard *shard) {
    resume_list(shard, &shard->resume);
}

unsigned conn_suspend_count(const struct shard *shard, enum suspend_reason reason) {
    return (unsigned)link_count(&shard->suspend->waiting[reason]);
}
