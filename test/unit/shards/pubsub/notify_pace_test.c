/* notify_pace_test.c: the two bounds that keep a lagging subscriber from stopping expiry. */
#include "core/base/time_units.h"
#include "shards/pubsub/notify_pace.h"
#include "shards/pubsub/pubsub.h"
#include "test/unit/shards/aof_fixture.h"

static struct aof_fixture fixture;
static struct shard *shard;

/* The probe stays away, which slows expiry down like a subscriber that never catches up. */
static void begin(void) {
    fixture_begin(&fixture);
    cr_assert(fixture_start(&fixture, 1));
    shard = fixture.server->shards[0];
    shard->pubsub->pace.is_probing = true;
}

static void end(void) {
    fixture_kill(&fixture);
    fixture_end(&fixture);
}

TestSuite(notify_pace, .init = begin, .fini = end);

/* Returns true if the cycle was slowed down. */
static bool run_cycle(int64_t now_ms, bool leaves_keys) {
    shard->host.now_ms = now_ms;
    bool is_paced = notify_pace_begin_cycle(shard);
    notify_pace_end_cycle(shard, leaves_keys);
    return is_paced;
}

Test(notify_pace, a_shard_that_stays_behind_runs_at_full_speed_until_it_has_caught_up) {
    cr_expect(run_cycle(1000, true));
    cr_expect(run_cycle(1000 + NOTIFY_PACE_MS_MAX - 1, true));
    cr_expect_not(run_cycle(1000 + NOTIFY_PACE_MS_MAX, true));
    cr_expect_not(run_cycle(2000 + NOTIFY_PACE_MS_MAX, false));
    cr_expect(run_cycle(3000 + NOTIFY_PACE_MS_MAX, true));
}

Test(notify_pace, the_pauses_allow_the_minimum_rate) {
    cr_expect_leq(notify_pace_pause_ns(shard, NOTIFY_PACE_KEYS_PER_S), NS_PER_S);
}
