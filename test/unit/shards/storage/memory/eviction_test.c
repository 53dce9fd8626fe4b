/* eviction_test.c: all shards agree on whether a write fits, in the simulator. */
#include "shards/storage/memory/eviction.h"

#include "core/config/sections/memory.h"
#include "core/exec/cold.h"
#include "core/exec/engine_counters.h"
#include "shards/server/admin/live_config.h"
#include "shards/storage/memory/memory_reclaim.h"
#include "shards/storage/memory/ranking.h"
#include "test/unit/shards/aof_fixture.h"

enum { SHARDS = 4 };

Test(eviction, writes_are_admitted_only_while_some_shard_can_evict) {
    struct aof_fixture fixture;
    fixture_begin(&fixture);
    cr_assert(fixture_start(&fixture, SHARDS));
    struct server *server = fixture.server;
    fixture_run(&fixture, 0, 3, (const char *[]){"SET", "b", "1"});
    fixture_run(&fixture, 0, 5, (const char *[]){"SET", "a", "1", "EX", "1000"});
    struct config config = *server->shards[0]->engine.config;
    config_memory_mut(&config)->maxmemory = 1;
    config_memory_mut(&config)->maxmemory_policy = MAXMEMORY_VOLATILE_LRU;
    for (unsigned i = 0; i < SHARDS; i++)
        live_config_install(server->shards[i], &config);
    cr_assert_eq(atomic_load(&server->eviction->evictable_shards), 1);
    unsigned owner = shard_of_key(server, BYTES_LIT("a"));
    cr_assert(eviction_free_memory(server->shards[(owner + 1) % SHARDS]->eviction));

    fixture_iterate(&fixture);
    cr_assert_eq(atomic_load(&server->eviction->evictable_shards), 0);
    for (unsigned i = 0; i < SHARDS; i++)
        cr_assert_not(eviction_free_memory(server->shards[i]->eviction));
    fixture_kill(&fixture);
    fixture_end(&fixture);
}

static void set_limit(struct server *server, struct config *config_out, uint64_t bytes) {
    *config_out = *server->shards[0]->engine.config;
    config_memory_mut(config_out)->maxmemory = bytes;
    config_memory_mut(config_out)->maxmemory_policy = MAXMEMORY_VOLATILE_LRU;
    for (unsigned i = 0; i < SHARDS; i++)
        live_config_install(server->shards[i], config_out);
}

Test(eviction, small_changes_do_not_write_the_shared_total) {
    struct aof_fixture fixture;
    struct config config;
    fixture_begin(&fixture);
    cr_assert(fixture_start(&fixture, SHARDS));
    set_limit(fixture.server, &config, 1 << 30);
    struct shard *shard = fixture.server->shards[0];
    uint64_t before = eviction_published_bytes(fixture.server);
    shard->eviction->extra_bytes = 100000;
    eviction_publish_change(shard->eviction);
    cr_assert(eviction_free_memory(shard->eviction));
    cr_assert_eq(eviction_total_bytes(shard->eviction), before + 100000);
    cr_assert_eq(eviction_published_bytes(fixture.server), before);
    shard->eviction->extra_bytes = 300000;
    eviction_publish_change(shard->eviction);
    cr_assert_eq(eviction_published_bytes(fixture.server), before + 300000);
    fixture_kill(&fixture);
    fixture_end(&fixture);
}

/* Otherwise the other shards would take the server for less than full, and keep their deletions to themselves. */
Test(eviction, a_shard_that_refuses_a_write_publishes_its_usage_beside_limited_databases) {
    enum { LIMIT_BYTES = 1 << 30, STEP_BYTES = 100000 }; /* a step is within the slack */
    struct aof_fixture fixture;
    struct config config;
    fixture_begin(&fixture);
    cr_assert(fixture_start(&fixture, SHARDS));
    set_limit(fixture.server, &config, LIMIT_BYTES);
    struct eviction *eviction = fixture.server->shards[0]->eviction;
    eviction->extra_bytes = LIMIT_BYTES - STEP_BYTES / 2 - (int64_t)eviction_published_bytes(fixture.server);
    eviction_publish(eviction);
    eviction->extra_bytes += STEP_BYTES;
    eviction->is_unchanged = true;
    eviction_publish_change(eviction);
    cr_assert_lt(eviction_published_bytes(fixture.server), LIMIT_BYTES);
    cr_assert_not(eviction_free_memory(eviction));
    cr_assert_gt(eviction_published_bytes(fixture.server), LIMIT_BYTES);
    fixture_kill(&fixture);
    fixture_end(&fixture);
}

Test(eviction, a_claim_is_visible_to_other_shards_until_the_next_publication) {
    enum { MIB = 1 << 20 };
    struct aof_fixture fixture;
    struct config config;
    fixture_begin(&fixture);
    cr_assert(fixture_start(&fixture, SHARDS));
    struct server *server = fixture.server;
    set_limit(server, &config, 100 * MIB);
    struct shard *first = server->shards[0], *second = server->shards[1];
    uint64_t before = eviction_published_bytes(server);
    cr_assert(eviction_claim(first->eviction, 60 * MIB, 0, 0));
    cr_assert_not(eviction_claim(second->eviction, 60 * MIB, 0, 0));
    cr_assert(eviction_claim(second->eviction, 1000, 0, 0)); /* within the slack */
    cr_assert_eq(eviction_published_bytes(server), before + 60 * MIB);

    first->eviction->extra_bytes = 40 * MIB; /* stands for an allocation */
    cr_assert(eviction_claim(first->eviction, 70 * MIB, 40 * MIB, 0));
    cr_assert_eq(eviction_published_bytes(server), before + 70 * MIB);
    eviction_publish_change(first->eviction);
    cr_assert_eq(eviction_published_bytes(server), before + 40 * MIB);
    fixture_kill(&fixture);
    fixture_end(&fixture);
}

Test(eviction, no_messages_are_sent_when_nothing_can_be_evicted) {
    struct aof_fixture fixture;
    struct config config;
    fixture_begin(&fixture);
    cr_assert(fixture_start(&fixture, SHARDS));
    fixture_run(&fixture, 0, 3, (const char *[]){"SET", "b", "1"});
    fixture_iterate(&fixture);
    set_limit(fixture.server, &config, 1);
    for (unsigned i = 0; i < SHARDS; i++) {
        struct shard *shard = fixture.server->shards[i];
        cr_assert_not(eviction_free_memory(shard->eviction));
        eviction_tick(shard->eviction);
        cr_assert(shard_set_is_empty(&shard->outbox.to_notify));
    }
    fixture_kill(&fixture);
    fixture_end(&fixture);
}

static void write_keys(struct aof_fixture *fixture, int first, int count) {
    char key[16];
    for (int i = first; i < first + count; i++) {
        snprintf(key, sizeof key, "%d", i);
        RUN(fixture, 0, "SET", key, "1", "EX", "1000");
    }
}

static uint64_t evicted_by_next_run(struct shard *shard) {
    uint64_t before = shard->engine.counters[COUNTER_evicted_keys];
    memory_reclaim_continue(shard->eviction);
    return shard->engine.counters[COUNTER_evicted_keys] - before;
}

Test(eviction, an_unfinished_run_continues_with_a_budget_for_the_writes_since) {
    struct aof_fixture fixture;
    fixture_begin(&fixture);
    cr_assert(fixture_start(&fixture, 1));
    struct shard *shard = fixture.server->shards[0];
    write_keys(&fixture, 0, 1000);
    struct config config = *shard->engine.config;
    config_memory_mut(&config)->maxmemory = 1;
    config_memory_mut(&config)->maxmemory_policy = MAXMEMORY_VOLATILE_LRU;
    live_config_install(shard, &config);
    eviction_enforce(shard->eviction);
    cr_assert_eq(shard->engine.counters[COUNTER_evicted_keys], 256);
    write_keys(&fixture, 1000, 500);
    cr_assert_eq(evicted_by_next_run(shard), 256 + 500);
    cr_assert_eq(evicted_by_next_run(shard), 256);
    write_keys(&fixture, 2000, 2500);
    cr_assert_eq(evicted_by_next_run(shard), 8 * 256);
    fixture_kill(&fixture);
    fixture_end(&fixture);
}

/* A run on shard 0 calls this after it has read the total, and before it compares the offers. */
static enum ranking_store_state finish_move_of_shard_1(struct eviction *eviction) {
    struct eviction *other = eviction->shard->server->shards[1]->eviction;
    if (eviction->reclaim.state == RECLAIM_RUNNING) {
        other->extra_bytes = 0;
        eviction_publish(other);
    }
    return RANKING_STORE_CLOSED;
}

Test(eviction, no_key_is_evicted_for_memory_that_a_move_has_just_freed) {
    struct aof_fixture fixture;
    fixture_begin(&fixture);
    cr_assert(fixture_start(&fixture, 2));
    struct shard *shard = fixture.server->shards[0], *other = fixture.server->shards[1];
    write_keys(&fixture, 0, 10);
    struct config config = *shard->engine.config;
    config_memory_mut(&config)->maxmemory = 1 << 30;
    config_memory_mut(&config)->maxmemory_policy = MAXMEMORY_ALLKEYS_LRU;
    live_config_install(shard, &config);
    struct ranking_store store = {.state = finish_move_of_shard_1};
    struct cold_tier tier = {.keyspace.value_bytes_min = 1 << 20};
    shard->engine.tier = &tier;
    ranking_set_store(shard, &store);
    other->eviction->extra_bytes = 1 << 30;
    eviction_publish(other->eviction);
    cr_assert(memory_reclaim_start(shard->eviction));
    cr_assert_eq(shard->engine.counters[COUNTER_evicted_keys], 0);
    ranking_close(shard->eviction);
    shard->engine.tier = NULL;
    fixture_kill(&fixture);
    fixture_end(&fixture);
}
