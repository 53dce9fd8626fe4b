/* sentinel_sim.c: real sentinels and modelled data nodes on a simulated network.
 *
 *     sim_sentinel_sim [COUNT [FIRST_SEED]]      with COUNT 1, prints every fault and event
 *     sim_sentinel_sim --inject BUG COUNT [FIRST] succeeds if a seed loses a write with that bug of sync_group.h
 *
 * Each seed injects partitions, pauses, kills, connection resets, disk failures and crashes right after a vote.
 * Safety: per epoch, each sentinel votes once, at most one is elected, and all name the same primary.
 * Liveness: once the faults end, all agree on one primary that all replicas follow; when that one is then killed, the
 * replica with the most data replaces it.
 * Even seeds run the data nodes with min-replicas-to-ack (sync_group.h), and must lose no acknowledged write. */
#include "cluster/sentinel/group.h"
#include "cluster/sentinel/parse.h"
#include "core/command/command_id.h"
#include "test/sim/sync_group.h"
#include "test/unit/seed.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    DATA_NODES = 3,
    HOSTS_MAX = DATA_NODES + 5,
    CONNS_MAX = 512,
    EPOCHS_MAX = 1024,
    ARGS_MAX = 8,
    NONE = -1
};
enum { STEP_MS = 20, FAULTS = 30, SETTLE_MS = 300000, STABLE_MS = 3000, DEFAULT_SEEDS = 200 };

/* A host's port is its index plus 1. */
struct host {
    struct world *world;
    int index;
    bool is_alive;
    int64_t paused_until;

    struct sentinel *sentinel;
    struct config_lines disk;
    bool is_disk_broken;
    bool crashes_after_vote, has_voted_now;
    int64_t tick_at;
    int64_t voted_epoch; /* survives restarts, unlike the sentinel's own memory */

    int upstream; /* NONE for a primary */
    int64_t link_up_at;
    uint64_t run_id;
};

struct conn {
    struct host *from, *to;     /* from is NULL for a free slot */
    struct sentinel_link *link; /* NULL once the sentinel has closed it; what it sent may still arrive */
    struct buf requests, replies;
    bool is_reset, is_subscribed;
};

struct world {
    uint64_t seed;
    bool is_verbose;
    struct rng rng;
    int64_t now;
    int host_count, conn_count, elections;
    uint64_t latency_steps; /* mean */
    struct host hosts[HOSTS_MAX];
    struct conn conns[CONNS_MAX];
    bool is_cut[HOSTS_MAX][HOSTS_MAX];
    bool has_leader[EPOCHS_MAX];
    int primary_port[EPOCHS_MAX];
    enum sync_bug bug;
    struct sync_group *sync; /* NULL: replication is asynchronous */
};

static void expect(const struct world *w, bool condition, const char *what) {
    if (condition)
        return;
    sync_print(w->sync);
    printf("seed %" PRIu64 " at %" PRId64 " ms: expected %s\n", w->seed, w->now, what);
    exit(1);
}

static int pick(struct world *w, int bound) {
    return (int)rng_below(&w->rng, (uint64_t)bound);
}

static bool is_running(const struct host *h) {
    return h->is_alive && h->world->now >= h->paused_until;
}

static struct sync_node *sync_node_of(const struct host *h) {
    return h->world->sync && h->index < DATA_NODES ? &h->world->sync->nodes[h->index] : NULL;
}

/* ---- the sentinels' environment ---- */

static int64_t env_now(void *ctx) {
    return ((struct host *)ctx)->world->now;
}

static void *env_connect(void *ctx, struct sentinel_link *link, const struct sentinel_target *target,
                         char *local_ip_out) {
    struct world *w = ((struct host *)ctx)->world;
    struct host *to = &w->hosts[target->port - 1];
    int i = 0;
    while (i < w->conn_count && w->conns[i].from)
        i++;
    must(i < CONNS_MAX);
    w->conn_count += i == w->conn_count;
    w->conns[i] = (struct conn){.from = ctx, .to = to, .link = link, .is_reset = !to->is_alive};
    snprintf(local_ip_out, SENTINEL_IP_SIZE, "%s", target->ip);
    return &w->conns[i];
}

static void env_send([[maybe_unused]] void *ctx, void *socket, struct bytes data) {
    buf_put_bytes(&((struct conn *)socket)->requests, data);
}

static void env_close([[maybe_unused]] void *ctx, void *socket) {
    ((struct conn *)socket)->link = NULL;
}

static bool env_save(void *ctx) {
    struct host *h = ctx;
    if (h->is_disk_broken)
        return false;
    config_lines_clear(&h->disk);
    sentinel_export(h->sentinel, &h->disk);
    return true;
}

static void env_event(void *ctx, [[maybe_unused]] enum loglevel level, const char *type, struct bytes text) {
    struct host *h = ctx;
    struct world *w = h->world;
    const struct sentinel_group *group = h->sentinel->groups[0];
    must(h->sentinel->current_epoch < EPOCHS_MAX);
    if (w->is_verbose)
        printf("%7" PRId64 " %d: %s %.*s\n", w->now, h->index + 1, type, (int)text.len, text.ptr);
    if (strcmp(type, "+vote-for-leader") == 0) {
        expect(w, group->vote.epoch > h->voted_epoch, "one vote per sentinel and epoch");
        h->voted_epoch = group->vote.epoch;
        h->has_voted_now = true;
    } else if (strcmp(type, "+elected-leader") == 0) {
        expect(w, !w->has_leader[group->failover.epoch], "one leader per epoch");
        w->has_leader[group->failover.epoch] = true;
        w->elections++;
    }
}

static const struct sentinel_env env = {.now_ms = env_now,
                                        .connect = env_connect,
                                        .send = env_send,
                                        .close = env_close,
                                        .save = env_save,
                                        .event = env_event};

/* ---- data nodes ---- */

static bool is_replicating(const struct world *w, const struct host *h) {
    return h->is_alive && h->upstream != NONE && w->hosts[h->upstream].is_alive &&
           w->hosts[h->upstream].upstream == NONE && !w->is_cut[h->upstream][h->index];
}

static void reset_conns(struct host *h, const struct conn *except) {
    for (struct conn *c = h->world->conns; c < h->world->conns + h->world->conn_count; c++)
        c->is_reset |= c->to == h && c != except;
}

/* A node with a higher index has more data. */
static void reply_info(const struct world *w, const struct host *h, struct resp_out *out) {
    struct buf text = {0};
    buf_printf(&text, "run_id:%040" PRIx64 "\r\nrole:%s\r\n", h->run_id,
               h->upstream == NONE ? "master" : "slave");
    if (h->upstream != NONE)
        buf_printf(
            &text,
            "master_host:10.0.0.1\r\nmaster_port:%d\r\nmaster_link_status:%s\r\nslave_repl_offset:%d\r\n"
            "master_link_down_since_seconds:%" PRId64 "\r\n",
            h->upstream + 1, is_replicating(w, h) ? "up" : "down", h->index,
            h->link_up_at == NONE ? -1 : (w->now - h->link_up_at) / 1000);
    for (int i = 0; i < DATA_NODES; i++)
        if (w->hosts[i].upstream == h->index && is_replicating(w, &w->hosts[i]))
            buf_printf(&text, "slave%d:ip=10.0.0.1,port=%d,state=online\r\n", i, i + 1);
    if (w->sync) {
        struct acceptor_record record = sync_publish(w->sync, sync_node_of(h));
        buf_printf(&text, "repl_persistent:1\r\nhealth_status:%s\r\nacceptor:",
                   acceptor_is_superseded(&sync_node_of(h)->acceptor) ? "superseded" : "ok");
        acceptor_record_put(&record, &text);
    }
    resp_bulk(out, buf_bytes(&text));
    buf_deinit(&text);
}

static void publish(struct host *h, const struct bytes *argv) {
    for (struct conn *c = h->world->conns; c < h->world->conns + h->world->conn_count; c++) {
        struct resp_out out;
        if (c->to != h || !c->is_subscribed || c->is_reset)
            continue;
        resp_out_init(&out, &c->replies, 2);
        resp_array(&out, 3);
        resp_bulk_cstr(&out, "message");
        resp_bulk(&out, argv[1]);
        resp_bulk(&out, argv[2]);
    }
}

static void serve_replconf(struct host *h, const struct bytes *argv) {
    struct sync_node *n = sync_node_of(h);
    struct acceptor *acceptor = sync_acceptor(h->world->sync, n);
    uint64_t term = 0;
    struct acceptor_address source;
    n->is_supervised |= bytes_is_word(argv[1], "supervise");
    n->is_among_members |= bytes_is_word(argv[1], "supervise") && bytes_is_word(argv[2], "members");
    (void)num_parse_uint(argv[2], &term);
    if (bytes_is_word(argv[1], "fetch") && acceptor_order_parse(argv[2], &term, &source))
        acceptor_fetch(acceptor, term, &source);
    if (bytes_is_word(argv[1], "fence"))
        (void)acceptor_fence(acceptor, term);
    if (bytes_is_word(argv[1], "lead") && acceptor_can_lead(acceptor, term)) {
        acceptor_lead(acceptor, term);
        n->upstream = h->upstream = NONE;
    }
}

static void serve_data(struct conn *c, const struct bytes *argv, struct resp_out *out) {
    struct host *h = c->to;
    int64_t port;
    if (bytes_is_word(argv[0], "info")) {
        reply_info(h->world, h, out);
        return;
    }
    c->is_subscribed |= bytes_is_word(argv[0], "subscribe");
    if (bytes_is_word(argv[0], "publish"))
        publish(h, argv);
    if (bytes_is_word(argv[0], "slaveof")) {
        if (h->upstream == NONE)
            h->link_up_at = NONE;
        h->upstream = num_parse_int(argv[2], &port) ? (int)port - 1 : NONE;
        reset_conns(h, c);
        if (sync_node_of(h))
            sync_node_of(h)->upstream = h->upstream;
    }
    if (bytes_is_word(argv[0], "replconf"))
        serve_replconf(h, argv);
    resp_ok(out);
}

/* ---- the network ---- */

static void serve(struct conn *c) {
    struct bytes rest = buf_bytes(&c->requests), header, argv[ARGS_MAX] = {0};
    struct resp_out out;
    resp_out_init(&out, &c->replies, 2);
    while (sentinel_parse_resp(&rest, RESP_ARRAY, &header)) {
        struct sentinel_request request = {COMMAND_PUBLISH, 0, argv, &out};
        while (sentinel_parse_resp(&rest, RESP_BULK, &argv[request.argc]))
            request.argc++;
        if (bytes_is_word(argv[0], "sentinel"))
            request.id = COMMAND_SENTINEL_IS_MASTER_DOWN_BY_ADDR;
        if (bytes_is_word(argv[0], "ping") && sync_node_of(c->to) &&
            acceptor_is_superseded(&sync_node_of(c->to)->acceptor))
            resp_errorf(&out, "MISCONF superseded");
        else if (bytes_is_word(argv[0], "ping"))
            RESP_SIMPLE_LIT(&out, "PONG");
        else if (!c->to->sentinel || bytes_is_word(argv[0], "client"))
            serve_data(c, argv, &out);
        else
            sentinel_command(c->to->sentinel, &request);
    }
    c->requests.len = 0;
}

static bool can_deliver(struct world *w, const struct host *from, const struct host *to) {
    return is_running(to) && !w->is_cut[from->index][to->index] && rng_below(&w->rng, w->latency_steps) == 0;
}

static void free_conn(struct conn *c) {
    buf_deinit(&c->requests);
    buf_deinit(&c->replies);
    *c = (struct conn){0};
}

static void step_conn(struct world *w, struct conn *c) {
    if (c->requests.len && !c->is_reset && can_deliver(w, c->from, c->to))
        serve(c);
    if (!c->link) {
        if (c->is_reset || !c->requests.len)
            free_conn(c);
    } else if (c->replies.len && can_deliver(w, c->to, c->from)) {
        size_t len = pick(w, 4) ? c->replies.len : 1 + rng_below(&w->rng, c->replies.len);
        sentinel_link_receive(c->link, bytes_of(c->replies.ptr, len));
        expect(w, c->link != NULL, "valid replies to be accepted");
        buf_consume(&c->replies, len);
    } else if (c->is_reset && can_deliver(w, c->to, c->from)) {
        sentinel_link_close(c->link);
    }
}

/* ---- hosts ---- */

static void start_host(struct host *h) {
    struct buf error = {0};
    if (h->is_alive)
        return;
    h->is_alive = true;
    h->is_disk_broken = h->crashes_after_vote = false;
    h->run_id = rng_next(&h->world->rng);
    h->link_up_at = NONE;
    if (sync_node_of(h))
        sync_start(h->world->sync, sync_node_of(h));
    if (h->index < DATA_NODES)
        return;
    struct config_lines lines = h->disk;
    h->disk = (struct config_lines){0};
    h->sentinel = sentinel_new(
        &(struct sentinel_options){.env = &env, .ctx = h, .seed = h->run_id, .port = h->index + 1});
    expect(h->world, sentinel_load(h->sentinel, &lines, &error), "the saved state to load");
    expect(h->world, h->sentinel->groups[0]->vote.epoch >= h->voted_epoch, "votes to survive a restart");
    h->sentinel->timing.tilt_ms = 5000; /* the default would keep most sentinels idle for most of the run */
    config_lines_clear(&lines);
}

static void kill_host(struct host *h) {
    if (h->sentinel)
        sentinel_free(h->sentinel);
    if (sync_node_of(h)) {
        sync_stop(h->world->sync, sync_node_of(h));
        sync_node_of(h)->is_supervised = sync_node_of(h)->is_among_members = false;
    }
    h->sentinel = NULL;
    h->is_alive = false;
    reset_conns(h, NULL);
}

static void step_sentinel(struct world *w, struct host *h) {
    if (h->has_voted_now && h->crashes_after_vote) {
        kill_host(h);
        start_host(h);
    }
    h->has_voted_now = false;
    if (w->now >= h->tick_at || sentinel_wants_tick(h->sentinel))
        h->tick_at = w->now + sentinel_tick(h->sentinel);
    const struct sentinel_group *group = h->sentinel->groups[0];
    int port = sentinel_group_current_primary(group)->address.port;
    int *known = &w->primary_port[group->config_epoch];
    expect(w, !*known || *known == port, "one primary per configuration epoch");
    *known = port;
}

static void step_sync(struct world *w) {
    for (int a = 0; a < DATA_NODES; a++) {
        w->sync->nodes[a].is_running = is_running(&w->hosts[a]);
        memcpy(w->sync->is_cut[a], w->is_cut[a], sizeof w->sync->is_cut[a]);
    }
    sync_step(w->sync, w->now);
    expect(w, !w->sync->has_lost_write || w->bug, "no acknowledged write to be lost");
}

static void run_for(struct world *w, int ms) {
    for (int64_t end = w->now + ms; w->now < end; w->now += STEP_MS) {
        if (w->sync)
            step_sync(w);
        for (int i = 0; i < w->conn_count; i++)
            if (w->conns[i].from)
                step_conn(w, &w->conns[i]);
        for (struct host *h = w->hosts; h < w->hosts + w->host_count; h++) {
            if (h->index < DATA_NODES && is_replicating(w, h))
                h->link_up_at = w->now;
            if (h->sentinel && is_running(h))
                step_sentinel(w, h);
        }
    }
}

/* ---- the scenario ---- */

static void heal(struct host *any) {
    struct world *w = any->world;
    memset(w->is_cut, 0, sizeof w->is_cut);
    for (struct host *h = w->hosts; h < w->hosts + w->host_count; h++) {
        h->is_disk_broken = false;
        h->paused_until = 0;
        start_host(h);
    }
}

static void partition(struct host *any) {
    struct world *w = any->world;
    int sides = pick(w, 1 << w->host_count);
    for (int a = 0; a < w->host_count; a++)
        for (int b = 0; b < w->host_count; b++)
            w->is_cut[a][b] = ((sides >> a) ^ (sides >> b)) & 1;
}

static void cut_one_way(struct host *h) {
    for (int to = 0; to < h->world->host_count; to++)
        h->world->is_cut[h->index][to] = pick(h->world, 2);
}

static void kill_primaries(struct host *any) {
    for (struct host *h = any->world->hosts; h < any->world->hosts + DATA_NODES; h++)
        if (h->upstream == NONE)
            kill_host(h);
}

static void pause_host(struct host *h) {
    h->paused_until = h->world->now + pick(h->world, 8000);
}

static void break_disk(struct host *h) {
    h->is_disk_broken = true;
}

static void arm_crash(struct host *h) {
    h->crashes_after_vote = true;
}

static void drop_clients(struct host *h) {
    reset_conns(h, NULL);
}

static void restart(struct host *any) {
    struct host *h = &any->world->hosts[pick(any->world, DATA_NODES)];
    kill_host(h);
    start_host(h);
}

/* The sentinels lose a primary that goes on working. */
static void hide_primaries(struct host *any) {
    struct world *w = any->world;
    for (int a = 0; a < DATA_NODES; a++)
        for (int b = DATA_NODES; b < w->host_count; b++)
            w->is_cut[a][b] = w->is_cut[b][a] = w->hosts[a].upstream == NONE;
}

static void cut_replication(struct host *any) {
    any->world->is_cut[pick(any->world, DATA_NODES)][pick(any->world, DATA_NODES)] = true;
}

static void inject_fault(struct world *w) {
    static const struct {
        const char *name;
        void (*inject)(struct host *h);
    } faults[] = {
        {"heal", heal},
        {"heal", heal},
        {"partition", partition},
        {"one-way cut", cut_one_way},
        {"kill", kill_host},
        {"kill primaries", kill_primaries},
        {"start", start_host},
        {"pause", pause_host},
        {"disk failure", break_disk},
        {"crash after vote", arm_crash},
        {"connection reset", drop_clients},
        {"restart a data node", restart},
        {"hide primaries", hide_primaries},
        {"cut replication", cut_replication},
    };
    int fault = pick(w, COUNT_OF(faults));
    struct host *h = &w->hosts[pick(w, w->host_count)];
    if (w->is_verbose)
        printf("%7" PRId64 " %d: FAULT %s\n", w->now, h->index + 1, faults[fault].name);
    faults[fault].inject(h);
}

/* The primary that every live host agrees on, or NONE. */
static int agreed_primary(const struct world *w) {
    const struct sentinel_group *first = w->hosts[DATA_NODES].sentinel->groups[0];
    int primary = first->primary->address.port - 1;
    for (int i = 0; i < DATA_NODES; i++)
        if (w->hosts[i].is_alive && w->hosts[i].upstream != (i == primary ? NONE : primary))
            return NONE;
    for (int i = DATA_NODES; i < w->host_count; i++) {
        const struct sentinel_group *group = w->hosts[i].sentinel->groups[0];
        if (group->config_epoch != first->config_epoch || group->failover.phase != FAILOVER_NONE ||
            group->replicas.count != DATA_NODES - 1 ||
            (int)group->peers.count != w->host_count - DATA_NODES - 1)
            return NONE;
    }
    bool is_writable = !w->sync || !w->hosts[0].is_alive || !w->hosts[1].is_alive || !w->hosts[2].is_alive ||
                       w->sync->needed == 0 || (sync_is_steady(w->sync) && w->sync->acked != 0);
    return w->hosts[primary].is_alive && is_writable ? primary : NONE;
}

static int settle(struct world *w, const char *what) {
    int64_t deadline = w->now + SETTLE_MS;
    for (int stable_ms = 0; stable_ms < STABLE_MS;) {
        expect(w, w->now < deadline, what);
        run_for(w, 100);
        stable_ms = agreed_primary(w) == NONE ? 0 : stable_ms + 100;
    }
    return agreed_primary(w);
}

static void add_line(struct host *h, const char *line) {
    struct bytes rest = bytes_cstr(line), words[ARGS_MAX];
    size_t count = 0;
    while (rest.len)
        words[count++] = bytes_take_field(&rest, ' ');
    config_lines_add(&h->disk, words, count);
}

/* Returns the data node that all others follow, or NULL. */
static struct sync_node *find_only_primary(struct world *w) {
    for (int i = 0; i < DATA_NODES; i++) {
        int followers = 0;
        for (int other = 0; other < DATA_NODES; other++)
            followers += w->hosts[other].upstream == i;
        if (w->hosts[i].upstream == NONE && followers == DATA_NODES - 1)
            return sync_node_of(&w->hosts[i]);
    }
    return NULL;
}

/* True for a superseded primary that waits for a member which has lost its state file, and so can never answer. */
static bool awaits_lost_member(const struct sync_group *g, const struct sync_node *n) {
    const struct acceptor_record *claim = acceptor_claim(&n->acceptor);
    unsigned found = 0;
    for (int i = 0; i < SYNC_NODES; i++)
        found += acceptor_record_find(claim, acceptor_claim(&g->nodes[i].acceptor)->id) >= 0;
    return acceptor_is_superseded(&n->acceptor) && found < claim->count;
}

/* An operator accepts the data of the primary. If it is unclear which node that is, the sentinels choose one while the
 * setting is off. That does not help a primary which cannot win its election. */
static void help_group(struct world *w) {
    unsigned needed = w->sync->needed;
    if (find_only_primary(w) != NULL) {
        sync_accept_data(w->sync, find_only_primary(w));
        return;
    }
    sync_set_needed(w->sync, 0);
    for (struct sync_node *n = w->sync->nodes; n < w->sync->nodes + SYNC_NODES; n++)
        if (awaits_lost_member(w->sync, n))
            sync_accept_data(w->sync, n);
    settle(w, "convergence without min-replicas-to-ack");
    sync_set_needed(w->sync, needed);
}

static void check_recovery(struct world *w) {
    if (w->sync && w->sync->is_harsh) {
        run_for(w, 20000);
        help_group(w);
        w->sync->is_harsh = false;
    }
    int primary = settle(w, "convergence after the faults");
    int best = primary == DATA_NODES - 1 ? DATA_NODES - 2 : DATA_NODES - 1;
    kill_host(&w->hosts[primary]);
    expect(w, settle(w, "a failover") == best || w->sync,
           "the replica with the highest offset to be promoted");
    heal(w->hosts);
    if (w->sync)
        settle(w, "the old primary to rejoin");
}

static void set_upstream(struct host *h, int upstream) {
    sync_node_of(h)->upstream = h->upstream = upstream;
}

/* An operator sends REPLICAOF NO ONE to a replica. That alone must lose nothing. If the other replica is pointed at it
 * too, the writes so far are given up, but no later one. The faults begin at any stage of this. The operator does not
 * promote a node that REPLGROUP REMOVE has declared gone meanwhile, because the old primary no longer asks it. */
static void detach_replica(struct world *w) {
    set_upstream(&w->hosts[2], NONE);
    run_for(w, pick(w, 4000));
    if (pick(w, 2) && acceptor_view(&w->sync->nodes[0].acceptor)->settled == SYNC_NODES) {
        set_upstream(&w->hosts[1], 2);
        memset(w->sync->nodes[0].sessions, 0, sizeof w->sync->nodes[0].sessions);
        w->sync->acked = 0;
        run_for(w, pick(w, 4000));
    } else if (pick(w, 2)) {
        expect(w, settle(w, "a detached replica to return") == 0 && w->elections == 0,
               "a detached replica to cause no failover");
    }
}

static void run_seed(struct world *w) {
    rng_init(&w->rng, w->seed);
    w->host_count = DATA_NODES + 3 + pick(w, 3);
    w->latency_steps = 1;
    w->sync = w->bug || w->seed % 2 == 0 ? sync_new(w->seed, w->bug) : NULL;
    const char *monitor = pick(w, 2) ? "monitor m 10.0.0.1 1 1" : "monitor m 10.0.0.1 1 2";
    for (int i = 0; i < w->host_count; i++) {
        w->hosts[i] = (struct host){.world = w, .index = i, .upstream = i ? 0 : NONE};
        add_line(&w->hosts[i], monitor);
        add_line(&w->hosts[i], "down-after-milliseconds m 2000");
        add_line(&w->hosts[i], "failover-timeout m 5000");
    }
    heal(w->hosts);
    expect(w, settle(w, "discovery") == 0 && w->elections == 0, "no failover without a fault");
    if (w->sync && w->sync->is_harsh && !w->bug && pick(w, 2))
        detach_replica(w);
    w->latency_steps = 1 + rng_below(&w->rng, 6);
    for (int i = 0; i < FAULTS; i++) {
        inject_fault(w);
        run_for(w, pick(w, 6000));
    }
    heal(w->hosts);
    w->latency_steps = 1;
    for (int i = 0; i < w->host_count; i++)
        w->hosts[i].crashes_after_vote = false;
    if (w->bug)
        run_for(w, 20000);
    else
        check_recovery(w);
    for (int i = 0; i < w->host_count; i++) {
        kill_host(&w->hosts[i]);
        config_lines_clear(&w->hosts[i].disk);
    }
    for (int i = 0; i < w->conn_count; i++)
        free_conn(&w->conns[i]);
}

int main(int argc, char **argv) {
    enum sync_bug bug = argc >= 4 && strcmp(argv[1], "--inject") == 0
                            ? (enum sync_bug)strtol(argv[2], NULL, 10)
                            : SYNC_NO_BUG;
    uint64_t count = argc > 1 ? strtoull(argv[bug ? 3 : 1], NULL, 10) : test_rounds(DEFAULT_SEEDS);
    uint64_t first = argc == (bug ? 5 : 3) ? strtoull(argv[argc - 1], NULL, 10) : 1;
    int elections = 0;
    for (uint64_t i = 0; i < count; i++) {
        struct world world = {.seed = first + i, .is_verbose = count == 1, .bug = bug};
        run_seed(&world);
        bool is_found = world.sync && world.sync->has_lost_write;
        free(world.sync);
        if (is_found) {
            printf("seed %" PRIu64 " loses an acknowledged write\n", world.seed);
            return 0;
        }
        elections += world.elections;
    }
    printf("%" PRIu64 " seeds passed, %d leaders elected\n", count, elections);
    return bug != SYNC_NO_BUG;
}
