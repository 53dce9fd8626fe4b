/* The allocations of a multi-key command, on all shards together, do not grow with its owners
 * (docs/design/messages.md). */
#include "shards/frontend/route/route.h"

#include "shards/request/stats/stats.h"
#include "test/unit/shards/aof_fixture.h"

#ifndef NDEBUG /* for mem_abort_nth */

enum { SHARD_COUNT = 16, ARGS_MAX = 512 };

/* Routes a command on shard 0, and runs all messages that follow. */
static void run(struct server *server, struct conn *conn, const char *line) {
    struct bytes argv[ARGS_MAX];
    struct request r = {.argv = argv, .proto = 2};
    for (const char *at = line; *at != '\0'; at += *at == ' ') {
        argv[r.argc] = bytes_of(at, strcspn(at, " "));
        at += argv[r.argc++].len;
    }
    r.command = command_find(r.argc, argv);
    conn->out.len = 0;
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
    for (unsigned i = 0; i < SHARD_COUNT; i++) /* a batch may go to another owner each time */
        run(fixture.server, conn, line);
    mem_abort_nth(count_max + 1);
    run(fixture.server, conn, line);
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

/* The positions of the keys, their flags and the arguments of the parts are a block each, but the replies are not. */
Test(route_plan, a_long_fan_out_takes_five_blocks) {
    struct buf line = {0}, reply = {0};
    buf_printf(&line, "MGET");
    buf_printf(&reply, "*500\r\n");
    for (int i = 0; i < 500; i++) {
        buf_printf(&line, " %d", i);
        buf_printf(&reply, "$-1\r\n");
    }
    check_allocations(line.ptr, reply.ptr, 5);
    buf_deinit(&line);
    buf_deinit(&reply);
}

#endif
