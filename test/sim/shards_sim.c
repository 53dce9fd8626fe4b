/* shards_sim.c: runs a mix of workloads against the real shards under a seeded scheduler, without persistence.
 * Some runs add a replica with its own shard count, and some are in cluster mode.
 *
 * At the end nothing may be in flight or locked, memory accounting must balance, and the server must shut down
 * cleanly, sometimes under load. See seeds.h for usage. */
#include "test/sim/harness/harness.h"
#include "test/sim/harness/node_tier.h"
#include "test/sim/harness/seeds.h"
#include "test/workloads/traffic.h"

enum {
    SHARDS_STEPS_MAX = 15000000, /* long pipelines with every value on flash have taken 7 million */
    SHARDS_SETTLE_STEPS = 200000,
    SHARDS_QUIET_STEPS = 2000,
    SHARDS_CLUSTER_ONE_IN = 10,
    SHARDS_MOVES_ONE_IN = 10,
    SHARDS_MOVES_STEP_NS = 100000,
    SHARDS_RARE_ONE_IN = 10,
    SHARDS_WALKS_ONE_IN = 12,
    SHARDS_SERIES_ONE_IN = 15,
    SHARDS_SEARCH_ONE_IN = 19,
    SHARDS_LISTING_ONE_IN = 31,
    SHARDS_LIBRARY_ONE_IN = 29,
    SHARDS_ADMIN_ONE_IN = 7,
    SHARDS_NOISE_ONE_IN = 4,
    SHARDS_REPLICA_ONE_IN = 5,
    SHARDS_ACKED_ONE_IN = 20,
    SHARDS_VECTORS_ONE_IN = 20,
    SHARDS_READERS_ONE_IN = 20,
    SHARDS_HANDOVER_ONE_IN = 20,
    SHARDS_CACHES_ONE_IN = 20,
    SHARDS_FLASH_PIPELINES = 120,
    SHARDS_ACKED_STEP_NS = 20000
};

/* MULTI, scripts, blocking commands and Pub/Sub. Their checks do not allow for crashes. */
static void add_transaction_workloads(struct harness *h) {
    harness_add_workload(h, &workload_counters, 30);
    if (rng_below(&h->rng, 3) == 0)
        harness_add_workload(h, &workload_queues, 20);
    if (rng_below(&h->rng, 3) == 0)
        harness_add_workload(h, &workload_channels, 10);
}

/* These seeds also have a replica. */
static bool is_acked(uint64_t seed) {
    return seed % SHARDS_ACKED_ONE_IN == SHARDS_REPLICA_ONE_IN;
}

/* These seeds have more shards, so that scripts borrow keys of many. */
static bool is_walking(uint64_t seed) {
    return seed % SHARDS_WALKS_ONE_IN == 4;
}

/* Of these seeds, the first kind has a replica and the second defragments. */
static bool has_vectors(uint64_t seed) {
    return seed % SHARDS_VECTORS_ONE_IN == 10 || seed % SHARDS_VECTORS_ONE_IN == 13;
}

static void add_random_workloads(struct harness *h) {
    unsigned count = 0;
    while (harness_workloads[count])
        count++;
    unsigned wanted = 1 + (unsigned)rng_below(&h->rng, 3);
    for (unsigned i = 0; i < wanted; i++) {
        const struct workload *workload = harness_workloads[rng_below(&h->rng, count)];
        bool is_duplicate = false;
        for (unsigned k = 0; k < h->workload_count; k++)
            is_duplicate = is_duplicate || h->workloads[k] == workload;
        if (!is_duplicate)
            harness_add_workload(h, workload, 10 + (unsigned)rng_below(&h->rng, 60));
    }
    if (h->workload_count == 0)
        harness_add_workload(h, harness_workloads[0], 40);
}

/* Adds workloads beside which others may run. */
static void add_shared_workloads(struct harness *h) {
    if (is_walking(h->seed)) {
        harness_add_workload(h, &workload_walks, 20);
        harness_add_workload(h, h->seed % 8 == 0 ? &workload_counters : &workload_registers, 10);
        return;
    }
    if (h->seed % SHARDS_SERIES_ONE_IN == 0 || h->seed % SHARDS_SERIES_ONE_IN == 4) {
        bool has_replica = h->seed % SHARDS_REPLICA_ONE_IN == 0;
        harness_add_workload(h, has_replica ? &workload_series_with_replica : &workload_series, 20);
        harness_add_workload(h, &workload_registers, 10);
        return;
    }
    if (h->seed % SHARDS_SEARCH_ONE_IN == 8) {
        harness_add_workload(h, &workload_search, 15);
        harness_add_workload(h, &workload_registers, 10);
        return;
    }
    if (h->seed % 10 == 9) {
        harness_add_workload(h, &workload_cache, 40);
        return;
    }
    if (rng_below(&h->rng, 3) == 0) {
        add_transaction_workloads(h);
        return;
    }
    if (rng_below(&h->rng, 4) == 0) { /* emphasize message ordering */
        harness_add_workload(h, &workload_causal, 60);
        harness_add_workload(h, &workload_registers, 60);
        return;
    }
    add_random_workloads(h);
}

/* Returns false if the workloads must run alone. */
static bool add_workloads(struct harness *h) {
    if (h->options.is_cluster) {
        harness_add_workload(h, &workload_slots, 60);
        return false;
    }
    if (is_acked(h->seed)) {
        h->step_ns_max = SHARDS_ACKED_STEP_NS; /* a replica reconnects after a second */
        harness_add_workload(h, &workload_acked, 30);
        return false;
    }
    if (seeds_has_members(h->seed)) {
        harness_add_workload(h, &workload_members, 30);
        return false;
    }
    if (h->seed % SHARDS_LISTING_ONE_IN == 6) {
        harness_add_workload(h, &workload_listing, 15);
        return false;
    }
    if (h->seed % SHARDS_CACHES_ONE_IN == 18) { /* alone: it flushes */
        harness_add_workload(h, &workload_caches, 30);
        return false;
    }
    if (h->seed % SHARDS_LIBRARY_ONE_IN == 8) {
        harness_add_traffic(h, &traffic_library, 15);
        return false;
    }
    if (has_vectors(h->seed))
        harness_add_workload(h, &workload_vectors, 20);
    if (h->options.is_ticking_fast)
        harness_add_workload(h, &workload_moves, 100);
    if (h->options.is_ticking_fast && h->seed / SHARDS_MOVES_ONE_IN % 2 == 0) {
        h->step_ns_max = SHARDS_MOVES_STEP_NS; /* many ticks, so many moves */
        return false;                          /* alone, so that it knows the number of clients */
    }
    static const struct workload *const rare[] = {&workload_receivers, &workload_events, &workload_pause,
                                                  &workload_priority};
    if (h->seed % SHARDS_RARE_ONE_IN ==
        2) { /* alone: other workloads unpause clients and change the settings */
        harness_add_workload(h, rare[h->seed / SHARDS_RARE_ONE_IN % COUNT_OF(rare)], 40);
        return false;
    }
    if (h->seed % SHARDS_HANDOVER_ONE_IN == 19) { /* alone, because it counts the blocked clients */
        harness_add_workload(h, &workload_handover, 20);
        return false;
    }
    add_shared_workloads(h);
    return true;
}

static void add_admin_workload(struct harness *h) {
    static const struct {
        const struct traffic_workload *workload;
        unsigned pipelines;
    } rows[] = {{&admin_registers, 12}, {&admin_sequence, 8}, {&admin_fences, 40}, {&admin_census, 10}};
    size_t row = h->seed / SHARDS_ADMIN_ONE_IN % COUNT_OF(rows);
    harness_add_traffic(h, rows[row].workload, rows[row].pipelines);
}

/* They run without other workloads, because they may take nearly all client slots. */
static void add_reader_workloads(struct harness *h) {
    harness_add_traffic(h, &traffic_sort, 15);
    harness_add_traffic(h, &traffic_watch, 20);
    harness_add_traffic(h, &traffic_tracking, 20);
}

static void add_replica(struct harness *h, bool has_clients) {
    struct node_options options = {.shards = 1 + (unsigned)rng_below(&h->rng, 4), .is_replica = true};
    options.is_visiting_on = rng_below(&h->rng, 4) != 0;
    options.has_compression = h->options.has_compression;
    options.tier = harness_choose_tier(h->seed, &h->rng);
    options.disk = options.tier != NODE_TIER_NONE;
    harness_add_replica(h, &options);
    if (has_clients)
        harness_add_workload(h, &workload_replica, 15);
}

static void begin_usual_run(struct harness *h, struct rng *rng) {
    uint64_t seed = h->seed;
    bool is_admin = seed % SHARDS_ADMIN_ONE_IN == 0 && !h->options.is_cluster;
    bool has_readers = seed % SHARDS_READERS_ONE_IN == 17 && !is_admin;
    bool may_add_noise = !is_admin && !has_readers && add_workloads(h);
    if (has_readers)
        add_reader_workloads(h);
    if (seed % SHARDS_REPLICA_ONE_IN == 0 || h->workloads[0] == &workload_members)
        add_replica(h, !is_admin && !is_acked(seed));
    if (is_admin)
        add_admin_workload(h);
    if (may_add_noise && rng_below(rng, SHARDS_NOISE_ONE_IN) == 0)
        harness_add_traffic(h, &admin_noise, 10);
}

/* A replica joins late, so that its full sync has cold values. */
static void begin_flash_run(struct harness *h) {
    if (!workload_flash_add(h, SHARDS_FLASH_PIPELINES))
        return;
    harness_add_workload(h, rng_below(&h->rng, 2) ? &workload_walks : &workload_counters, 10);
    if (rng_below(&h->rng, 2) == 0)
        return;
    while (h->clients[0].ops_left > SHARDS_FLASH_PIPELINES / 2 && !h->has_failed &&
           h->step < SHARDS_STEPS_MAX)
        harness_step(h);
    add_replica(h, false);
}

/* Runs until the server is quiescent. */
static void shards_quiesce(struct harness *h) {
    if (h->node.has_tier)
        node_tier_set_faults(&h->node, 0, 0);
    if (h->replica.is_up)
        harness_finish_replica(h);
    unsigned quiet = 0; /* consecutive idle steps; disconnected clients may still have data in transit */
    for (unsigned i = 0; i < SHARDS_SETTLE_STEPS && quiet < SHARDS_QUIET_STEPS && !h->has_failed; i++) {
        harness_step_server(h);
        quiet = node_is_quiet(&h->node) ? quiet + 1 : 0;
    }
    if (quiet < SHARDS_QUIET_STEPS)
        harness_fail(h, "the server does not quiesce");
    else
        harness_check_node(h, &h->node);
}

static void shards_report_hang(struct harness *h) {
    for (struct client *c = h->clients; c < h->clients + h->client_count; c++)
        if (c->workload->report_hang)
            c->workload->report_hang(c);
    harness_fail(h, "clients hang");
}

static void shards_stop(struct harness *h) {
    node_request_stop(&h->node);
    if (h->replica.is_up)
        node_request_stop(&h->replica);
    h->node.is_up = h->replica.is_up = false;
    for (unsigned i = 0; harness_step_server(h); i++) {
        if (i == SHARDS_STEPS_MAX) {
            harness_fail(h, "the server does not stop");
            return;
        }
    }
}

static bool shards_one(uint64_t seed) {
    struct rng rng;
    struct harness h;
    rng_init(&rng, seed ^ 0x09710115);
    bool is_flash = seeds_tier_of(seed) == SEEDS_TIER_FLASH;
    bool is_busy = seeds_fault_of(seed) == SEEDS_FAULT_BUSY;
    struct node_options options = {
        .shards = (is_walking(seed) && !is_flash ? 4 : 1) + (unsigned)rng_below(&rng, is_flash ? 3 : 5),
        .is_visiting_on = rng_below(&rng, 4) != 0,
        .is_ticking_fast = seed % SHARDS_MOVES_ONE_IN == 3,
        .is_cluster = seed % SHARDS_CLUSTER_ONE_IN == 1 && !is_flash && !is_busy,
        .has_slow_scripts = is_busy,
    };
    options.has_compression = seeds_has_compression(seed);
    options.tier = harness_choose_tier(seed, &rng);
    must(harness_open(&h, seed, &options));
    if (is_flash)
        begin_flash_run(&h);
    else if (is_busy)
        harness_add_workload(&h, &workload_busy, 12);
    else
        begin_usual_run(&h, &rng);
    h.disconnect_one_in = rng_below(&rng, 3) == 0 ? 3 + (unsigned)rng_below(&rng, 30) : 0;
    bool is_cut_short = rng_below(&rng, 6) == 0;
    uint64_t steps = is_cut_short ? rng_below(&rng, 20000) : SHARDS_STEPS_MAX;
    while (!harness_is_done(&h) && !h.has_failed && h.step < steps)
        harness_step(&h);
    if (!h.has_failed && !is_cut_short) {
        if (!harness_is_done(&h))
            shards_report_hang(&h);
        else
            shards_quiesce(&h);
    }
    if (!h.has_failed)
        shards_stop(&h);
    if (h.has_failed)
        return false; /* a failed run cannot be freed cleanly */
    node_close(&h.node);
    if (h.replica.server != NULL)
        node_close(&h.replica);
    harness_close(&h);
    return true;
}

int main(int argc, char **argv) {
    return seeds_main(argc, argv, &(struct seeds_options){.one = shards_one, .count = 300, .per_child = 50});
}
