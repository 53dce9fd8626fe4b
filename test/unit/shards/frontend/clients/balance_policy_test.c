/* balance_policy: 64 shards with clients, period by period. Clients never rest, which would hide an oscillation. */
#include "shards/frontend/clients/balance_policy.h"

#include "core/base/min_max.h"
#include "core/base/rng.h"

#include <criterion/criterion.h>

enum {
    SHARDS = 64,
    CLIENTS_MAX = 2048,
    PERIOD_MS = 200,
    READ_NS = 5000,
    SURVEY = BALANCE_SURVEY_PERIODS + 1
};

struct client {
    unsigned shard;
    unsigned reads;     /* per period; varies by a tenth */
    unsigned hidden_ns; /* work per read that only its shard counts */
    struct balance_usage surveyed;
};

static struct {
    struct shard_loads loads;
    struct balance_policy policies[SHARDS];
    struct balance_usage usage[SHARDS];
    uint64_t owner_ns[SHARDS]; /* work per period for the clients of other shards */
    struct client clients[CLIENTS_MAX];
    unsigned count;
    int64_t now_ms;
    struct rng rng;
} t;

static void set_up(void) {
    rng_init(&t.rng, 1);
    for (unsigned i = 0; i < SHARDS; i++)
        t.policies[i] = (struct balance_policy){
            .loads = &t.loads, .self = i, .shard_count = SHARDS, .period_ms = PERIOD_MS};
}

TestSuite(balance_policy, .init = set_up);

static void add_clients(unsigned count, unsigned stride, unsigned reads) {
    for (unsigned i = 0; i < count; i++)
        t.clients[t.count++] = (struct client){.shard = i * stride % SHARDS, .reads = reads};
}

static unsigned end_period(unsigned shard) {
    struct balance_policy *policy = &t.policies[shard];
    if (policy->last.usage.work_ns == t.usage[shard].work_ns)
        return 0; /* an idle shard has no ticks */
    enum balance_step step = balance_policy_measure(policy, (struct balance_mark){t.now_ms, t.usage[shard]});
    struct balance_candidate candidates[CLIENTS_MAX];
    unsigned count = 0, moves = 0;
    for (unsigned i = 0; i < t.count; i++) {
        if (t.clients[i].shard == shard && step == BALANCE_SURVEY_BEGINS)
            t.clients[i].surveyed = (struct balance_usage){0};
        if (t.clients[i].shard == shard && step == BALANCE_SURVEY_ENDS)
            candidates[count++] = (struct balance_candidate){i, t.clients[i].surveyed, true, 0};
    }
    if (step == BALANCE_SURVEY_ENDS)
        balance_policy_choose(policy, candidates, count);
    for (unsigned i = 0; i < count; i++) {
        t.clients[candidates[i].conn_id].shard = candidates[i].to;
        moves += candidates[i].to != shard;
    }
    return moves;
}

/* Returns the number of moves. */
static unsigned run(unsigned periods) {
    unsigned moves = 0;
    while (periods-- > 0) {
        t.now_ms += PERIOD_MS;
        for (struct client *c = t.clients; c < t.clients + t.count; c++) {
            uint64_t reads = c->reads * (90 + rng_below(&t.rng, 21)) / 100;
            c->surveyed.reads += reads;
            c->surveyed.work_ns += reads * READ_NS;
            t.usage[c->shard].reads += reads;
            t.usage[c->shard].work_ns += reads * (READ_NS + c->hidden_ns);
        }
        for (unsigned i = 0; i < SHARDS; i++) {
            t.usage[i].work_ns += t.owner_ns[i];
            moves += end_period(i);
        }
    }
    return moves;
}

static unsigned clients_on(unsigned shard) {
    unsigned count = 0;
    for (unsigned i = 0; i < t.count; i++)
        count += t.clients[i].shard == shard;
    return count;
}

static unsigned most_clients(void) {
    unsigned most = 0;
    for (unsigned i = 0; i < SHARDS; i++)
        most = MAX_OF(most, clients_on(i));
    return most;
}

Test(balance_policy, clients_on_every_fourth_shard_spread_with_the_fewest_moves) {
    add_clients(SHARDS, 4, 1000);
    cr_assert_eq(run(3 * SURVEY), 48);
    cr_assert_eq(most_clients(), 1);
    cr_assert_eq(run(500), 0);
}

Test(balance_policy, thousands_of_clients_spread_as_quickly) {
    add_clients(32 * SHARDS, 4, 100);
    run(3 * SURVEY);
    cr_assert_leq(most_clients(), 32 * 5 / 4);
    cr_assert_eq(run(100), 0);
}

Test(balance_policy, loads_that_no_move_improves_stay) {
    add_clients(SHARDS + 7, 1, 1000);
    cr_assert_eq(run(500), 0);
}

Test(balance_policy, one_hot_client_stays_even_if_its_work_is_underestimated) {
    add_clients(1, 0, 1000);
    add_clients(3, 0, 10);
    t.clients[0].hidden_ns = 20 * READ_NS;
    cr_assert_eq(run(500), 0);
}

Test(balance_policy, a_nearly_idle_server_moves_nothing) {
    add_clients(10, 0, 50);
    cr_assert_eq(run(100), 0);
}

Test(balance_policy, short_bursts_move_nothing) {
    add_clients(4 * SHARDS, 1, 0);
    for (unsigned burst = 0; burst < 100; burst++) {
        for (unsigned i = 0; i < t.count; i++)
            t.clients[i].reads = (i + burst) % 3 == 0 && (i + burst) % 2 == 0 ? 5000 : 100;
        cr_assert_eq(run(3), 0);
    }
}

Test(balance_policy, clients_leave_the_owner_of_a_hot_key_and_do_not_return) {
    add_clients(8 * SHARDS, 1, 500);
    t.owner_ns[5] = 16 * 500 * READ_NS;
    unsigned moves = run(500);
    cr_assert_leq(clients_on(5), 2);
    cr_assert_eq(moves, 8 - clients_on(5));
}

Test(balance_policy, the_load_of_a_shard_without_ticks_fades) {
    add_clients(SHARDS, 1, 30000);
    run(SURVEY);
    t.count = 0;
    add_clients(4, 0, 1000);
    cr_assert_eq(run(4 * SURVEY), 3);
}

Test(balance_policy, a_stuck_shard_gets_no_client) {
    add_clients(SHARDS, 4, 1000);
    atomic_store(&t.loads.is_stuck[1], true);
    run(100);
    cr_assert_eq(clients_on(1), 0);
}
