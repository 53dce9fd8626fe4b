/* migration.c: life cycle and the event loop's entry point. */
#include "shards/cluster/migration/migration.h"

#include "core/base/mem.h"
#include "core/config/sections/cluster.h"
#include "shards/cluster/migration/migrate_internal.h"
#include "shards/cluster/migration/slot_internal.h"

void migration_init(struct shard *shard) {
    struct migration *local = shard->migration = mem_zalloc_aligned(sizeof *local, CACHE_LINE_BYTES);
    link_init_head(&local->jobs);
    link_init_head(&local->outputs);
    local->slot_pause = mem_zalloc(sizeof *local->slot_pause);
    if (shard->index == 0)
        local->queue = migrate_queue__new(shard);
    if (shard->index == 0 && config_cluster(shard->engine.config)->cluster_enabled) {
        local->tasks = mem_zalloc(sizeof *local->tasks);
        link_init_head(&local->tasks->replies);
    }
}

void migration_deinit(struct shard *shard) {
    if (shard->index == 0)
        migrate_queue__free(shard->migration->queue);
    if (shard->migration->tasks != NULL)
        slot_tasks__free(shard->migration->tasks);
    DYNARRAY_DEINIT(&shard->migration->pauses);
    mem_free(shard->migration->slot_pause);
    mem_free(shard->migration);
}

void migration_run(struct shard *shard) {
    cmd_migrate__run(shard);
    if (shard->index == 0)
        migrate_queue__run(shard);
    slot_exporter__run_outputs(shard);
    if (shard->migration->tasks != NULL)
        slot_tasks__run(shard);
}
