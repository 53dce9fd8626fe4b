/* recovery_warm.c: what a warm start (warm.h) does differently.
 *
 * The keys file takes the place of the snapshot or of the AOF's base, and is loaded straight into the shards. The
 * segments of an AOF go through all their steps, which find where to append, but their effects are not executed.
 *
 *   I1  The keys file has the effects of all frames, so the cut must keep them all.
 *   I2  Unless it is guarded, the file is deleted before it is read. So a load that ends the process, as for lack of
 *       memory, is not repeated.
 *   I3  Scripts and statistics take effect only after the checksum has been verified.
 *
 * A save replaces the keys file atomically, so a damaged one is a reason to check the disk.
 *
 * If a keys file that must not be used again cannot be deleted, the server does not start, because a later start
 * could load it. Its directory must be made writable. */
#include "cluster/replication/repl_received.h"
#include "core/config/sections/memory.h"
#include "shards/runtime/server.h"
#include "shards/storage/compression/compression.h"
#include "shards/storage/memory/eviction.h"
#include "shards/storage/memory/memory_limits.h"
#include "shards/storage/recovery/loading.h"
#include "shards/storage/recovery/recovery_internal.h"
#include "shards/storage/recovery/warm.h"
#include "shards/storage/script_store/function_store.h"
#include "shards/storage/script_store/script_store.h"

void recovery__warm_open(struct recovery *r) {
    const struct keys_file_note *note = &r->warm->note;
    r->initial_engine_count = r->threads;
    /* As in a base, expired keys stay, so that the AOF and the replicas get their deletion. */
    recovery__rdb_open(r, r->warm->path, true);
    recovery__rdb_expect(r, note->rdb_bytes, note->rdb_crc);
}

void recovery__warm_begin(struct recovery *r) {
    enum err e =
        r->warm->is_guarded || atomic_load(&r->has_failed) ? ERR_OK : warm_delete(r->server); /* I2 */
    if (e != ERR_OK)
        recovery__fail(r, "its file cannot be deleted", err_explain(e));
}

void recovery__warm_take_field(struct recovery *r, struct bytes name, struct bytes value) {
    if (bytes_is_word(name, WARM_REPL_STATE_FIELD))
        buf_put_bytes(&r->repl_state, value);
    else if (bytes_is_word(name, WARM_SCRIPTS_FIELD))
        buf_put_bytes(&r->scripts, value);
    else if (bytes_is_word(name, WARM_HIT_COUNTS_FIELD))
        buf_put_bytes(&r->hit_counts, value);
}

void recovery__warm_restore(struct recovery *r, struct shard *shard) {
    struct server *server = r->server;
    compression_note_warm_start(shard);
    if (shard->index == 0) {
        shard->engine.stats.dirty += r->warm->note.dirty;
        script_store_restore(server->scripts, buf_bytes(&r->scripts), server->names,
                             script_store_bytes_max(config_memory(r->config)->maxmemory));
    }
    MEMORY_LIMITS_FOR_EACH (limit, shard)
        eviction_model_restore(limit, buf_bytes(&r->hit_counts));
}

void recovery__warm_skip_replay(struct recovery *r, unsigned k) {
    struct recovery_segment *s = &r->segments[k];
    char path[MANIFEST_PATH_MAX];
    enum err e = ERR_OK;
    recovery__path(r, k, path);
    if (r->is_short || s->tail.end != s->scan.size) { /* I1 */
        recovery__fail(r, path, "it does not end as it did at the shutdown");
        return;
    }
    segment_reader_seek(&s->reader, s->reader.first);
    while (s->scan.has_replica_frames && s->reader.next < s->tail.end &&
           segment_reader_next(&s->reader, false, &e) == SEGMENT_READ_FRAME)
        if (s->reader.frame.kind == SEGMENT_RECEIVED || s->reader.frame.applied != 0)
            recovery__on_frame(s);
    recovery__report(s, s->reader.size, s->reader.size);
    if (e != ERR_OK)
        recovery__fail(r, path, err_explain(e));
}

bool recovery__warm_finish(struct recovery *r) {
    enum err e = warm_finish(r->server);
    if (e != ERR_OK)
        recovery__fail(r, "the flash file cannot be written", err_explain(e));
    return e == ERR_OK;
}

enum recovery_step recovery__warm_give_up(struct recovery *r) {
    warm_log_discarded(r->server, recovery__rdb_error(r));
    if (!recovery__warm_finish(r))
        return STEP_ABORT;
    recovery__rdb_close(r);
    recovery__close_generation(r);
    recovery__free_fields(r);
    recovery__drop_engines(r, r->engines, r->engine_count);
    manifest_deinit(&r->manifest);
    repl_received_free(r->received);
    function_store_flush(r->server->functions);
    atomic_store(&r->server->loading->skipped, 0);
    atomic_store(&r->has_unloadable, false);
    r->warm = NULL;
    r->engines = NULL;
    r->generation = NULL;
    r->received = NULL;
    r->engine_count = r->initial_engine_count = r->segment_count = 0;
    return recovery_is_needed(r->server) ? STEP_PREPARE : STEP_FINISH;
}

void recovery__warm_name_remedy(const struct recovery *r) {
    logger_log(&r->server->logger, LOGLEVEL_WARNING,
               r->warm->note.is_only_copy != 0
                   ? "%s has the only copy of the data. To start without that data, delete the file"
                   : "To load the snapshot or the AOF instead, start again without %s",
               r->warm->path);
}
