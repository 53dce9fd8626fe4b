/* conn_balance.c: estimates work from the counts that INFO and CLIENT LIST need anyway.
 *
 * A thread's CPU time would not do: it includes spinning and visits, and says nothing about single connections. Only an
 * overloaded shard looks at its connections, and only at a bounded number. client_cron.c rotates their list, so that
 * later surveys see the others.
 *
 * The estimate counts a slow command like a fast one, and TLS like plain text. Subscribers and tracking clients never
 * move, so they are spread only by their number.
 *
 * Commands for the clients of other shards count too, so connections leave the owner of a hot key. No connection moves
 * while global transactions overlap without a break.
 *
 * Moving connections to the owners of their keys would work against this balancing. */
#include "shards/frontend/clients/conn_balance.h"

#include "core/base/min_max.h"
#include "core/base/time_units.h"
#include "core/config/sections/basalt.h"
#include "shards/frontend/clients/conn_move.h"
#include "shards/runtime/server.h"
#include "shards/runtime/traffic_counters.h"

enum {
    BALANCE_PERIOD_MS = 200,
    SURVEY_CONNS_MAX = 1024,
    SURVEY_STEPS_MAX = 4096, /* including idle connections */
    /* Rough costs, as timed by bench/compare. */
    WORK_REQUEST_NS = 5500, /* one read from a socket, and the send of its replies */
    WORK_COMMAND_NS = 250,  /* running a command, or passing it to another shard */
    WORK_BYTES_PER_NS = 4,
};

void conn_balance_init(struct shard *shard) {
    *shard->conn_balance = (struct conn_balance){.period_min_ms = BALANCE_PERIOD_MS,
                                                 .policy = {.loads = shard->server->loads,
                                                            .self = shard->index,
                                                            .shard_count = shard->server->shard_count}};
}

void conn_balance_deinit(struct conn_balance *balance) {
    DYNARRAY_DEINIT(&balance->surveyed);
}

static uint64_t estimate_work_ns(uint64_t requests, uint64_t commands, uint64_t bytes) {
    return requests * WORK_REQUEST_NS + commands * WORK_COMMAND_NS + bytes / WORK_BYTES_PER_NS;
}

/* Sends count too, because a subscriber causes no reads. */
static struct balance_usage usage_of_shard(const struct shard *shard) {
    const struct conn_host *host = &shard->host;
    return (struct balance_usage){
        host->reads, estimate_work_ns((host->reads + host->writes) / 2,
                                      shard->engine.stats.commands + shard->engine.counters[COUNTER_hops],
                                      host->net_in_bytes + host->net_out_bytes)};
}

/* A connection's sends are not counted, so its work leaves them out. Its share of the reads stands for them. */
static struct balance_usage usage_of_conn(const struct conn *conn) {
    const struct conn_activity *done = &conn->activity;
    return (struct balance_usage){done->reads, estimate_work_ns(done->reads / 2, done->commands,
                                                                done->net_in_bytes + done->net_out_bytes)};
}

static void begin_survey(struct shard *shard) {
    struct conn_balance *balance = shard->conn_balance;
    int64_t active_since_ms = shard->host.now_ms - BALANCE_SURVEY_PERIODS * balance->policy.period_ms;
    unsigned steps = 0;
    LINK_FOR_EACH (const struct conn, conn, &shard->conns, all_link) {
        if (conn->activity.last_ms >= active_since_ms)
            DYNARRAY_PUSH(&balance->surveyed,
                          (struct balance_candidate){.conn_id = conn->id, .usage = usage_of_conn(conn)});
        if (++steps == SURVEY_STEPS_MAX || balance->surveyed.count == SURVEY_CONNS_MAX)
            break;
    }
}

static void end_survey(struct shard *shard) {
    struct conn_balance *balance = shard->conn_balance;
    struct balance_candidate *candidates = balance->surveyed.items;
    for (size_t i = 0; i < balance->surveyed.count; i++) {
        const struct conn *conn = shard_find_conn(shard, candidates[i].conn_id);
        struct balance_usage before = candidates[i].usage, now = conn != NULL ? usage_of_conn(conn) : before;
        candidates[i].usage = (struct balance_usage){now.reads - before.reads, now.work_ns - before.work_ns};
        candidates[i].can_move = conn != NULL && conn_move_is_possible(conn) &&
                                 shard->host.now_ms >= shard_conn_of(conn)->moves.next_ms;
    }
    balance_policy_choose(&balance->policy, candidates, balance->surveyed.count);
    for (size_t i = 0; i < balance->surveyed.count; i++) {
        if (candidates[i].to == shard->index)
            continue;
        struct shard_conn_moves *moves = &shard_conn_of(shard_find_conn(shard, candidates[i].conn_id))->moves;
        moves->next_ms = shard->host.now_ms + balance_policy_rest_ms(&balance->policy, ++moves->count);
        conn_move_request(shard, candidates[i].conn_id, candidates[i].to);
    }
    DYNARRAY_DEINIT(&balance->surveyed);
}

/* See conn_balance.is_shuffling. */
static void shuffle_conn(struct shard *shard) {
    struct balance_usage *last = &shard->conn_balance->policy.last.usage;
    if (last->reads == shard->host.reads || shard->conn_count == 0)
        return;
    last->reads = shard->host.reads;
    uint64_t skipped = last->reads % shard->conn_count;
    LINK_FOR_EACH (const struct conn, conn, &shard->conns, all_link)
        if (skipped-- == 0)
            conn_move_request(shard, conn->id, (unsigned)(shard->iteration % shard->server->shard_count));
}

void conn_balance_tick(struct shard *shard) {
    struct conn_balance *balance = shard->conn_balance;
    struct balance_policy *policy = &balance->policy;
    if (!config_basalt(shard->engine.config)->move_clients)
        return;
    if (balance->is_shuffling) {
        shuffle_conn(shard);
        return;
    }
    policy->period_ms = MAX_OF(balance->period_min_ms, MS_PER_S / shard_hz(shard));
    if (shard->host.now_ms - policy->last.at_ms < policy->period_ms)
        return;
    switch (
        balance_policy_measure(policy, (struct balance_mark){shard->host.now_ms, usage_of_shard(shard)})) {
    case BALANCE_NO_SURVEY: DYNARRAY_DEINIT(&balance->surveyed); break;
    case BALANCE_SURVEY_BEGINS: begin_survey(shard); break;
    case BALANCE_SURVEY_CONTINUES: break;
    case BALANCE_SURVEY_ENDS: end_survey(shard); break;
    }
}
