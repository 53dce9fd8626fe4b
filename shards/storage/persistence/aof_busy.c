/* aof_busy.c: keeps a shard's AOF advancing while a script runs for longer than busy-reply-threshold (busy_loop.h).
 *
 * The script's effects are incomplete and must not be written. But the other shards continue, and a power loss
 * truncates all segments to the last common marker. Markers are therefore appended during the script, ahead of its
 * effects. Effects of earlier commands in the same buffer become a frame first.
 *   I1  Requests that arrived before a marker precede it in the AOF. A marker is therefore appended only if no
 *       reservation is unfilled and the caller has rejected the requests waiting in the inbox. */
#include "core/exec/exec.h"
#include "shards/request/inflight/undo_log.h"
#include "shards/runtime/shard.h"
#include "shards/storage/persistence/aof.h"
#include "shards/storage/persistence/aof_internal.h"

/* Turns the effects of earlier commands into a frame, leaving only the running command's in the buffer. */
static void split_effects(struct aof *aof) {
    struct engine *engine = &aof->shard->engine;
    size_t before = aof->seen;
    if (before == 0)
        return;
    int db = engine->effects_db;
    struct buf own;
    buf_init(&own);
    buf_put(&own, engine->effects.ptr + before, engine->effects.len - before);
    engine->effects.len = before;
    aof__end_frame(aof);
    if (own.len != 0) {
        effect_put_select(engine, aof->seen_db);
        size_t head = engine->effects.len;
        buf_put_bytes(&engine->effects, buf_bytes(&own));
        engine->effects_db = db;
        before -= head;
    }
    if (aof->shard->run->undo)
        undo_shift_effects(aof->shard->run->undo, before);
    buf_deinit(&own);
}

bool aof_append_marker_while_busy(struct shard *shard, uint64_t epoch, uint64_t settled, enum aof_sync sync) {
    struct aof *aof = shard->aof;
    if (aof->is_own_frame || !link_is_empty(&aof->queue) || sync != aof->sync ||
        sync == AOF_SYNC_ALWAYS) /* I1 */
        return false;
    split_effects(aof);
    aof__put_marker(aof, epoch, settled);
    return true;
}

void aof_flush_while_busy(struct shard *shard) {
    struct aof *aof = shard->aof;
    split_effects(aof);
    (void)aof_writer_flush(&aof->writer, aof__write_policy(aof));
    if (aof->writer.durable <
        aof->writer.copied) /* this replaces the journal's result, and lets it reuse its file */
        aof_writer_sync(&aof->writer);
    aof__poll_journal(aof);
}
