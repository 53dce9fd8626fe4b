/* A reply may reach its coordinator after the news that its shard no longer waits for replicas or the AOF. */
#include "shards/request/inflight/reply.h"

#include "shards/request/commit/commit.h"
#include "shards/request/commit/pending_replies.h"
#include "shards/runtime/traffic_counters.h"
#include "test/unit/shards/aof_fixture.h"

enum { ABANDONED = 20 | LSN_IS_REPLICATED };

/* Returns whether the client got the error in place of the reply. */
static bool deliver(struct shard *shard, bool is_merged, uint64_t lsn, const char *error) {
    shard->host.extra_bytes = SHARD_CONN_EXTRA_BYTES;
    struct conn *conn = conn_new(&shard->host, 1);
    struct reply_source sources[] = {{0, 0}, {1, lsn}};
    struct bytes reply = BYTES_LIT("+OK\r\n");
    struct reply_group group = {.conn = conn};
    uint64_t position = reply_order_open(&conn->order, false);
    conn->in_flight++;
    if (is_merged)
        reply_deliver_merged(shard, conn, position, buf_span_plain(reply), sources, COUNT_OF(sources));
    else if (pending_replies_must_hold(shard->pending_replies, 1, lsn))
        reply_group_hold(shard, &group, position, reply, sources[1]);
    else
        reply_group_put(&group, position, reply);
    if (!is_merged)
        reply_group_end(&group);
    cr_assert(conn->in_flight == 0 && reply_order_is_idle(&conn->order));
    bool is_replaced = !bytes_equal(buf_bytes(&conn->out), reply);
    if (is_replaced)
        cr_assert_eq(strncmp(conn->out.ptr, error, strlen(error)), 0);
    link_remove(&conn->output_link);
    conn_free(conn);
    return is_replaced;
}

Test(reply, a_late_reply_to_an_abandoned_write_is_an_error_although_its_lsn_is_committed) {
    struct aof_fixture fixture;
    fixture_begin(&fixture);
    cr_assert(fixture_start(&fixture, 2));
    struct shard *shard = fixture.server->shards[0];
    pending_replies_commit(shard, 1, &(struct pending_progress){{100, 101}, ABANDONED}, false);
    for (int is_merged = 0; is_merged < 2; is_merged++) {
        cr_expect(deliver(shard, is_merged, ABANDONED, "-UNCONFIRMED "));
        cr_expect_not(deliver(shard, is_merged, ABANDONED + 2, "-UNCONFIRMED "));
        cr_expect_not(deliver(shard, is_merged, ABANDONED - LSN_IS_REPLICATED, "-UNCONFIRMED "));
    }
    cr_expect_eq(shard->engine.counters[COUNTER_unconfirmed_replies], 2);
    fixture_kill(&fixture);
    fixture_end(&fixture);
}

Test(reply, a_late_reply_to_a_write_that_a_lost_aof_has_discarded_is_an_error) {
    struct aof_fixture fixture;
    fixture_begin(&fixture);
    cr_assert(fixture_start(&fixture, 2));
    struct shard *shard = fixture.server->shards[0];
    pending_replies_commit(shard, 1, &(struct pending_progress){{81, 81}, 0}, true);
    pending_replies_commit(shard, 1, &(struct pending_progress){{101, 101}, 0}, false);
    for (int is_merged = 0; is_merged < 2; is_merged++) {
        cr_expect(deliver(shard, is_merged, 80, "-MISCONF "));
        cr_expect_not(deliver(shard, is_merged, 82, "-MISCONF "));
        cr_expect_not(deliver(shard, is_merged, 0, "-MISCONF "));
    }
    fixture_kill(&fixture);
    fixture_end(&fixture);
}

/* Both replies come after the notice, as those of split commands do that have waited for another shard. */
Test(reply, a_late_reply_that_is_stored_does_not_wait_for_the_replicas_of_another) {
    struct aof_fixture fixture;
    fixture_begin(&fixture);
    cr_assert(fixture_start(&fixture, 2));
    fixture_iterate(&fixture);
    struct shard *shard = fixture.server->shards[0], *owner = fixture.server->shards[1];
    commit_set_limit(owner, COMMIT_REPLICAS, 1);
    uint64_t lsn = commit_reserve(owner, false);
    commit_set_limit(owner, COMMIT_AOF, commit_cut(owner));
    shard->host.extra_bytes = SHARD_CONN_EXTRA_BYTES;
    struct conn *conns[2];
    for (unsigned i = 0; i < COUNT_OF(conns); i++) {
        struct reply_source source = {1, i == 0 ? lsn | LSN_IS_REPLICATED : lsn};
        conns[i] = conn_new(&shard->host, i + 1);
        conns[i]->in_flight++;
        reply_deliver_merged(shard, conns[i], reply_order_open(&conns[i]->order, false),
                             buf_span_plain(BYTES_LIT("+OK\r\n")), &source, 1);
    }
    shard_run_inbox(shard);
    cr_expect_eq(conns[0]->out.len, 0);
    cr_expect(bytes_equal(buf_bytes(&conns[1]->out), BYTES_LIT("+OK\r\n")));
    pending_replies_fail_all(shard);
    for (unsigned i = 0; i < COUNT_OF(conns); i++) {
        link_remove(&conns[i]->output_link);
        conn_free(conns[i]);
    }
    fixture_kill(&fixture);
    fixture_end(&fixture);
}
