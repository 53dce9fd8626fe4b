/* repl_races_test.c: the orders in which shard 0 and another shard can use the atomics that they share. */
#include "shards/replication/history/repl_history.h"
#include "shards/replication/primary/repl_commit.h"
#include "shards/replication/primary/repl_primary_state.h"
#include "shards/replication/replica/replica_blocks.h"
#include "shards/request/commit/commit.h"
#include "shards/runtime/yield.h"
#include "test/unit/shards/aof_fixture.h"

static struct aof_fixture fixture;

static void begin(void) {
    fixture_begin(&fixture);
    fixture.is_aof_off = true;
    fixture.more_config = "min-replicas-to-ack 1\n";
    cr_assert(fixture_start(&fixture, 2));
}

static void end(void) {
    fixture_kill(&fixture);
    fixture_end(&fixture);
}

TestSuite(repl_races, .init = begin, .fini = end);

static bool write_block(struct replica_block_queue *queue, uint64_t offset) {
    struct buf data = {0};
    buf_put_bytes(&data, BYTES_LIT("x"));
    replica_blocks__add(queue, offset, offset + 1, data);
    return replica_blocks__write(queue);
}

/* I2 of replica_blocks.c. Interleaves whole calls, and not the two steps inside each. */
Test(repl_races, the_end_of_a_snapshot_awaits_running_writes_and_refuses_later_ones) {
    struct replica_blocks blocks = {0};
    struct replica_block_queue queue;
    replica_blocks__init_queue(&queue, &blocks, fixture.server->shards[0]);
    replica_blocks__begin(&blocks, -1, false);
    cr_assert(write_block(&queue, 0));
    atomic_fetch_add(&blocks.users, 1); /* another host */
    cr_assert(!replica_blocks__end(&blocks));
    cr_assert(!write_block(&queue, 1));
    atomic_fetch_sub(&blocks.users, 1);
    cr_assert(replica_blocks__end(&blocks));
    cr_assert_eq(atomic_load(&blocks.bytes), 1);
    replica_blocks__deinit_queue(&queue);
}

#if BASALT_YIELD
static void (*intruder)(void);
static int points_left; /* until the intruder runs */

void yield_point(void) {
    if (points_left != 0 && --points_left == 0)
        intruder();
}

uint64_t yield_random(void) {
    return 1;
}

uint64_t yield_ticks(void) {
    static uint64_t ticks;
    return ++ticks;
}

uintptr_t yield_thread(void) {
    return 1;
}

static void await_round(void) {
    (void)repl_commit__check(fixture.server->shards[1]);
}

static void publish_round(void) {
    repl_commit_run(fixture.server->shards[0], (struct repl_commit_facts){.count_limit = INT64_MAX});
}

/* Runs `inner` at each yield point of `outer`, and after it, each time for a new round. */
static void interleave(void (*outer)(void), void (*inner)(void)) {
    struct shard **shards = fixture.server->shards;
    bool is_after = false;
    for (int point = 1; !is_after; point++) {
        /* An empty round uses up the last request for a message. */
        fixture.server->repl.history->merged_round++;
        repl_commit__note_round(shards[0]);
        publish_round();
        fixture.server->hooks->busy_loop.run_inbox(shards[1]);

        commit_note_unkeyed(shards[1], COMMIT_EFFECT_DATA);
        repl_commit__seal(shards[1], ++fixture.server->repl.history->merged_round);
        repl_commit__note_round(shards[0]);
        intruder = inner;
        points_left = point;
        outer();
        is_after = points_left != 0;
        points_left = 0;
        if (is_after)
            inner();
        fixture.server->hooks->busy_loop.run_inbox(shards[1]);
        cr_assert_eq(commit_get_limit(shards[1]->commit, COMMIT_REPLICAS), commit_cut(shards[1]));
    }
}

/* I1 of repl_commit.c. Has every order of the steps, but no weak memory. */
Test(repl_races, a_shard_sees_an_acknowledged_round_or_gets_a_message) {
    struct repl_session session = {
        .replica = {.state = REPL_STATE_ONLINE, .is_psync = true, .peer.port = 1, .ack.applied = INT64_MAX},
        .may_count = true};
    fixture.server->repl.history->is_active = true;
    link_push_back(&fixture.server->repl.primary->sessions, &session.link);
    interleave(await_round, publish_round);
    interleave(publish_round, await_round);
    link_remove(&session.link);
}
#endif
