/* harness.c: sets up and steps a simulation run. */
#include "test/sim/harness/harness.h"

#include "core/base/mem.h"
#include "core/value/str.h"
#include "shards/replication/primary/repl_wait.h"
#include "test/sim/harness/node_tier.h"
#include "test/sim/harness/seeds.h"
#include "test/unit/content_digest.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

static const uint64_t HARNESS_ALONE_NS_MAX = 50000;
enum { HARNESS_CATCH_UP_STEPS = 200000, HARNESS_SYNC_STEPS = 1000000 };

void harness_fail(struct harness *h, const char *what, ...) {
    char text[1024];
    va_list args;
    va_start(args, what);
    vsnprintf(text, sizeof text, what, args);
    va_end(args);
    for (char *c = text; *c; c++)
        if (*c == '\r' || *c == '\n')
            *c = ' ';
    if (!h->has_failed)
        printf("seed %llu, step %llu, %u shards: %s\n", (unsigned long long)h->seed,
               (unsigned long long)h->step, h->options.shards, text);
    h->has_failed = true;
}

void harness_key(const struct harness *h, const char *prefix, unsigned n, char name[HARNESS_KEY_MAX]) {
    snprintf(name, HARNESS_KEY_MAX, "%s%s", prefix, h->keys[n]);
}

/* Uses hash tags, so that a prefix does not change a key's shard. */
static void harness_choose_keys(struct harness *h) {
    unsigned found = 0;
    for (unsigned n = 0; found < HARNESS_KEYS; n++) {
        char name[HARNESS_KEY_MAX];
        snprintf(name, sizeof name, "{%u}", n);
        if (shard_of_key(h->node.server, bytes_cstr(name)) == found % h->node.server->shard_count)
            memcpy(h->keys[found++], name, sizeof name);
    }
    for (unsigned i = HARNESS_KEYS; i > 1;
         i--) { /* shuffle, so that key order is independent of shard order */
        unsigned k = (unsigned)rng_below(&h->rng, i);
        char name[HARNESS_KEY_MAX];
        memcpy(name, h->keys[k], sizeof name);
        memcpy(h->keys[k], h->keys[i - 1], sizeof name);
        memcpy(h->keys[i - 1], name, sizeof name);
    }
}

enum node_tier harness_choose_tier(uint64_t seed, struct rng *rng) {
    if (seeds_tier_of(seed) == SEEDS_TIER_NONE)
        return NODE_TIER_NONE;
    return seeds_tier_of(seed) == SEEDS_TIER_FLASH && rng_below(rng, 3) != 0 ? NODE_TIER_SMALL_RAM
                                                                             : NODE_TIER_SPILL_ALL;
}

bool harness_open(struct harness *h, uint64_t seed, const struct node_options *options) {
    static const size_t windows[] = {0, 0, 100, 700, 5000};
    static const int64_t delays[] = {1000, 10000, 200000};
    static const unsigned step_ns[] = {100, 400, 2000, 10000};
    *h = (struct harness){.seed = seed, .options = *options};
    rng_init(&h->rng, seed);
    size_t window = windows[rng_below(&h->rng, COUNT_OF(windows))];
    if (options->tier != NODE_TIER_NONE && seeds_tier_of(seed) == SEEDS_TIER_FLASH)
        window = 0; /* the workload sends megabytes */
    if (options->has_whole_transfers)
        window = 0;
    h->has_small_window = window > 0 && window < 5000;
    h->step_ns_max = step_ns[rng_below(&h->rng, COUNT_OF(step_ns))];
    h->sim = io_sim_new(&(struct io_sim_options){
        .seed = seed,
        .net_window_bytes = window,
        .net_whole = rng_below(&h->rng, 4) == 0 || options->has_whole_transfers,
        .net_in_order = options->reads_in_order,
        .net_delay_min_ns = 100,
        .net_delay_max_ns = delays[rng_below(&h->rng, COUNT_OF(delays))],
    });
    sched_init(&h->sched, h->sim, seed);
    h->pace = 2 + (unsigned)rng_below(&h->rng, 12);
    if (!node_open(&h->node, h->sim, &h->sched, options))
        return false;
    harness_choose_keys(h);
    return true;
}

void *harness_add_clients(struct harness *h, const struct workload *workload, unsigned clients,
                          unsigned ops) {
    if (h->client_count + clients > HARNESS_CLIENTS_MAX || h->workload_count == HARNESS_CLIENTS_MAX)
        return NULL;
    void *shared = mem_zalloc(workload->shared_bytes + 1);
    h->workloads[h->workload_count] = workload;
    h->shared[h->workload_count++] = shared;
    if (workload->begin)
        workload->begin(h, shared);
    for (unsigned i = 0; i < clients; i++) {
        struct client *c = &h->clients[h->client_count];
        *c = (struct client){
            .harness = h, .workload = workload, .shared = shared, .role = i, .fd = -1, .ops_left = ops};
        c->number = h->client_count++;
        c->own = mem_zalloc(workload->client_bytes + 1);
        c->is_slow = rng_below(&h->rng, 8) == 0;
    }
    return shared;
}

void harness_add_workload(struct harness *h, const struct workload *workload, unsigned ops) {
    unsigned clients = workload->clients_min +
                       (unsigned)rng_below(&h->rng, workload->clients_max - workload->clients_min + 1);
    (void)harness_add_clients(h, workload, clients, ops);
}

static bool harness_step_sched(struct harness *h) {
    bool is_running = sched_step(&h->sched);
    const char *problem = h->node.is_up ? node_find_lost_wakeup(&h->node) : NULL;
    if (!problem && h->replica.is_up)
        problem = node_find_lost_wakeup(&h->replica);
    if (problem)
        harness_fail(h, "%s", problem);
    return is_running;
}

void harness_step(struct harness *h) {
    h->step++;
    io_sim_advance(h->sim, (int64_t)rng_below(&h->rng, h->step_ns_max));
    if (rng_below(&h->rng, 16) < h->pace)
        client_step(&h->clients[rng_below(&h->rng, h->client_count)]);
    else
        harness_step_sched(h);
}

bool harness_step_server(struct harness *h) {
    h->step++;
    io_sim_advance(h->sim, (int64_t)rng_below(&h->rng, HARNESS_ALONE_NS_MAX));
    return harness_step_sched(h);
}

void harness_check_node(struct harness *h, const struct node *node) {
    for (unsigned i = 0; !node_can_check(node) && !h->has_failed; i++) {
        harness_step_server(h);
        if (i == HARNESS_CATCH_UP_STEPS)
            harness_fail(h, "the server on port %d does not become idle", node->port);
    }
    if (!h->has_failed)
        node_check(node);
}

bool harness_is_done(const struct harness *h) {
    for (unsigned i = 0; i < h->client_count; i++)
        if (h->clients[i].ops_left > 0 || h->clients[i].due > 0)
            return false;
    return true;
}

bool harness_may_lose(const struct harness *h) {
    return h->options.appendfsync != APPENDFSYNC_ALWAYS && (h->was_power_cut || h->is_disk_broken);
}

void harness_crash(struct harness *h, bool is_power_cut) {
    h->crashed_ns = io_sim_now_ns(h->sim);
    h->was_power_cut = is_power_cut;
    node_kill(&h->node, is_power_cut);
    for (unsigned i = 0; i < h->client_count; i++)
        client_drop(&h->clients[i]);
}

bool harness_restart(struct harness *h, const struct node_options *options) {
    h->options = *options;
    h->sched.has_exited = false;
    if (!node_open(&h->node, h->sim, &h->sched, options)) {
        harness_fail(h, "the server refuses to start");
        return false;
    }
    for (unsigned i = 0; i < h->workload_count; i++)
        if (h->workloads[i]->check_recovery)
            h->workloads[i]->check_recovery(h, h->shared[i]);
    return true;
}

bool harness_value(const struct harness *h, int db, const char *key, struct buf *out) {
    char scratch[NUM_INT_TEXT_MAX];
    const struct keyspace *ks = node_keyspace(&h->node, db, bytes_cstr(key));
    const struct entry *e = keyspace_find(ks, bytes_cstr(key), keyspace_hash(ks, bytes_cstr(key)));
    if (!e || entry_is_expired(e, io_wall_ms(h->node.server->shards[0]->io)))
        return false;
    struct entry *copy = node_tier_load(&h->node, &e);
    if (out)
        buf_put_bytes(out, str_view(e, scratch));
    entry_free(copy);
    return true;
}

int64_t harness_number(const struct harness *h, const char *key, int64_t missing) {
    struct buf text = {0};
    int64_t number = missing;
    if (harness_value(h, 0, key, &text)) {
        buf_put_char(&text, '\0');
        number = strtoll(text.ptr, NULL, 10);
    }
    buf_deinit(&text);
    return number;
}

int64_t harness_replica_number(const struct harness *h, const char *key) {
    char scratch[NUM_INT_TEXT_MAX];
    const struct server *server = h->replica.server;
    const struct keyspace *ks = node_keyspace(&h->replica, 0, bytes_cstr(key));
    const struct entry *e = keyspace_find(ks, bytes_cstr(key), keyspace_hash(ks, bytes_cstr(key)));
    int64_t number = 0;
    if (e == NULL)
        return server->shards[shard_of_key(server, bytes_cstr(key))]->locks.waiters ? INT64_MAX : 0;
    struct entry *copy = node_tier_load(&h->replica, &e);
    if (entry_is_stub(e))
        return INT64_MAX;
    must(num_parse_int(str_view(e, scratch), &number));
    entry_free(copy);
    return number;
}

struct harness_sum {
    const struct node *node;
    uint64_t sum;
    uint64_t db;
};

static uint64_t harness_hash(uint64_t h, struct bytes text) {
    for (size_t i = 0; i < text.len; i++)
        h = (h ^ (unsigned char)text.ptr[i]) * 0x100000001b3u;
    return h * 0x9e3779b97f4a7c15u;
}

static void harness_add_entry(void *ctx, struct entry *entry, uint64_t hash) {
    struct harness_sum *s = ctx;
    const struct entry *e = entry;
    char scratch[NUM_INT_TEXT_MAX];
    struct digest digest = {{0}};
    (void)hash;
    if (entry_has_expire(e))
        return;
    struct entry *copy = node_tier_load(s->node, &e);
    if (entry_is_stub(e))
        return;
    bool is_string = entry_type(e) == VALUE_STRING;
    if (!is_string)
        digest = content_digest(e);
    s->sum += harness_hash(harness_hash(2 * s->db + 1 + entry_is_blessed(entry), entry_key(e)),
                           is_string ? str_view(e, scratch) : bytes_of(digest.of, sizeof digest.of));
    entry_free(copy);
}

static uint64_t harness_digest_of(const struct node *node) {
    const struct server *server = node->server;
    struct harness_sum s = {.node = node};
    for (unsigned i = 0; i < server->shard_count; i++) {
        struct engine *engine = &server->shards[i]->engine;
        for (int db = 0; db < engine->db_count; db++) {
            struct keyspace *ks = engine_find_db(engine, db);
            s.db = (uint64_t)db;
            for (uint64_t at = 0; ks && at != KEYSPACE_POSITION_END;)
                at = keyspace_scan(ks, at, 1000, (struct keyspace_visitor){harness_add_entry, &s});
        }
    }
    return s.sum;
}

uint64_t harness_digest(const struct harness *h) {
    return harness_digest_of(&h->node);
}

void harness_await_sync(struct harness *h, const struct node *replica) {
    for (unsigned i = 0; !atomic_load(&replica->server->is_link_up) && !h->has_failed; i++) {
        harness_step_server(h);
        if (i == HARNESS_SYNC_STEPS)
            harness_fail(h, "the full sync does not end");
    }
}

void harness_add_replica(struct harness *h, const struct node_options *options) {
    must(options->is_replica && node_open(&h->replica, h->sim, &h->sched, options));
    harness_await_sync(h, &h->replica);
}

void harness_finish_replica(struct harness *h) {
    for (unsigned i = 0; i < HARNESS_CATCH_UP_STEPS && !h->has_failed; i++) {
        harness_step_server(h);
        if (!node_is_quiet(&h->node) || !node_is_quiet(&h->replica) ||
            repl_wait__count_now(h->node.server, false) == 0 ||
            harness_digest(h) != harness_digest_of(&h->replica))
            continue;
        if (h->replica.has_cold_values)
            harness_check_node(h, &h->replica);
        h->replica.is_up = false;
        node_request_stop(&h->replica);
        return;
    }
    harness_fail(h, "the replica does not reach the primary's data");
}

void harness_close(struct harness *h) {
    for (unsigned i = 0; i < h->client_count; i++)
        client_free(&h->clients[i]);
    for (unsigned i = 0; i < h->workload_count; i++) {
        if (h->workloads[i]->free_shared)
            h->workloads[i]->free_shared(h->shared[i]);
        mem_free(h->shared[i]);
    }
    io_sim_free(h->sim);
}
