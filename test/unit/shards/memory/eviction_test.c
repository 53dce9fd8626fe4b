/* eviction_test.c: all shards agree on whether a write fits, in the simulator. */
#include "shards/memory/eviction.h"

#include "shards/control/live_config.h"
#include "test/unit/shards/aof_fixture.h"

enum { SHARDS = 4 };

Test(evict_loop, writes_are_admitted_only_while_some_shard_can_evict) {
    struct site site;
    site_begin(&site);
    cr_assert(site_start(&site, SHARDS));
    struct server *server = site.server;
    site_run(&site, 0, 3, (const char *[]){"SET", "b", "1"});
    site_run(&site, 0, 5, (const char *[]){"SET", "a", "1", "EX", "1000"});
    struct config config = *server->shards[0]->engine.config;
    config.maxmemory = 1;
    config.maxmemory_policy = MAXMEMORY_VOLATILE_LRU;
    for (unsigned i = 0; i < SHARDS; i++)
        live_config_install(server->shards[i], &config);
    cr_assert_eq(atomic_load(&server->eviction->evictable_shards), 1);
    unsigned owner = shard_of_key(server, BYTES_LIT("a"));
    cr_assert(eviction_free_memory(server->shards[(owner + 1) % SHARDS]));

    site_turn(&site);
    cr_assert_eq(atomic_load(&server->eviction->evictable_shards), 0);
    for (unsigned i = 0; i < SHARDS; i++)
        cr_assert_not(eviction_free_memory(server->shards[i]));
    site_kill(&site);
    site_end(&site);
}
