/* The allocations of a multi-key command, on all shards together, do not grow with its owners. */
#include "shards/frontend/route/route.h"

#include "shards/request/inflight/multi_batch.h"
#include "shards/request/stats/stats.h"
#include "test/unit/shards/aof_fixture.h"

#ifndef NDEBUG /* for mem_abort_nth */

enum { SHARD_COUNT = 16, ARGS_MAX = 512, QUEUED_COUNT = 500 };

/* Gives a transaction that reads `count` different keys. */
static struct multi_batch *queue_reads(unsigned count) {
    struct multi_batch *batch = multi_batch_new();
    for (unsigned i = 0; i < count; i++) {
        struct bytes argv[] = {BYTES_LIT("HGET"), bytes_of((const char *)&i, sizeof i), BYTES_LIT("f")};
        multi_batch_add(batch, command_find(3, argv), 3, argv, NULL);
    }
    return batch;
}

/* Routes a command on shard 0, and runs all messages that follow. Aborts at the `nth` allocation, unless that is 0. */
static void run(struct server *server, struct conn *conn, const char *line, uint64_t nth) {
    struct bytes argv[ARGS_MAX];
    struct request r = {.argv = argv, .proto = 2};
    for (const char *at = line; *at != '\0'; at += *at == ' ') {
        argv[r.argc] = bytes_of(at, strcspn(at, " "));
        at += argv[r.argc++].len;
    }
    r.command = command_find(r.argc, argv);
    r.multi = strcmp(line, "EXEC") == 0 ? queue_reads(QUEUED_COUNT) : NULL;
    conn->out.len = 0;
    mem_abort_nth(nth);
    route_planned(server->shards[0], conn, &r);
    outbox_push(server->shards[0]);
    for (unsigned i = 0, idle = 0; idle < SHARD_COUNT; i++)
        idle = shard_run_inbox(server->shards[i % SHARD_COUNT]) ? 0 : idle + 1;
}

/* Aborts if the command allocates more than `count_max` blocks, once the reused buffers exist. */
static void check_allocations(const char *line, const char *reply, uint64_t count_max) {
    struct aof_fixture fixture;
    fixture_begin(&fixture);
    fixture.is_aof_off = true;
    cr_assert(fixture_start(&fixture, SHARD_COUNT));
    struct shard *shard = fixture.server->shards[0];
    for (unsigned i = 0; i < SHARD_COUNT; i++)
        fixture.server->shards[i]->stats->slow_ticks = UINT64_MAX; /* an entry of the slow log is a block */
    shard->outbox.free_bytes_max = SIZE_MAX;                       /* batches are reused */
    shard->host.extra_bytes = SHARD_CONN_EXTRA_BYTES;
    struct conn *conn = conn_new(&shard->host, 1);
    shard_conn_init(conn);
    for (unsigned i = 0; i < SHARD_COUNT; i++) /* a batch may go to another owner each time */
        run(fixture.server, conn, line, 0);
    run(fixture.server, conn, line, count_max + 1);
    mem_abort_nth(0);
    cr_expect(bytes_equal(buf_bytes(&conn->out), bytes_cstr(reply)));
    link_remove(&conn->output_link);
    conn_free(conn);
    fixture_kill(&fixture);
    fixture_end(&fixture);
}

/* The list of keys, the transaction, its arguments, the stamp and the reply. */
Test(route_plan, lending_takes_five_blocks) {
    check_allocations("COPY a b", ":0\r\n", 5);
    check_allocations("LMPOP 8 a b c d 0 1 2 3 LEFT", "*-1\r\n", 5);
}

/* The fan-out and the stamp. */
Test(route_plan, a_fan_out_takes_two_blocks) {
    check_allocations("DEL a b c d 0 1 2 3", ":0\r\n", 2);
    check_allocations("MGET a b c a", "*4\r\n$-1\r\n$-1\r\n$-1\r\n$-1\r\n", 2);
}

/* The positions of the keys and their flags are a block each, but the arguments and the replies are not. */
Test(route_plan, a_long_fan_out_takes_four_blocks) {
    struct buf line = {0}, reply = {0};
    buf_printf(&line, "MGET");
    buf_printf(&reply, "*500\r\n");
    for (int i = 0; i < 500; i++) {
        buf_printf(&line, " %d", i);
        buf_printf(&reply, "$-1\r\n");
    }
    check_allocations(line.ptr, reply.ptr, 4);
    buf_deinit(&line);
    buf_deinit(&reply);
}

Test(route_plan, a_split_exec_takes_no_block_per_command) {
    struct buf reply = {0};
    buf_printf(&reply, "*%d\r\n", QUEUED_COUNT);
    for (int i = 0; i < QUEUED_COUNT; i++)
        buf_printf(&reply, "$-1\r\n");
    check_allocations("EXEC", reply.ptr, UINT64_C(3) * SHARD_COUNT);
    buf_deinit(&reply);
}

#endif
