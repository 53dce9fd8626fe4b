/* cluster_sim.c: runs cluster state machines (cluster/gossip) on a modelled network, disk and replication stream.
 *
 *   sim_cluster_sim [SEEDS [FIRST]]   6 to 9 nodes; a single seed prints their logs
 *   sim_cluster_sim --nodes N         one large cluster with default settings; reports convergence and traffic
 *   sim_cluster_sim --inject BUG N [FIRST]
 *                                     succeeds if one of N seeds loses a write with that bug of sync_group.h
 *
 * Faults: delay, connections that silently lose their data, partitions, pauses, kills, unfit nodes, and crashes just
 * before or after a save. Meanwhile an operator moves slots and starts manual failovers.
 *
 * Checked: no node votes twice in an epoch, even across restarts; every saved file loads; after the faults all nodes
 * agree on one owner per slot; a minority stops serving; the best replica is promoted; spare replicas migrate.
 * A failover takes little more than the node timeout, also after a split vote; a replaced primary finds its successor.
 * In every third seed the first shard has min-replicas-to-ack (sync_group.h), and must lose no acknowledged write. */
#include "cluster/gossip/health.h"
#include "cluster/gossip/node.h"
#include "cluster/gossip/ownership.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/command/command_id.h"
#include "core/config/sections/cluster.h"
#include "core/config/sections/network.h"
#include "test/sim/sync_group.h"
#include "test/unit/seed.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    DEFAULT_SEEDS = 30,
    STEP_MS = 10,
    WHEEL_STEPS = 256,
    TIMEOUT_MS = 2000,
    FAULTS = 10,
    SETTLE_MS = 300000
};

#define START_MS INT64_C(1700000000000)

/* One end of a connection. */
struct end {
    struct conn *conn;
    struct host *host;
    struct end *peer;
    struct gossip_link *link; /* NULL: not accepted, or closed */
    int64_t arrival_ms;       /* of the last segment sent to this end */
    bool is_losing;           /* a segment was lost, so no later one arrives */
};

struct conn {
    struct end ends[2];
    unsigned refs; /* links and segments */
};

enum segment_kind { SEGMENT_OPEN, SEGMENT_DATA, SEGMENT_CLOSE };

struct segment {
    struct link link;
    struct end *to;
    enum segment_kind kind;
    size_t len;
    char data[];
};

enum crash { CRASH_NEVER, CRASH_BEFORE_SAVE, CRASH_AFTER_SAVE, CRASH_AFTER_VOTE };

struct host {
    struct world *world;
    unsigned index;   /* its ports are index + 1 */
    struct gossip *g; /* NULL: dead */
    struct link input, output;
    struct buf disk;
    struct buf votes; /* their epochs, as uint64_t */
    uint64_t saved_version, voted_epoch;
    int64_t ticked_ms, paused_until_ms, offset;
    unsigned side; /* of a partition */
    enum crash crash;
    struct gossip_fitness fitness;
    struct sync_node *sync; /* NULL: it replicates asynchronously */
    struct acceptor_decisions decisions;
};

struct world {
    uint64_t seed;
    struct rng rng;
    struct config config;
    bool is_verbose, has_disks;
    int64_t now_ms;
    unsigned delay_steps, loss_per_mille;
    struct link wheel[WHEEL_STEPS];
    struct host *hosts;
    unsigned count;
    uint64_t packets, bytes, votes;
    enum sync_bug bug;
    struct sync_group *sync; /* NULL, or of the hosts with an index of 0, sync_stride and twice that */
    unsigned sync_stride;
};

#define EACH_HOST(h, w) for (struct host *h = (w)->hosts; h < (w)->hosts + (w)->count; h++)

static unsigned pick(struct world *w, unsigned bound) {
    return (unsigned)rng_below(&w->rng, bound);
}

static void expect(const struct world *w, bool condition, const char *what) {
    if (condition)
        return;
    EACH_HOST(h, w) {
        if (w->is_verbose)
            printf("node %u:\n%.*s", h->index + 1, (int)h->disk.len, h->disk.ptr);
    }
    sync_print(w->sync);
    printf("seed %" PRIu64 " at %" PRId64 " ms: expected %s\n", w->seed, w->now_ms - START_MS, what);
    exit(1);
}

/* ---- the network ---- */

static void release(struct conn *conn) {
    if (--conn->refs == 0)
        mem_free(conn);
}

static struct segment *pop_segment(struct link *list) {
    return link_is_empty(list) ? NULL : CONTAINER_OF(link_pop_front(list), struct segment, link);
}

static void free_segment(struct segment *s) {
    release(s->to->conn);
    mem_free(s);
}

static void drop_segments(struct link *list) {
    for (struct segment *s; (s = pop_segment(list));)
        free_segment(s);
}

static void queue(struct end *from, enum segment_kind kind, struct bytes data) {
    struct segment *s = mem_alloc(sizeof *s + data.len);
    *s = (struct segment){.to = from->peer, .kind = kind, .len = data.len};
    memcpy(s->data, data.ptr, data.len);
    from->conn->refs++;
    link_push_back(&from->host->output, &s->link);
}

static void *env_connect(void *ctx, struct gossip_link *link, const struct bus_address *to) {
    struct host *h = ctx;
    struct conn *conn = mem_alloc(sizeof *conn);
    conn->refs = 1;
    conn->ends[0] = (struct end){.conn = conn, .host = h, .peer = &conn->ends[1], .link = link};
    conn->ends[1] =
        (struct end){.conn = conn, .host = &h->world->hosts[to->bus_port - 1], .peer = conn->ends};
    queue(conn->ends, SEGMENT_OPEN, BYTES_LIT(""));
    return conn->ends;
}

static size_t env_send([[maybe_unused]] void *ctx, void *socket, struct bytes data) {
    queue(socket, SEGMENT_DATA, data);
    return 0;
}

static void env_close([[maybe_unused]] void *ctx, void *socket) {
    struct end *end = socket;
    end->link = NULL;
    queue(end, SEGMENT_CLOSE, BYTES_LIT(""));
    release(end->conn);
}

static void env_log(void *ctx, [[maybe_unused]] enum loglevel level, const char *text) {
    const struct host *h = ctx;
    if (h->world->is_verbose)
        printf("%7" PRId64 " node %u: %s\n", h->world->now_ms - START_MS, h->index + 1, text);
}

/* Votes on different links leave in any order. */
static void note_vote(struct host *h, uint64_t epoch) {
    const uint64_t *epochs = (const void *)h->votes.ptr;
    for (size_t i = 0; i < h->votes.len / sizeof epoch; i++)
        expect(h->world, epochs[i] != epoch, "at most one vote per epoch");
    buf_put(&h->votes, &epoch, sizeof epoch);
    if (epoch > h->voted_epoch)
        h->voted_epoch = epoch;
    h->world->votes++;
}

static void inspect(struct host *h, const struct segment *s) {
    struct world *w = h->world;
    struct bus_packet packet;
    w->bytes += s->len;
    for (size_t at = 0, len; at < s->len; at += len, w->packets++) {
        expect(w, !bus_check_prefix(s->data + at, &len), "a valid packet");
        if (len != BUS_HEADER_BYTES || bus_decode(bytes_of(s->data + at, len), &packet) ||
            packet.type != BUS_VOTE)
            continue;
        note_vote(h, packet.current_epoch);
    }
}

static void transmit(struct host *h) {
    struct world *w = h->world;
    for (struct segment *s; (s = pop_segment(&h->output));) {
        struct end *to = s->to;
        inspect(h, s);
        to->is_losing |= to->host->side != h->side || pick(w, 1000) < w->loss_per_mille;
        to->arrival_ms = MAX_OF(w->now_ms + (1 + (int64_t)pick(w, w->delay_steps)) * STEP_MS, to->arrival_ms);
        if (to->is_losing)
            free_segment(s);
        else
            link_push_back(&w->wheel[to->arrival_ms / STEP_MS % WHEEL_STEPS], &s->link);
    }
}

static void receive(struct host *h, const struct segment *s) {
    struct end *end = s->to;
    if (s->kind == SEGMENT_OPEN && h->g) {
        end->conn->refs++;
        end->link = gossip_link_accept(h->g, end, "10.0.0.1", "10.0.0.1");
    } else if (s->kind == SEGMENT_CLOSE) {
        gossip_link_close(end->link);
    } else if (!end->link) {
        queue(end, SEGMENT_CLOSE, BYTES_LIT(""));
    } else {
        size_t cut = pick(h->world, 8) ? 0 : pick(h->world, (unsigned)s->len);
        gossip_link_receive(end->link, bytes_of(s->data, cut));
        gossip_link_receive(end->link, bytes_of(s->data + cut, s->len - cut));
    }
}

/* ---- nodes ---- */

static struct host *host_of(const struct world *w, const struct gossip_node *node) {
    return node ? &w->hosts[node->address.bus_port - 1] : NULL;
}

static void apply_role(struct host *h) {
    const struct host *primary = host_of(h->world, h->g->myself->primary);
    struct acceptor_decisions decisions = gossip_role(h->g).decisions;
    acceptor_apply_decisions(sync_acceptor(h->world->sync, h->sync), &h->decisions, &decisions);
    h->decisions = decisions;
    h->sync->is_supervised = h->sync->is_among_members = decisions.may_found;
    h->sync->upstream = primary ? (int)(primary->sync - h->world->sync->nodes) : SYNC_NONE;
    h->sync->holds_writes = h->g->role.is_paused;
}

static void save(struct host *h) {
    if (h->sync)
        apply_role(h);
    h->saved_version = gossip_version(h->g);
    h->disk.len = 0;
    if (h->world->has_disks)
        gossip_export(h->g, &h->disk);
}

static void start(struct host *h) {
    static const struct gossip_env env = {
        .connect = env_connect, .send = env_send, .close = env_close, .log = env_log};
    struct world *w = h->world;
    struct buf error = {0};
    char secret[BUS_ID_SIZE];
    if (h->g)
        return;
    snprintf(secret, sizeof secret, "%040" PRIx64, rng_next(&w->rng));
    config_network_mut(&w->config)->port = (int)h->index + 1;
    h->g = gossip_new(&(struct gossip_options){.env = &env,
                                               .ctx = h,
                                               .seed = rng_next(&w->rng),
                                               .secret = secret,
                                               .bus_port = (uint16_t)config_network(&w->config)->port,
                                               .now_ms = w->now_ms});
    expect(w, gossip_load(h->g, buf_bytes(&h->disk), &error), "the saved file to load");
    gossip_configure(h->g, &w->config);
    h->ticked_ms = w->now_ms - pick(w, 100);
    h->decisions = (struct acceptor_decisions){0};
    if (h->sync)
        sync_start(w->sync, h->sync);
    save(h);
    env_log(h, LOGLEVEL_NOTICE, h->g->myself->id);
}

static void kill_host(struct host *h) {
    env_log(h, LOGLEVEL_NOTICE, "killed");
    drop_segments(&h->output);
    if (h->g)
        gossip_free(h->g);
    if (h->sync)
        sync_stop(h->world->sync, h->sync);
    h->g = NULL;
    h->crash = CRASH_NEVER;
}

static bool is_writing(const struct host *primary) {
    return !primary->g->role.is_paused && !primary->fitness.is_failing;
}

/* While a primary writes, a replica lags by more the higher its index is. */
static void replicate(struct host *h) {
    const struct host *primary = host_of(h->world, h->g->myself->primary);
    bool is_linked = primary && primary->g && primary->side == h->side;
    if (is_linked)
        h->offset = primary->offset - (is_writing(primary) ? (int64_t)h->index * 100 : 0);
    else if (!primary && is_writing(h))
        h->offset++;
    struct gossip_progress progress = {.role_serial = h->g->role.serial,
                                       .offset = h->offset,
                                       .is_complete = true,
                                       .link_idle_ms = is_linked ? 0 : -1};
    if (h->sync) {
        progress.offset = h->world->sync->writes[h->sync->tip].offset;
        progress.acceptor = sync_publish(h->world->sync, h->sync);
    }
    gossip_report(h->g, &progress);
}

static void run_host(struct host *h) {
    int64_t now_ms = h->world->now_ms;
    bool is_due = h->g && now_ms >= h->ticked_ms + gossip_tick_ms(h->g);
    uint64_t voted_epoch = h->voted_epoch;
    if (h->g)
        gossip_set_clock(h->g, now_ms, now_ms);
    for (struct segment *s; (s = pop_segment(&h->input)); free_segment(s))
        receive(h, s);
    if (is_due) {
        h->ticked_ms = now_ms;
        replicate(h);
        struct gossip_fitness fitness = h->fitness;
        fitness.is_superseded = h->sync && acceptor_is_superseded(&h->sync->acceptor);
        fitness.is_failing |= fitness.is_superseded;
        gossip_tick(h->g, fitness);
    }
    if (h->g)
        gossip_flush(h->g);
    if (h->g && gossip_version(h->g) != h->saved_version) {
        if (h->crash != CRASH_BEFORE_SAVE)
            save(h);
        if (h->crash == CRASH_BEFORE_SAVE || h->crash == CRASH_AFTER_SAVE)
            kill_host(h);
    }
    transmit(h);
    if (h->crash == CRASH_AFTER_VOTE && h->voted_epoch != voted_epoch) {
        kill_host(h);
        start(h);
        expect(h->world, h->g->last_vote_epoch == h->voted_epoch, "a vote to be durable");
    }
}

static void step_sync(struct world *w) {
    for (unsigned a = 0; a < SYNC_NODES; a++)
        w->sync->nodes[a].is_running = w->now_ms >= w->hosts[a * w->sync_stride].paused_until_ms;
    sync_step(w->sync, w->now_ms);
    expect(w, !w->sync->has_lost_write || w->bug, "no acknowledged write to be lost");
}

static void run_for(struct world *w, int64_t duration_ms) {
    for (int64_t end_ms = w->now_ms + duration_ms; w->now_ms < end_ms;) {
        w->now_ms += STEP_MS;
        if (w->sync)
            step_sync(w);
        for (struct segment *s; (s = pop_segment(&w->wheel[w->now_ms / STEP_MS % WHEEL_STEPS]));)
            link_push_back(&s->to->host->input, &s->link);
        EACH_HOST(h, w) {
            if (w->now_ms >= h->paused_until_ms)
                run_host(h);
        }
    }
}

/* Runs a subcommand of CLUSTER, unless the node is dead or paused. Returns whether it succeeded. */
ATTR_PRINTF(3, 4) static bool command(struct host *h, enum command_id id, const char *format, ...) {
    char line[128], *rest = line;
    struct bytes argv[5] = {BYTES_LIT("cluster")};
    struct buf reply = {0};
    struct resp_out out = {.buf = &reply, .proto = 2};
    struct gossip_request request = {.id = id, .argc = 1, .argv = argv, .out = &out};
    va_list args;
    if (!h->g || h->world->now_ms < h->paused_until_ms)
        return false;
    va_start(args, format);
    vsnprintf(line, sizeof line, format, args);
    va_end(args);
    env_log(h, LOGLEVEL_NOTICE, line);
    while (rest)
        argv[request.argc++] = bytes_cstr(strsep(&rest, " "));
    gossip_command(h->g, &request);
    buf_deinit(&reply);
    return out.errors == 0;
}

/* ---- convergence ---- */

static bool is_in_majority(const struct host *h) {
    return h->g && h->side == 0;
}

/* True if `node`, an entry of some table, is what that node says about itself. */
static bool is_accurate(const struct world *w, const struct gossip_node *node) {
    const struct host *h = host_of(w, node);
    if (!is_in_majority(h))
        return node->slot_count == 0;
    const struct gossip_node *self = h->g->myself;
    if ((node->flags & (NODE_FAILING | NODE_HANDSHAKE)) ||
        host_of(w, node->primary) != host_of(w, self->primary))
        return false;
    if (node->primary)
        return !gossip_is_replica(node->primary) && is_in_majority(host_of(w, node->primary));
    return node->config_epoch == self->config_epoch &&
           memcmp(gossip_node_slots(node), gossip_node_slots(self), sizeof *node->slots) == 0;
}

static bool has_converged(const struct world *w) {
    if (w->sync && w->sync->needed != 0 && !(sync_is_steady(w->sync) && w->sync->acked != 0))
        return false;
    EACH_HOST(h, w) {
        if (is_in_majority(h) &&
            (!h->g->is_up || h->g->node_count != w->count || h->g->manual.deadline_ms != 0))
            return false;
    }
    EACH_HOST(h, w) {
        for (unsigned i = 0; is_in_majority(h) && i < w->count; i++)
            if (!is_accurate(w, h->g->nodes[i]))
                return false;
    }
    return true;
}

/* Returns the seconds that it took. */
static double settle(struct world *w, const char *what) {
    int64_t begun_ms = w->now_ms;
    do {
        run_for(w, 100);
        expect(w, w->now_ms - begun_ms < SETTLE_MS, what);
    } while (!has_converged(w));
    return (double)(w->now_ms - begun_ms) / 1000;
}

/* ---- scenarios ---- */

/* As redis-cli does: all nodes meet the first. */
static double create(struct world *w, unsigned primaries, bool has_epochs) {
    w->now_ms = START_MS;
    w->delay_steps = 1;
    w->hosts = mem_zalloc(w->count * sizeof *w->hosts);
    for (size_t i = 0; i < WHEEL_STEPS; i++)
        link_init_head(&w->wheel[i]);
    for (unsigned i = 0; i < w->count; i++) {
        struct host *h = &w->hosts[i];
        *h = (struct host){.world = w, .index = i, .offset = 1000000};
        link_init_head(&h->input);
        link_init_head(&h->output);
        start(h);
        command(h, COMMAND_CLUSTER_SET_CONFIG_EPOCH, "set-config-epoch %u", has_epochs ? i + 1 : 0);
        if (i < primaries)
            command(h, COMMAND_CLUSTER_ADDSLOTSRANGE, "addslotsrange %u %u",
                    i * KEYHASH_SLOT_COUNT / primaries, (i + 1) * KEYHASH_SLOT_COUNT / primaries - 1);
        command(h, COMMAND_CLUSTER_MEET, "meet 10.0.0.1 1 1");
    }
    double seconds = settle(w, "all nodes to meet");
    for (unsigned i = primaries; i < w->count; i++)
        command(&w->hosts[i], COMMAND_CLUSTER_REPLICATE, "replicate %s",
                w->hosts[i % primaries].g->myself->id);
    return seconds + settle(w, "the replicas to be known");
}

static void destroy(struct world *w) {
    EACH_HOST(h, w) {
        kill_host(h);
        drop_segments(&h->input);
        drop_segments(&h->output);
        buf_deinit(&h->disk);
        buf_deinit(&h->votes);
    }
    for (size_t i = 0; i < WHEEL_STEPS; i++)
        drop_segments(&w->wheel[i]);
    mem_free(w->hosts);
    config_deinit(&w->config);
}

static void heal(struct world *w) {
    if (w->sync)
        memset(w->sync->is_cut, 0, sizeof w->sync->is_cut);
    EACH_HOST(h, w) {
        h->side = 0;
        h->paused_until_ms = 0;
        h->crash = CRASH_NEVER;
        h->fitness = (struct gossip_fitness){0};
        start(h);
    }
}

static void import_slot(struct host *h, unsigned slot) {
    if (h->g && h->g->owners[slot] &&
        command(h, COMMAND_CLUSTER_SETSLOT, "setslot %u importing %s", slot, h->g->owners[slot]->id))
        command(h, COMMAND_CLUSTER_SETSLOT, "setslot %u node %s", slot, h->g->myself->id);
}

static void inject_fault(struct world *w) {
    static const char *const failovers[] = {"failover", "failover", "failover force", "failover takeover"};
    struct host *h = &w->hosts[pick(w, w->count)];
    switch (pick(w, 10)) {
    case 0: kill_host(h); break;
    case 1: h->crash = (enum crash)(1 + pick(w, CRASH_AFTER_VOTE)); break;
    case 2: h->paused_until_ms = w->now_ms + pick(w, 4 * TIMEOUT_MS); break;
    case 3: import_slot(h, pick(w, 4) * 5000); break;
    case 4: command(h, COMMAND_CLUSTER_FAILOVER, "%s", failovers[pick(w, COUNT_OF(failovers))]); break;
    case 5: EACH_HOST(other, w) { other->side = pick(w, 4) == 0;
        }
        break;
    case 6:
        EACH_HOST(other, w) { /* competing elections */
            if (pick(w, 2))
                command(other, COMMAND_CLUSTER_FAILOVER, "failover force");
        }
        break;
    case 7: h->fitness = (struct gossip_fitness){.is_failing = true, .has_stopped = pick(w, 2)}; break;
    default: heal(w);
    }
}

/* The first replica of node 0 is unfit too. */
static void check_resignation(struct world *w, unsigned primaries) {
    struct host *first = w->hosts, *best = first + primaries;
    bool has_spare = w->count > 2 * primaries;
    first->fitness.is_failing = best->fitness.is_failing = true;
    for (int64_t ms = 0; ms < 6 * TIMEOUT_MS + 2000; ms += 100) {
        run_for(w, 100);
        expect(w, has_spare || first[1].g->is_up, "no resignation without a fit replica");
    }
    expect(w, (has_spare ? best + primaries : first)->g->myself->slot_count != 0,
           "only a fit replica to replace an unfit primary");
}

/* All replicas of node 0 but the last die after announcing more data, so the last waits over two node timeouts. */
static void check_late_successor(struct world *w) {
    enum { PRIMARIES = 3, REPLICAS = 7 };
    w->count = PRIMARIES * REPLICAS + 1;
    create(w, PRIMARIES, true);
    struct host *first = w->hosts, *last = first + w->count - 1;
    first->offset *= 2;
    run_for(w, 2 * TIMEOUT_MS);
    for (struct host *h = first + PRIMARIES; h < last; h += PRIMARIES)
        kill_host(h);
    first->offset /= 2;
    first->fitness.is_failing = true;
    run_for(w, 8 * TIMEOUT_MS);
    expect(w, last->g->myself->slot_count != 0, "the replica of the last rank to replace an unfit primary");
}

/* A pause that is shorter than the node timeout causes no failover. A longer one does so without further waits. */
static void check_downtime(struct world *w, unsigned primaries) {
    struct host *first = w->hosts, *best = first + primaries;
    first->paused_until_ms = w->now_ms + TIMEOUT_MS - 100;
    run_for(w, 2 * TIMEOUT_MS + pick(w, TIMEOUT_MS));
    expect(w, w->votes == 0, "no election after a short pause");
    kill_host(first);
    run_for(w, TIMEOUT_MS + 400);
    expect(w, best->g->myself->slot_count != 0, "a successor right after the node timeout");
}

/* Two replicas ask for votes in one epoch: siblings if there is a spare, and otherwise those of two shards. */
static void check_split_vote(struct world *w, unsigned primaries) {
    struct host *one = w->hosts + primaries, *other = one + (w->count > 2 * primaries ? primaries : 1);
    command(one, COMMAND_CLUSTER_FAILOVER, "failover force");
    command(other, COMMAND_CLUSTER_FAILOVER, "failover force");
    w->delay_steps = 3;
    run_for(w, TIMEOUT_MS);
    expect(w, one->g->myself->slot_count != 0 || other->g->myself->slot_count != 0, "a winner");
    expect(w, other != one + 1 || (!one->g->myself->primary && !other->g->myself->primary), "two winners");
}

/* The voters refuse the first request, because they do not know yet that node 0 has failed. Without retries, the next
 * would follow after four node timeouts. A retry may split the vote with a spare replica, which costs two seconds. */
static void check_refused_vote(struct world *w, unsigned primaries) {
    struct host *best = w->hosts + primaries;
    kill_host(w->hosts);
    run_for(w, TIMEOUT_MS / 2);
    for (unsigned i = 1; i < primaries; i++)
        w->hosts[i].g->dropped_type = BUS_FAIL;
    gossip_health_mark_failed(best->g, best->g->myself->primary, best->g->myself);
    run_for(w, 100);
    for (unsigned i = 1; i < primaries; i++)
        w->hosts[i].g->dropped_type = -1;
    expect(w, settle(w, "a failover") * 1000 < 3 * TIMEOUT_MS, "a refused election to be repeated");
}

/* While node 0 is down, its shard may get a primary from another shard, and gives a slot away. */
static void check_return(struct world *w, unsigned primaries) {
    struct host *first = w->hosts, *successor = first + primaries;
    kill_host(first);
    settle(w, "a failover");
    if (pick(w, 4)) {
        command(successor + 1, COMMAND_CLUSTER_REPLICATE, "replicate %s", successor->g->myself->id);
        settle(w, "a replica to move");
        command(++successor, COMMAND_CLUSTER_FAILOVER, "failover takeover");
        settle(w, "a second failover");
    }
    import_slot(first + 2, pick(w, 2)); /* an UPDATE describes the owner of the first slot */
    settle(w, "a slot to move");
    successor->paused_until_ms = w->now_ms + pick(w, TIMEOUT_MS / 2);
    w->delay_steps = 1 + pick(w, 20);
    start(first);
    while (!first->g->myself->primary)
        run_for(w, STEP_MS);
    expect(w, host_of(w, first->g->myself->primary) == successor, "a primary to follow its successor");
}

/* Node 0 has two replicas if there is a spare, and every other primary has one. */
static void check_failover(struct world *w, unsigned primaries) {
    static void (*const checks[])(struct world *, unsigned) = {check_downtime, check_split_vote,
                                                               check_refused_vote, check_return};
    struct host *first = w->hosts, *best = first + primaries;
    run_for(w, TIMEOUT_MS);
    expect(w, w->votes == 0, "no election without a fault");
    expect(w, strcmp(first->g->secret, best->g->secret) == 0, "one internal secret");
    if (w->seed % 3 == 1) {
        checks[w->seed / 3 % COUNT_OF(checks)](w, primaries);
    } else if (w->count > 2 * primaries && pick(w, 3) == 0) {
        kill_host(best + 1);
        run_for(w, 5000 + 4 * TIMEOUT_MS);
        expect(w,
               (host_of(w, best->g->myself->primary) == first + 1) !=
                   (host_of(w, best[primaries].g->myself->primary) == first + 1),
               "one spare replica to migrate");
    } else if (pick(w, 3) == 0) {
        check_resignation(w, primaries);
    } else {
        first->side = 1;
        run_for(w, TIMEOUT_MS * 3 / 2 + 300);
        expect(w, !first->g->is_up, "the minority to stop serving");
        settle(w, "a failover");
        expect(w, best->g->myself->slot_count != 0, "the replica with the highest offset to be promoted");
    }
    heal(w);
}

/* Replication has its own partitions, so that a primary may work although the cluster has lost it. */
static void inject_sync_fault(struct world *w) {
    struct host *h = &w->hosts[pick(w, SYNC_NODES) * w->sync_stride];
    if (w->sync->is_harsh && !w->bug && sync_is_steady(w->sync) && h->g->myself->primary && pick(w, 3) == 0) {
        h->g->reset_count++; /* as if it took its primary for another shard's */
        apply_role(h);       /* at once, or a second node could lose its promises too */
    }
    switch (pick(w, 11)) {
    case 0: kill_host(h); break;
    case 1:
        kill_host(h);
        start(h);
        break;
    case 2: h->crash = (enum crash)(1 + pick(w, CRASH_AFTER_SAVE)); break;
    case 3: h->paused_until_ms = w->now_ms + pick(w, 4 * TIMEOUT_MS); break;
    case 4: command(h, COMMAND_CLUSTER_FAILOVER, "failover"); break;
    case 5:
    case 6: w->sync->is_cut[pick(w, SYNC_NODES)][pick(w, SYNC_NODES)] = true; break;
    case 7: h->side = !h->side; break;
    case 8: EACH_HOST(other, w) { other->side = other->sync && other->sync->upstream == SYNC_NONE;
        }
        break;
    default: heal(w);
    }
}

/* An unfit primary makes way for a replica with every acknowledged write, however many other writes it has itself. */
static void check_sync_resignation(struct world *w) {
    for (unsigned i = 1; i < SYNC_NODES; i++)
        w->sync->is_cut[0][i] = true;
    run_for(w, 3 * TIMEOUT_MS);
    w->hosts->fitness.is_failing = true;
    run_for(w, 3 * TIMEOUT_MS);
    heal(w);
    expect(w, w->votes != 0, "a resignation despite unacknowledged writes");
    settle(w, "acknowledged writes after a resignation");
}

static void run_sync_seed(struct world *w, unsigned primaries) {
    w->sync = sync_new(w->seed, w->bug);
    w->sync->now_ms = w->now_ms;
    w->sync_stride = primaries;
    w->sync->port_step = (int)primaries;
    for (unsigned i = 0; i < SYNC_NODES; i++) {
        struct host *h = &w->hosts[i * primaries];
        h->sync = &w->sync->nodes[i];
        h->decisions = gossip_role(h->g).decisions;
        h->sync->is_supervised = h->sync->is_among_members = h->decisions.may_found;
        sync_start(w->sync, h->sync);
    }
    settle(w, "a membership");
    if (!w->bug && w->seed % 9 == 0)
        check_sync_resignation(w);
    w->delay_steps = 1 + pick(w, 10);
    for (int i = 0; i < 2 * FAULTS && !w->sync->has_lost_write; i++) {
        inject_sync_fault(w);
        run_for(w, pick(w, pick(w, 4) ? 3 * TIMEOUT_MS : 200));
    }
    w->delay_steps = 1;
    heal(w);
    if (w->sync->is_harsh)
        run_for(w, 5 * TIMEOUT_MS);
    else
        settle(w, "acknowledged writes after the faults");
}

static void run_seed(struct world *w) {
    unsigned primaries = 3 + pick(w, 2);
    bool is_sync = w->bug || w->seed % 3 == 0;
    w->count = 2 * primaries + (is_sync ? 1 : pick(w, 2));
    w->has_disks = true;
    config_cluster_mut(&w->config)->cluster_node_timeout = TIMEOUT_MS;
    if (!is_sync && w->seed % 100 == 2) {
        check_late_successor(w);
        return;
    }
    create(w, primaries, pick(w, 2));
    if (is_sync) {
        run_sync_seed(w, primaries);
        return;
    }
    check_failover(w, primaries);
    w->delay_steps = 1 + pick(w, pick(w, 4) ? 10 : 100);
    w->loss_per_mille = pick(w, 30);
    for (int i = 0; i < FAULTS; i++) {
        inject_fault(w);
        run_for(w, pick(w, pick(w, 3) ? 3 * TIMEOUT_MS : 200));
    }
    w->delay_steps = 1;
    w->loss_per_mille = 0;
    heal(w);
    settle(w, "one owner per slot after the faults");
}

static void run_large(struct world *w) {
    enum { IDLE_S = 15 };
    printf("%u nodes, %u primaries, %d ms one-way delay\n", w->count, w->count / 2, STEP_MS);
    printf("creation: %.1f s\n", create(w, w->count / 2, true));
    run_for(w, config_cluster(&w->config)->cluster_node_timeout / 2);
    w->packets = w->bytes = 0;
    run_for(w, IDLE_S * 1000);
    printf("idle, sent per node: %.1f packets/s, %.1f KiB/s\n", (double)w->packets / w->count / IDLE_S,
           (double)w->bytes / 1024 / w->count / IDLE_S);
    kill_host(&w->hosts[1]);
    printf("from killing a primary until all know its successor: %.1f s\n", settle(w, "a failover"));
}

int main(int argc, char **argv) {
    bool is_large = argc == 3 && strcmp(argv[1], "--nodes") == 0;
    enum sync_bug bug = argc >= 4 && strcmp(argv[1], "--inject") == 0
                            ? (enum sync_bug)strtol(argv[2], NULL, 10)
                            : SYNC_NO_BUG;
    uint64_t count = is_large   ? 1
                     : argc > 1 ? strtoull(argv[bug ? 3 : 1], NULL, 10)
                                : test_rounds(DEFAULT_SEEDS);
    uint64_t first = argc == (bug ? 5 : 3) ? strtoull(argv[argc - 1], NULL, 10) : 1, votes = 0;
    for (uint64_t i = 0; i < count; i++) {
        struct world world = {
            .seed = first + i, .count = (unsigned)first, .is_verbose = count == 1 && !is_large, .bug = bug};
        expect(&(struct world){.now_ms = START_MS}, !is_large || (first >= 6 && first <= GOSSIP_NODES_MAX),
               "6 to 16384 nodes");
        rng_init(&world.rng, world.seed);
        config_init_defaults(&world.config);
        (is_large ? run_large : run_seed)(&world);
        destroy(&world);
        bool is_found = world.sync && world.sync->has_lost_write;
        free(world.sync);
        if (is_found) {
            printf("seed %" PRIu64 " loses an acknowledged write\n", world.seed);
            return 0;
        }
        votes += world.votes;
    }
    printf("%" PRIu64 " seeds passed, %" PRIu64 " votes cast\n", count, votes);
    return bug != SYNC_NO_BUG;
}
