/* repl_round_test.c: a primary's rounds, its replicas and those who wait for them, in the simulator's time. */
#include "core/base/heap.h"
#include "core/config/sections/clients.h"
#include "core/config/sections/network.h"
#include "shards/frontend/clients/accept.h"
#include "shards/frontend/clients/listeners.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/primary/repl_ack_wait.h"
#include "shards/replication/primary/repl_link.h"
#include "shards/replication/primary/repl_offset.h"
#include "shards/replication/primary/repl_primary_state.h"
#include "shards/replication/primary/repl_sync.h"
#include "shards/replication/role/replication.h"
#include "shards/request/gate/gate.h"
#include "shards/server/admin/live_config.h"
#include "test/unit/shards/aof_fixture.h"

/* The simulator sends 4 KiB of a long output per iteration, so a replica reads 400 MB/s. */
enum { PORT = 6379, SHARDS = 2, STEP_NS = 10000, VALUE_BYTES = 1 << 20, VALUES = 44 };

static struct aof_fixture fixture;
static struct config config;

static void begin(void) {
    fixture = (struct aof_fixture){.sim = io_sim_new(&(struct io_sim_options){
                                       .seed = 1, .net_window_bytes = 1 << 20, .net_whole = true}),
                                   .is_everysec = true};
    cr_assert(fixture_start(&fixture, SHARDS));
    struct shard **shards = fixture.server->shards;
    config = *shards[0]->engine.config;
    config_network_mut(&config)->protected_mode = false; /* simulated clients have no address */
    config_clients_mut(&config)->client_output_buffer_limit.of[CONFIG_CLASS_REPLICA].hard_bytes = 2 << 20;
    for (unsigned i = 0; i < SHARDS; i++)
        live_config_install(shards[i], &config);
    struct listener *listener = &fixture.server->listeners->items[0];
    *listener = (struct listener){.ctx = shards[0], .io.on_accept = accept_on_connection};
    listener->io.fd = io_sim_listen(fixture.sim, PORT);
    cr_assert_eq(io_listener_start(shards[0]->io, &listener->io), ERR_OK);
}

static void end(void) {
    fixture_kill(&fixture);
    fixture_end(&fixture);
}

TestSuite(repl_round, .init = begin, .fini = end);

static int connect_and_send(const char *request) {
    int fd = io_sim_connect(fixture.sim, PORT);
    cr_assert_eq(io_sim_write(fixture.sim, fd, bytes_cstr(request)), (ssize_t)strlen(request));
    return fd;
}

static void step(void) {
    for (unsigned i = 0; i < SHARDS; i++)
        event_loop_run_once(fixture.server->shards[i], false);
    io_sim_advance(fixture.sim, STEP_NS);
}

/* Runs the shards, and returns the bytes read from `fd` meanwhile. Nothing is read if it is -1. */
static size_t run_for(int64_t ms, int fd) {
    static char sink[1 << 20];
    size_t bytes = 0;
    for (int64_t ns = 0; ns < ms * 1000000; ns += STEP_NS) {
        step();
        for (ssize_t got; fd >= 0 && (got = io_sim_read(fixture.sim, fd, sink, sizeof sink)) > 0;)
            bytes += (size_t)got;
    }
    return bytes;
}

static int attach(void) {
    int fd = connect_and_send("PSYNC ? -1\r\n");
    cr_assert_gt(run_for(30, fd), 0);
    return fd;
}

/* Attaches a replica and writes more than REPL_OWED_BYTES, far above its output limit, in one round. */
static int attach_and_write(void) {
    static char value[VALUE_BYTES + 1];
    int fd = attach();
    memset(value, 'x', VALUE_BYTES);
    for (int i = 0; i < VALUES; i++)
        RUN(&fixture, 0, "SET", "k", value);
    return fd;
}

Test(repl_round, a_round_above_the_output_limit_reaches_a_replica_that_keeps_up) {
    cr_assert_gt(run_for(150, attach_and_write()), (size_t)VALUES * VALUE_BYTES);
    cr_assert_eq(replication_info(fixture.server).replica_count, 1);
}

Test(repl_round, the_next_round_waits_briefly_for_a_replica_that_stops_reading) {
    const struct repl_history *history = fixture.server->repl.history;
    (void)attach_and_write();
    (void)run_for(5, -1);
    int64_t offset = history->backlog.end;
    RUN(&fixture, 0, "SET", "k", "v");
    (void)run_for(5, -1);
    cr_assert_eq(history->backlog.end, offset);
    (void)run_for(REPL_CREDIT_MS, -1);
    cr_assert_gt(history->backlog.end, offset);
    cr_assert_eq(replication_info(fixture.server).replica_count, 0);
}

Test(repl_round, paused_writes_continue_without_waiting_for_a_tick) {
    gate_close(fixture.server, GATE_STREAM_PAUSED);
    int fd = connect_and_send("SET k v\r\n");
    cr_assert_eq(run_for(10, fd), 0);
    gate_open(fixture.server, GATE_STREAM_PAUSED);
    cr_assert_eq(run_for(5, fd), strlen("+OK\r\n"));
}

Test(repl_round, a_slot_record_waits_until_a_full_sync_has_its_offset) {
    struct shard *shard = fixture.server->shards[0];
    const struct buf *record = &fixture.server->repl.history->slot_record;
    struct repl_ack_wait wait = {0};
    int fd = attach();
    cr_assert(!repl_ack_wait_poll(shard, &wait, BYTES_LIT("record")));
    (void)run_for(5, fd);
    (void)connect_and_send("PSYNC ? -1\r\n");
    for (int steps = 0; !repl_sync__awaits_offset(fixture.server); steps++) {
        cr_assert_lt(steps, 10000);
        step();
    }
    cr_assert(!repl_ack_wait_poll(shard, &wait, BYTES_LIT("record")) && record->len == 0);
    (void)run_for(30, fd);
    cr_assert(repl_ack_wait_poll(shard, &wait, BYTES_LIT("record")) && record->len != 0);
}

struct waiter {
    struct repl_offset_waiter base;
    uint64_t round;
};

static void note_round(struct shard *shard, struct repl_offset_waiter *waiter) {
    CONTAINER_OF(waiter, struct waiter, base)->round = shard->server->repl.history->merged_round;
}

Test(repl_round, a_waiter_that_arrives_during_a_round_gets_the_next) {
    struct waiter first = {.base.on_current = note_round}, second = first;
    int fd = attach();
    repl_offset_await(fixture.server->shards[1], &first.base);
    repl_offset_await(fixture.server->shards[1], &second.base);
    (void)run_for(5, fd);
    cr_assert(first.round != 0 && second.round > first.round);
}

Test(repl_round, an_assumed_redis_8_0_gets_nothing_once_the_data_is_known_to_be_newer) {
    struct repl_history *history = fixture.server->repl.history;
    int fd = connect_and_send("REPLCONF capa rdb-channel-repl\r\n");
    (void)run_for(1, fd);
    cr_assert_gt(io_sim_write(fixture.sim, fd, BYTES_LIT("PSYNC ? -1\r\n")), 0);
    (void)run_for(30, fd);
    RUN(&fixture, 0, "SET", "k", "1");
    cr_assert_gt(run_for(5, fd), 0);
    (void)repl_version_note_too_old(&history->versions, REPL_LEVEL_REDIS_8_0, history->backlog.end);
    RUN(&fixture, 0, "SET", "k", "2");
    cr_assert_eq(run_for(5, fd), 0);
}

Test(repl_round, the_messages_between_a_session_and_its_connection_are_freed) {
    int fd = attach();
    struct repl_session *session =
        LINK_FIRST(struct repl_session, &fixture.server->repl.primary->sessions, link);
    struct shard *home = fixture.server->shards[session->home];
    struct heap *heap = heap_new(), *outer = mem_use_heap(heap);
    buf_put_bytes(&session->out, BYTES_LIT("\n"));
    repl_link__send(fixture.server->shards[0], session);
    LINK_FIRST(struct repl_link, &home->as_primary->links, link)->has_new_ack = true;
    repl_link_run(home);
    mem_use_heap(outer);
    cr_assert_eq(run_for(5, fd), 1);
    heap_collect(heap);
    cr_assert_eq(heap_stats(heap).allocated, 0);
    heap_delete(heap);
}
