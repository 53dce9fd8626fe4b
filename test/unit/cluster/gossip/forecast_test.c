/* forecast_test.c: which replica stands when its primary has returned empty, in each order of the bus links. */
#include "cluster/gossip/forecast.h"

#include "cluster/gossip/failover.h"
#include "cluster/gossip/heartbeat.h"
#include "test/unit/cluster/gossip/held_links.h"

#include <criterion/criterion.h>

enum { EMPTY = PRIMARY, KEEPER = FIRST_REPLICA, COPIER = SECOND_REPLICA };

static void report(struct gossip *g, struct gossip_progress progress) {
    gossip_report(g, &progress); /* derives the role */
    progress.role_serial = g->role.serial;
    progress.is_complete = true;
    gossip_report(g, &progress);
}

/* The primary has just become superseded, and has written its FAIL. Its PONG for COPIER's PING is older than that. */
static void resign(struct shard_nodes *s) {
    for (int a = 0; a < NODE_COUNT; a++)
        s->g[a] = load_node(a);
    report(s->g[KEEPER], (struct gossip_progress){.offset = 10, .has_former_data = true});
    report(s->g[KEEPER], (struct gossip_progress){.offset = 10, .link_idle_ms = -1, .has_former_data = true});
    report(s->g[COPIER], (struct gossip_progress){.offset = 1000});
    for (int a = 0; a < NODE_COUNT; a++)
        gossip_tick(s->g[a], (struct gossip_fitness){0});
    for (int a = 0; a < NODE_COUNT; a++) {
        for (int b = 0; b < NODE_COUNT; b++) {
            if (a != b)
                accept_link(s, a, b);
        }
    }
    gossip_tick(s->g[EMPTY], (struct gossip_fitness){.is_failing = true, .is_superseded = true});
}

static bool stands(const struct gossip *g) {
    cr_assert(g->myself->primary->flags & NODE_FAIL);
    return gossip_failover_find_abstention(g) == NULL;
}

static void expect_only_keeper(struct shard_nodes *s) {
    cr_assert_not(stands(s->g[COPIER]));
    deliver(s, EMPTY, KEEPER);
    cr_assert(stands(s->g[KEEPER]));
    for (int a = 0; a < NODE_COUNT; a++)
        gossip_free(s->g[a]);
}

Test(forecast, a_copy_of_the_empty_primary_abstains_after_a_fail_that_a_sibling_repeats) {
    struct shard_nodes s;
    resign(&s);
    deliver(&s, EMPTY, KEEPER);
    deliver(&s, KEEPER, COPIER);
    expect_only_keeper(&s);
}

Test(forecast, a_copy_of_the_empty_primary_abstains_after_an_older_pong) {
    struct shard_nodes s;
    resign(&s);
    deliver(&s, EMPTY, COPIER);
    deliver_answers(&s, EMPTY, COPIER);
    expect_only_keeper(&s);
}

Test(forecast, a_copy_of_the_empty_primary_abstains_without_its_replication_link) {
    struct shard_nodes s;
    resign(&s);
    deliver(&s, EMPTY, COPIER);
    report(s.g[COPIER], (struct gossip_progress){.offset = 1000, .link_idle_ms = -1});
    expect_only_keeper(&s);
}

Test(forecast, a_copy_stands_again_once_the_primary_has_accepted_its_data) {
    struct shard_nodes s;
    resign(&s);
    gossip_tick(s.g[EMPTY], (struct gossip_fitness){0});
    deliver(&s, EMPTY, KEEPER);
    deliver(&s, EMPTY, COPIER);
    deliver(&s, KEEPER, COPIER);
    cr_assert(stands(s.g[COPIER]));
    for (int a = 0; a < NODE_COUNT; a++)
        gossip_free(s.g[a]);
}

/* The superseded primary dies without closing its bus links, and a node timeout passes on both replicas. */
static void lose_primary(struct shard_nodes *s) {
    deliver(s, EMPTY, KEEPER);
    deliver(s, EMPTY, COPIER);
    deliver(s, KEEPER, COPIER);
    for (int a = KEEPER; a <= COPIER; a++) {
        int64_t now_ms = s->g[a]->now_ms + s->g[a]->settings.timeout_ms + 1;
        gossip_set_clock(s->g[a], now_ms, now_ms);
        gossip_forecast_tick(s->g[a]);
        gossip_heartbeat_broadcast(s->g[a]);
    }
    deliver(s, KEEPER, COPIER);
    deliver(s, COPIER, KEEPER);
}

/* In Redis 8.8.0, any replica that has had its link recently stands. */
Test(forecast, a_copy_stands_once_the_primary_and_the_sibling_with_the_data_are_gone) {
    struct shard_nodes s;
    resign(&s);
    lose_primary(&s);
    cr_assert(stands(s.g[KEEPER]) && !stands(s.g[COPIER]));
    gossip_link_close(s.in[KEEPER][COPIER]);
    cr_assert(stands(s.g[COPIER]));
    for (int a = 0; a < NODE_COUNT; a++)
        gossip_free(s.g[a]);
}

Test(forecast, all_replicas_stand_once_the_primary_is_gone_if_none_has_its_former_data) {
    struct shard_nodes s;
    resign(&s);
    report(s.g[KEEPER], (struct gossip_progress){.offset = 10});
    lose_primary(&s);
    cr_assert(stands(s.g[KEEPER]) && stands(s.g[COPIER]));
    for (int a = 0; a < NODE_COUNT; a++)
        gossip_free(s.g[a]);
}
