/* compression_check.c: recomputes what each shard has counted. The invariants are those of dictionaries.h. */
#include "test/sim/harness/compression_check.h"

#include "core/exec/databases.h"
#include "shards/request/waiting/cold_budget.h"
#include "shards/runtime/server.h"
#include "shards/storage/compression/compressor.h"
#include "shards/storage/compression/training.h"

struct compression_sums {
    int64_t uses[METHOD_COUNT];
    int64_t value_count, stored_bytes, plain_bytes;
    size_t marked_bytes;
};

bool compression_check_is_idle(const struct server *server) {
    for (unsigned i = 0; i < server->shard_count; i++) {
        const struct shard *shard = server->shards[i];
        /* A snapshot may own a flushed database, whose stubs still count. */
        if (shard->compressor->loading.count != 0 || shard->engine.dropped.count != 0 ||
            shard->engine.snapshot != NULL)
            return false;
    }
    return !training_is_running(server->training) && cold_budget_is_idle(server);
}

static void sums_add_entry(void *ctx, struct entry *e, [[maybe_unused]] uint64_t hash) {
    struct compression_sums *sums = ctx;
    sums->uses[entry_method(e)]++;
    sums->marked_bytes += entry_is_compressible(e) ? entry_bytes(e) : 0;
    if (!entry_is_compressed(e))
        return;
    sums->value_count++;
    sums->stored_bytes += entry_compressed_sizes(e).stored_bytes;
    sums->plain_bytes += entry_compressed_sizes(e).plain_bytes;
}

static void check_compressor(const struct compressor *c) {
    const struct engine *engine = &c->shard->engine;
    struct compression_sums sums = {0};
    for (int db = 0; db < engine->db_end; db++)
        if (engine->dbs[db] != NULL)
            keyspace_scan(engine->dbs[db], 0, SIZE_MAX, (struct keyspace_visitor){sums_add_entry, &sums});
    for (unsigned method = METHOD_PLAIN; method < METHOD_COUNT; method++) {
        must(sums.uses[method] == atomic_load(&c->uses[method]));
        must(sums.uses[method] == 0 || method == METHOD_PLAIN || (c->holds >> method & 1));
    }
    must(sums.value_count == atomic_load(&c->value_count));
    must(sums.stored_bytes == atomic_load(&c->stored_bytes));
    must(sums.plain_bytes == atomic_load(&c->plain_bytes));
    must(sums.marked_bytes == DATABASES_TOTAL(engine, classes[KEYSPACE_COMPRESSIBLE].bytes));
    must(c->copies.bytes == 0);
}

void compression_check(const struct server *server) {
    for (unsigned i = 0; i < server->shard_count; i++)
        check_compressor(server->shards[i]->compressor);
    for (unsigned method = METHOD_PLAIN + 1; method < METHOD_COUNT; method++) {
        unsigned holds = 0;
        for (unsigned i = 0; i < server->shard_count; i++)
            holds += (unsigned)(server->shards[i]->compressor->holds >> method & 1);
        must(holds == server->dictionaries->holds[method]);
        must(holds == 0 || dictionaries_codec(server->dictionaries, method) != NULL); /* I1 */
    }
}
