/* A global transaction measures a stopped shard again only if a command has used it. */
#include "shards/storage/memory/held_usage.h"

#include "core/exec/key_view.h"
#include "shards/storage/memory/eviction.h"
#include "test/unit/shards/aof_fixture.h"

enum { SHARD_COUNT = 4 };

/* Makes shard i use 2^i bytes more, so that a sum shows which shards have been measured. */
static void grow_all(const struct server *server) {
    for (unsigned i = 0; i < SHARD_COUNT; i++)
        server->shards[i]->eviction->extra_bytes += 1 << i;
}

Test(held_usage, only_the_coordinator_and_the_owners_of_opened_keys_are_measured) {
    struct aof_fixture fixture;
    fixture_begin(&fixture);
    cr_assert(fixture_start(&fixture, SHARD_COUNT));
    struct server *server = fixture.server;
    struct shard *coordinator = server->shards[0];
    struct engine *engines[SHARD_COUNT];
    for (unsigned i = 0; i < SHARD_COUNT; i++) {
        server->shards[i]->run->stopped_by = coordinator;
        engines[i] = &server->shards[i]->engine;
    }
    held_usage_begin(coordinator);
    int64_t start = held_usage_update(coordinator).used_bytes;
    uint64_t total = eviction_peek_total_bytes(coordinator->eviction);

    struct exec x = {.engine = engines[0], .engines = engines};
    struct heap *heap = mem_use_heap(NULL);
    cr_assert_eq(shard_of_key(server, BYTES_LIT("foo")), 2);
    cr_assert_not(key_open_read(&x, BYTES_LIT("foo"), &(struct key_view){0}));
    mem_use_heap(heap);
    grow_all(server);
    cr_expect_eq(eviction_peek_total_bytes(server->shards[2]->eviction) - total, 1 + 4);
    cr_expect_eq(held_usage_update(coordinator).used_bytes - start, 1 + 4);

    grow_all(server);
    cr_expect_eq(held_usage_update(coordinator).used_bytes - start, 2 * 1 + 4);
    held_usage_note_all(coordinator);
    cr_expect_eq(held_usage_update(coordinator).used_bytes - start, 2 * 15);
    grow_all(server);
    held_usage_begin(coordinator); /* as after a yield */
    cr_expect_eq(held_usage_get(coordinator).used_bytes - start, 3 * 15);
    fixture_kill(&fixture);
    fixture_end(&fixture);
}
