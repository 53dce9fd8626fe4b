/* aof_busy.c: the log of a shard on which a command stands still: a script that runs for long (busy_loop.h).
 *
 * Its effects are not complete, so nothing of them may be written; but the other shards go on, and a crash cuts all
 * logs at the last mark that every one has. So marks are taken inside the command, before its effects: those of
 * earlier commands that stand in the same buffer become a frame first.
 *
 *   I1  what arrived before a mark stands before it. So a mark is taken only while nothing of before is still to be
 *       run: no place in the log is unfilled, and the caller has refused what waited in the inbox. */
#include "core/exec/exec.h"
#include "shards/durability/aof.h"
#include "shards/durability/aof_internal.h"
#include "shards/request/undo_log.h"
#include "shards/runtime/shard.h"

/* The running command's effects go on in a buffer of their own. */
static void log_part_effects(struct aof *log) {
    struct engine *engine = &log->shard->engine;
    size_t before = log->seen;
    if (before == 0)
        return;
    int db = engine->effects_db;
    struct buf own;
    buf_init(&own);
    buf_put(&own, engine->effects.ptr + before, engine->effects.len - before);
    engine->effects.len = before;
    aof__end_frame(log);
    if (own.len != 0) {
        effect_put_select(engine, log->seen_db);
        size_t head = engine->effects.len;
        buf_put_bytes(&engine->effects, buf_bytes(&own));
        engine->effects_db = db;
        before -= head;
    }
    if (log->shard->undo)
        undo_shift_effects(log->shard->undo, before);
    buf_deinit(&own);
}

bool aof_append_marker_while_busy(struct shard *shard, uint64_t epoch, uint64_t settled, enum aof_sync sync) {
    struct aof *log = shard->aof;
    if (log->is_own_frame || !link_is_empty(&log->queue) || sync != log->sync ||
        sync == AOF_SYNC_ALWAYS) /* I1 */
        return false;
    log_part_effects(log);
    aof__put_marker(log, epoch, settled);
    return true;
}

void aof_flush_while_busy(struct shard *shard) {
    struct aof *log = shard->aof;
    log_part_effects(log);
    (void)aof_writer_flush(&log->writer, aof__write_policy(log));
}
