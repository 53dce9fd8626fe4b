/* repl_round_test.c: backpressure between writers, the merge and a replica, in the simulator's time. */
#include "core/config/sections/clients.h"
#include "core/config/sections/network.h"
#include "shards/frontend/clients/accept.h"
#include "shards/frontend/clients/listeners.h"
#include "shards/replication/history/repl_history.h"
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

/* Runs the shards, and returns the bytes read from `fd` meanwhile. Nothing is read if it is -1. */
static size_t run_for(int64_t ms, int fd) {
    static char sink[1 << 20];
    size_t bytes = 0;
    for (int64_t ns = 0; ns < ms * 1000000; ns += STEP_NS) {
        for (unsigned i = 0; i < SHARDS; i++)
            event_loop_run_once(fixture.server->shards[i], false);
        io_sim_advance(fixture.sim, STEP_NS);
        for (ssize_t got; fd >= 0 && (got = io_sim_read(fixture.sim, fd, sink, sizeof sink)) > 0;)
            bytes += (size_t)got;
    }
    return bytes;
}

/* Attaches a replica and writes more than REPL_OWED_BYTES, far above its output limit, in one round. */
static int attach_and_write(void) {
    static char value[VALUE_BYTES + 1];
    int fd = connect_and_send("PSYNC ? -1\r\n");
    cr_assert_gt(run_for(30, fd), 0);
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
