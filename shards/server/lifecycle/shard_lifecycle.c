/* shard_lifecycle.c: creates and frees a shard together with the state of every feature. */
#include "shards/server/lifecycle/shard_lifecycle.h"

#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/command/command_id.h"
#include "core/handlers/generic/sort_plan.h"
#include "core/log/logger.h"
#include "core/script/script_vm.h"
#include "shards/cluster/migration/migration.h"
#include "shards/execute/acl/acl_enforce.h"
#include "shards/execute/blocking/wait_queue.h"
#include "shards/execute/multi/nested_call.h"
#include "shards/execute/owner/batch_run.h"
#include "shards/execute/owner/incremental.h"
#include "shards/execute/owner/nested_memory.h"
#include "shards/execute/owner/watch.h"
#include "shards/execute/scripts/scripting.h"
#include "shards/pubsub/tracking.h"
#include "shards/replication/role/replication.h"
#include "shards/request/inflight/linked_keys.h"
#include "shards/request/inflight/port_request.h"
#include "shards/request/inflight/undo_log.h"
#include "shards/request/stats/stats.h"
#include "shards/runtime/inbox.h"
#include "shards/runtime/server.h"
#include "shards/search/query/search_run.h"
#include "shards/server/lifecycle/features.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/memory_limits.h"
#include "shards/storage/memory/output_limit.h"
#include "shards/storage/persistence/rdb_save.h"
#include "shards/storage/recovery/loading.h"

static bool shard_is_shard_only(void *ctx) {
    const struct shard *shard = ctx;
    return shard->server->shard_count > 1 && port_request_is_running(shard);
}

static void shard_on_db_replaced(void *ctx, int db) {
    wait_queue_note_replaced(ctx, db);
    watch_note_replaced(ctx, db);
    linked_keys_note_replaced(ctx, db);
    migration_note_flush(ctx);
    const struct request *r = ((const struct shard *)ctx)->run->request;
    bool is_swap = r != NULL && r->command->id == COMMAND_SWAPDB;
    tracking_note_flush(ctx, !is_swap && shard_is_shard_only(ctx));
    if (!is_swap)
        replication_note_flush(ctx, db);
}

/* engine_ops.may_replay_differ: true if the command may read a key whose write was left out of the effects, so that
 * replaying the command could give another result. */
static bool shard_may_replay_differ(void *ctx, const struct exec *x) {
    const struct server *server = ((const struct shard *)ctx)->server;
    if (LIKELY(!atomic_load(&server->unpropagated.has_writes)))
        return false;
    struct command_keys keys;
    command_keys_init(&keys);
    bool may_differ = sort_plan_has_patterns(x->command, x->argc, x->argv) ||
                      !command_keys_find(x->command, x->argc, x->argv, &keys);
    for (int i = 0; !may_differ && i < keys.count; i++) {
        unsigned slot = keyhash_slot(x->argv[keys.index[i]]);
        may_differ = atomic_load(&server->unpropagated.slots[slot / 64]) >> slot % 64 & 1;
    }
    command_keys_deinit(&keys);
    return may_differ;
}

static bool shard_may_call(void *ctx, int db, int argc, const struct bytes *argv) {
    const struct shard *shard = ctx;
    struct acl_request request = {ACL_CONTEXT_TOPLEVEL, command_find(argc, argv), argc, argv, db};
    return acl_enforce_is_allowed(shard, shard->run->request->user, &request);
}

static bool shard_is_other_shard(void *ctx) {
    const struct shard *shard = ctx;
    return !port_request_covers(shard->run->request, shard->index);
}

static void shard_on_corrupt_payload(void *ctx, const char *what) {
    const struct shard *shard = ctx;
    logger_log(&shard->server->logger, LOGLEVEL_WARNING,
               "RESTORE refused a payload with a valid checksum: %s integrity check failed", what);
}

struct shard *shard_new(struct server *server, unsigned index) {
    struct shard *shard = features_alloc_shard();
    shard->index = index;
    shard->server = server;
    shard->run = &shard->base_run;
    shard->inbox = inbox_new(server->shard_count);
    sequencer_init(&shard->sequencer, shard->inbox, &server->stamp_clock);
    baton_init(&shard->baton);
    engine_init(&shard->engine, server->snapshot, server->hash_seed, index, server->shard_count,
                server->handlers);
    shard->engine.functions = server->functions;
    outbox_init(&shard->outbox, server->shard_count, batch_run, batch_run_while_busy);
    turn_init(shard);
    key_locks_init(&shard->locks);
    shard->locks.baton = &shard->baton;
    hashtable_init(&shard->conns_by_id);
    link_init_head(&shard->conns);
    link_init_head(&shard->resume);
    link_init_head(&shard->gather_parts);
    link_init_head(&shard->gathers);
    link_init_head(&shard->report_queues);
    link_init_head(&shard->accepted_sockets);
    link_init_head(&shard->retries);
    link_init_head(&shard->postponed_retries);
    link_init_head(&shard->waiting_for_keys);
    task_init(&shard->tasks);
    shard->reply_client = (struct resp_client){output_limit_of_current, .takes_blobs = true};
    shard->script_client = (struct resp_client){.limit_bytes = scripting_reply_limit};
    shard->engine.ops = (struct engine_ops){
        .ctx = shard,
        .find_arg_blob = shard_find_arg_blob,
        .defer = incremental_start,
        .block = wait_queue_block,
        .on_db_replaced = shard_on_db_replaced,
        .save_db = undo_save_db,
        .is_shard_only = shard_is_shard_only,
        .is_other_shard = shard_is_other_shard,
        .on_index_skipped = loading_note_skipped_index,
        .on_ambiguous_write = loading_note_ambiguous_write,
        .on_corrupt_payload = shard_on_corrupt_payload,
        .may_replay_differ = shard_may_replay_differ,
        .room_bytes = nested_memory_room_bytes,
        .claim_bytes = nested_memory_claim,
        .on_check_in = script_busy_check_command,
        .on_check_out = script_busy_end_command,
        .may_call = shard_may_call,
        .reach_keys = nested_reach_keys,
        .run_query = search_run_keys,
        .on_link = linked_keys_note,
        .on_flushed = index == 0 ? rdb_save_on_flushed : NULL,
    };
    features_run_shard(FEATURE_INIT_SHARD, shard);
    link_init_head(&shard->host.with_output);
    shard->host.extra_bytes = SHARD_CONN_EXTRA_BYTES;
    return shard;
}

void shard_free(struct shard *shard) {
    must(link_is_empty(&shard->conns));
    engine_deinit(&shard->engine);
    outbox_deinit(&shard->outbox, shard->server->shard_count);
    turn_deinit(shard);
    features_run_shard(FEATURE_DEINIT_SHARD, shard);
    key_locks_deinit(&shard->locks);
    hashtable_deinit(&shard->conns_by_id);
    link_groups_deinit(&shard->host.conns_by_user);
    buf_deinit(&shard->scratch);
    while (shard->host.spare_count)
        buf_deinit(&shard->host.spares[--shard->host.spare_count]);
    mem_free(shard->argv);
    inbox_free(shard->inbox);
    mem_free(shard);
}
