/* replica_sim.c: a primary with one or two replicas on shard streams or the standard stream, under
 * the ledger workload.
 *
 * Single streams stall or break at random points, and the primary is killed at a random step. Then the replica with the
 * higher offset is promoted, and the other continues from it. In other runs the replica has an AOF, and is killed or
 * loses power. See seeds.h for usage. */
#include "core/config/sections/replication.h"
#include "core/io/io_backend.h"
#include "shards/replication/history/repl_history.h"
#include "shards/replication/primary/repl_primary_state.h"
#include "shards/replication/replica/replica_state.h"
#include "shards/storage/recovery/loading.h"
#include "test/sim/harness/seeds.h"
#include "test/sim/harness/workload_ledger.h"
#include "test/sim/io/io_sim_internal.h"

enum {
    AOF_ONE_IN = 4,
    FORGET_ONE_IN = 25,
    RUN_STEPS_MAX = 12000,
    STALL_STEPS = 1500,
    WAIT_STEPS_MAX = 1000000
};

struct test {
    struct harness h;
    struct node other;
    struct node_options replica_options, other_options;
    struct ledger *ledger;
    bool is_cut;            /* a stream has been */
    int64_t excused_offset; /* the primary's, when the socket of a standard stream was last full */
};

#define STEP_UNTIL(run, condition)                                                                           \
    for (unsigned steps = 0; !(run)->h.has_failed && !(condition); steps++)                                  \
    steps < WAIT_STEPS_MAX ? (void)harness_step_server(&(run)->h)                                            \
                           : harness_fail(&(run)->h, "never: %s", #condition)

static bool one_in(struct test *run, unsigned n) {
    return rng_below(&run->h.rng, n) == 0;
}

static const struct replica *link_of(const struct node *node) {
    return node->server->repl.replica;
}

static int64_t offset_of(const struct node *node) {
    return node->server->repl.history->backlog.end;
}

/* Appends the reply to `out`, which may be NULL. */
static void ask(struct test *run, const struct node *node, const char *command, struct buf *out) {
    struct client c = client_of_port(&run->h, node->port);
    client_command(&c, "%s", command);
    if (client_await(&c) && client_reply(&c, 0).ptr[0] == '-')
        harness_fail(&run->h, "%s: %.*s", command, (int)client_replies(&c).len, client_replies(&c).ptr);
    if (out != NULL)
        buf_put_bytes(out, client_replies(&c));
    client_drop(&c);
    client_free(&c);
}

static struct node_options draw_replica(struct test *run) {
    return (struct node_options){.shards = 1 + (unsigned)rng_below(&run->h.rng, 4),
                                 .is_visiting_on = !one_in(run, 4),
                                 .is_replica = true,
                                 .is_standard = one_in(run, 3),
                                 .disk = 1};
}

/* True once the primary's replies wait for the replica's stream. */
static bool is_served(const struct test *run, const struct node *replica) {
    if (config_replication(&replica->config)->repl_shard_streams)
        return link_of(replica)->has_stream_start;
    REPL_EACH_SESSION(session, run->h.node.server->repl.primary) {
        if (session->senders == NULL && !repl_replica_is_streaming(&session->replica))
            return false;
    }
    return atomic_load(&replica->server->is_link_up);
}

static void add_other(struct test *run) {
    struct harness *h = &run->h;
    run->other_options = draw_replica(run);
    run->other_options.is_other = true;
    run->other_options.disk = 2;
    run->other_options.is_chained = one_in(run, 2);
    must(node_open(&run->other, h->sim, &h->sched, &run->other_options));
    harness_await_sync(h, &run->other);
}

/* A firewall forgets an idle stream. The replica must notice that without a write, and connect again. */
static void forget_stream(struct test *run) {
    const struct server *server = run->h.node.server;
    struct io *io = server->shards[rng_below(&run->h.rng, server->shard_count)]->io;
    const struct link *senders = &CONTAINER_OF(io, struct sim_io, base)->senders;
    if (link_is_empty(senders))
        return;
    io_sim_partition(run->h.sim, CONTAINER_OF(senders->next, struct io_sender, link)->fd, true);
    STEP_UNTIL(run, !link_of(&run->h.replica)->has_stream_start);
    STEP_UNTIL(run, link_of(&run->h.replica)->has_stream_start);
}

static void set_up(struct test *run, bool has_aof) {
    struct harness *h = &run->h;
    struct buf push = {0};
    run->replica_options = draw_replica(run);
    run->replica_options.has_compression = h->options.has_compression;
    run->replica_options.tier = h->options.tier;
    run->replica_options.has_aof = has_aof;
    run->replica_options.is_standard &= !has_aof; /* that applies a pipeline, not whole rounds */
    run->replica_options.appendfsync = one_in(run, 2) ? APPENDFSYNC_ALWAYS : APPENDFSYNC_EVERYSEC;
    harness_add_replica(h, &run->replica_options);
    STEP_UNTIL(run, is_served(run, &h->replica));
    if (h->seed % FORGET_ONE_IN == 1)
        forget_stream(run);
    if (!has_aof && one_in(run, 2))
        add_other(run);
    buf_printf(&push, "RPUSH tok%s a b c%c", h->keys[0], '\0');
    ask(run, &h->node, push.ptr, NULL);
    buf_deinit(&push);
    STEP_UNTIL(run, h->node.server->repl.history->backlog.write_end > 0);
    int64_t offset = offset_of(&h->node);
    STEP_UNTIL(run,
               offset_of(&h->replica) >= offset && (!run->other.is_up || offset_of(&run->other) >= offset));
    if (has_aof)
        ask(run, &h->node, "WAITAOF 0 1 0", NULL);
    struct ledger_options options = {.has_keyless = one_in(run, 3), .has_other = run->other.is_up};
    options.has_flushall = options.has_keyless && one_in(run, 2);
    run->ledger = workload_ledger_add(h, &options);
}

/* A stream delivers nothing more. The primary may notice it at its next write. */
static void cut_stream(struct test *run) {
    const struct server *server = run->h.node.server;
    struct io *io = server->shards[rng_below(&run->h.rng, server->shard_count)]->io;
    const struct link *senders = &CONTAINER_OF(io, struct sim_io, base)->senders;
    if (link_is_empty(senders))
        return;
    struct io_sender *sender =
        CONTAINER_OF(one_in(run, 2) ? senders->next : senders->prev, struct io_sender, link);
    io_sim_partition(run->h.sim, sender->fd, true);
    if (!one_in(run, 4))
        sender->error = ERR_CLOSED;
    run->is_cut = true;
}

static void step_clients(struct test *run) {
    harness_step(&run->h);
    REPL_EACH_SESSION(session, run->h.node.server->repl.primary) {
        if (session->senders == NULL && session->replica.blocked_ms >= 0)
            run->excused_offset = offset_of(&run->h.node);
    }
}

static void run_clients(struct test *run, bool may_cut) {
    for (uint64_t steps = rng_below(&run->h.rng, RUN_STEPS_MAX); steps > 0 && !run->h.has_failed; steps--) {
        step_clients(run);
        if (may_cut && one_in(run, RUN_STEPS_MAX / 4))
            cut_stream(run);
    }
}

static void stop_thread(struct harness *h, const struct shard *shard) {
    for (struct sched_task *task = h->sched.tasks; task < h->sched.tasks + h->sched.count; task++)
        if (task->thread == &shard->thread)
            task->stalled_until = UINT64_MAX;
}

/* Stops one thread for good. The others must not promise anything that depends on it. */
static void run_without_shard(struct test *run, const struct node *node) {
    struct harness *h = &run->h;
    stop_thread(h, node->server->shards[rng_below(&h->rng, node->server->shard_count)]);
    for (unsigned steps = 0; steps < STALL_STEPS && !h->has_failed; steps++)
        step_clients(run);
}

static void drop_clients(struct test *run) {
    for (unsigned i = 0; i < run->h.client_count; i++)
        client_drop(&run->h.clients[i]);
}

/* ---- the replica fails ---- */

static void crash_replica(struct test *run) {
    struct harness *h = &run->h;
    struct node_options options = run->replica_options;
    bool is_power_cut = one_in(run, 3);
    node_kill(&h->replica, is_power_cut);
    node_kill(&h->node, false);
    drop_clients(run);
    options.is_replica = false;
    if (!harness_restart(h, &options))
        return;
    bool may_lose = is_power_cut && options.appendfsync != APPENDFSYNC_ALWAYS;
    /* The recovery of a node with cold values runs the event loops, and so also applies the unapplied writes. */
    workload_ledger_check(h, run->ledger, NODE_PORT, may_lose ? LEDGER_PREFIX : LEDGER_SEEN_PREFIX);
}

/* ---- the primary fails ---- */

static bool has_full_socket(const struct test *run) {
    const struct server *server = run->h.node.server;
    for (unsigned i = 0; i < server->shard_count; i++)
        if (server->shards[i]->as_primary->has_unsent)
            return true;
    REPL_EACH_SESSION(session, server->repl.primary) {
        const struct repl_replica *replica = &session->replica;
        if (session->senders == NULL &&
            (replica->blocked_ms >= 0 || replica->sent_offset < run->excused_offset))
            return true;
    }
    return false;
}

/* A simulated kill resets the link, which discards what is in flight. So the primary first hangs until the replica has
 * what the kernel was given. */
static void deliver_standard_stream(struct test *run, const struct node *replica) {
    const struct server *server = run->h.node.server;
    int64_t offset = INT64_MAX;
    if (config_replication(&replica->config)->repl_shard_streams)
        return;
    for (unsigned i = 0; i < server->shard_count; i++)
        stop_thread(&run->h, server->shards[i]);
    REPL_EACH_SESSION(session, server->repl.primary) {
        if (session->senders == NULL)
            offset = MIN_OF(session->replica.sent_offset, offset);
    }
    STEP_UNTIL(run, offset_of(replica) >= offset);
}

static void promote(struct test *run, const struct node *node, enum ledger_promise promise) {
    bool is_down = link_of(node)->state == REPLICA_LINK_DOWN;
    int64_t offset = offset_of(node);
    ask(run, node, "REPLICAOF NO ONE", NULL);
    if (is_down && node->server->repl.history->previous_id_end != offset + 1)
        harness_fail(&run->h,
                     "the old replication ID covers writes that other replicas may have in another order");
    workload_ledger_check(&run->h, run->ledger, node->port, promise);
}

/* The other replica must continue with a partial resync. */
static void follow(struct test *run, const struct node *node, const struct node *primary) {
    struct buf ours = {0}, theirs = {0};
    int64_t loaded_ms = node->server->loading->started_ms;
    if (!run->other_options.is_chained)
        ask(run, node, primary == &run->other ? "REPLICAOF 127.0.0.1 7002" : "REPLICAOF 127.0.0.1 7001",
            NULL);
    ask(run, primary, "MSET a 1 b 2 c 3", NULL);
    ask(run, primary, "WAIT 1 0", NULL);
    STEP_UNTIL(run, strcmp(node->server->repl.history->id, primary->server->repl.history->id) == 0 &&
                        offset_of(node) == offset_of(primary) && node_is_quiet(node));
    if (node->server->loading->started_ms != loaded_ms)
        harness_fail(&run->h, "the other replica has needed a full sync");
    ask(run, primary, "DEBUG DIGEST", &theirs);
    ask(run, node, "DEBUG DIGEST", &ours);
    if (!bytes_equal(buf_bytes(&ours), buf_bytes(&theirs)))
        harness_fail(&run->h, "the other replica differs from the promoted one");
    buf_deinit(&ours);
    buf_deinit(&theirs);
}

static void fail_over(struct test *run) {
    struct harness *h = &run->h;
    const struct node *first = &h->replica, *second = &run->other;
    bool is_sibling = second->is_up && !run->other_options.is_chained;
    bool is_complete = !run->is_cut && !has_full_socket(run);
    is_complete &= !is_sibling || is_served(run, second);
    if (is_complete)
        deliver_standard_stream(run, first);
    if (is_complete && is_sibling)
        deliver_standard_stream(run, second);
    node_kill(&h->node, false);
    for (unsigned i = 0; i < h->client_count; i++)
        if (h->clients[i].port == NODE_PORT)
            h->clients[i].ops_left = 0;
    for (uint64_t steps = rng_below(&h->rng, RUN_STEPS_MAX / 10); steps > 0; steps--)
        harness_step(h);
    drop_clients(run);
    if (is_sibling || one_in(run, 2))
        STEP_UNTIL(run, link_of(first)->state == REPLICA_LINK_DOWN &&
                            (!is_sibling || link_of(second)->state == REPLICA_LINK_DOWN));
    if (is_sibling && offset_of(second) > offset_of(first)) {
        first = &run->other;
        second = &h->replica;
    }
    promote(run, first, is_complete ? LEDGER_ACKNOWLEDGED : LEDGER_SEEN_PREFIX);
    if (second->is_up && !h->has_failed)
        follow(run, second, first);
}

static void tear_down(struct test *run) {
    struct node *nodes[] = {&run->h.node, &run->h.replica, &run->other};
    for (size_t i = 0; i < COUNT_OF(nodes); i++) {
        if (nodes[i]->is_up)
            node_request_stop(nodes[i]);
        nodes[i]->is_up = false;
    }
    STEP_UNTIL(run, !harness_step_server(&run->h));
    for (size_t i = 0; i < COUNT_OF(nodes) && !run->h.has_failed; i++)
        if (nodes[i]->server != NULL)
            node_close(nodes[i]);
    if (!run->h.has_failed)
        harness_close(&run->h);
}

static bool replica_one(uint64_t seed) {
    struct test run = {0};
    struct rng rng;
    bool has_aof = seed % AOF_ONE_IN == 0;
    rng_init(&rng, seed ^ 0x4e911ca);
    struct node_options options = {.shards = 1 + (unsigned)rng_below(&rng, 5),
                                   .is_visiting_on = rng_below(&rng, 4) != 0};
    options.has_compression = seeds_has_compression(seed);
    options.tier = seeds_tier_of(seed) == SEEDS_TIER_USUAL ? NODE_TIER_SPILL_ALL : NODE_TIER_NONE;
    must(harness_open(&run.h, seed, &options));
    set_up(&run, has_aof);
    run_clients(&run, !has_aof && one_in(&run, 3));
    if (one_in(&run, 2))
        run_without_shard(&run, has_aof ? &run.h.replica : &run.h.node);
    if (!run.h.has_failed)
        (has_aof ? crash_replica : fail_over)(&run);
    if (!run.h.has_failed)
        tear_down(&run);
    return !run.h.has_failed;
}

int main(int argc, char **argv) {
    return seeds_main(
        argc, argv,
        &(struct seeds_options){.one = replica_one, .count = 200, .per_child = 25, .leaks = true});
}
