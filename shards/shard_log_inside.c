/* shard_log_inside.c: the log of a shard on which a command stands still: a script that runs for long (script_serve.h).
 *
 * Its effects are not complete, so nothing of them may be written; but the other shards go on, and a crash cuts all
 * logs at the last mark that every one has. So marks are taken inside the command, before its effects: those of
 * earlier commands that stand in the same buffer become a frame first.
 *
 *   I1  what arrived before a mark stands before it. So a mark is taken only while nothing of before is still to be
 *       run: no place in the log is unfilled, and the caller has refused what waited in the inbox. */
#include "core/exec/exec.h"
#include "shards/server.h"
#include "shards/shard_log_internal.h"
#include "shards/undo.h"

/* The running command's effects go on in a buffer of their own. */
static void log_part_effects(struct shard_log *log) {
    struct engine *engine = &log->shard->engine;
    size_t before = log->seen;
    if (before == 0)
        return;
    int db = engine->effects_db;
    struct buf own;
    buf_init(&own);
    buf_put(&own, engine->effects.ptr + before, engine->effects.len - before);
    engine->effects.len = before;
    shard_log__cut(log);
    if (own.len != 0) {
        effect_put_select(engine, log->seen_db);
        size_t head = engine->effects.len;
        buf_put_bytes(&engine->effects, buf_bytes(&own));
        engine->effects_db = db;
        before -= head;
    }
    if (log->shard->undo)
        undo_note_parted(log->shard->undo, before);
    buf_deinit(&own);
}

bool shard_log_mark_inside(struct shard *shard, uint64_t epoch, uint64_t settled, enum aof_sync sync) {
    struct shard_log *log = shard->log;
    if (log->is_own_frame || !link_is_empty(&log->queue) || sync != log->sync ||
        sync == AOF_SYNC_ALWAYS) /* I1 */
        return false;
    log_part_effects(log);
    shard_log__put_mark(log, epoch, settled);
    return true;
}

void shard_log_flush_inside(struct shard *shard) {
    struct shard_log *log = shard->log;
    log_part_effects(log);
    (void)aof_writer_flush(&log->writer, shard_log__write_policy(log));
}
