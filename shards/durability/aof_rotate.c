/* aof_rotate.c: from one segment of a shard's log to the next, while commands go on.
 *
 * The border is a place in the queue of frames (aof.c) that is never filled: what comes behind it stays in
 * memory. When it is first in the queue, the writer has all of the old segment; when that is on the disk too, whoever
 * asked is told, writes the manifest, and says in which file the log goes on.
 *
 *   I1  numbers of frames go on over the border for everybody in memory (tickets, commit groups); only the file counts
 *       its own from 1 (aof_writer.h). */
#include "core/base/mem.h"
#include "shards/durability/aof.h"
#include "shards/durability/aof_internal.h"
#include "shards/runtime/key_locks.h"
#include "shards/runtime/shard.h"

void aof_rotate_begin(struct shard *shard, struct aof_rotation *border) {
    struct aof *log = shard->aof;
    must(log->border == NULL);
    aof__end_frame(log);
    log->border = border;
    log->rotation_slot = mem_zalloc(sizeof *log->rotation_slot);
    log->is_rotation_reported = false;
    link_push_back(&log->queue, &log->rotation_slot->link);
}

/* All shards do this at one place of the order of arrival, so none waits for another's news of what follows. */
void aof_rotate_begin_disable(struct shard *shard, struct aof_rotation *border) {
    aof_rotate_begin(shard, border);
    if (shard->aof->sync == AOF_SYNC_ALWAYS)
        shard->aof->always_end_seq = shard->aof->last_seq;
    shard->aof->sync = AOF_SYNC_NO;
    shard->aof->is_leaving = true;
}

static void log_tell_border(struct aof *log, bool is_lost) {
    log->is_rotation_reported = true;
    log->border->is_lost = is_lost;
    log->border->on_complete(log->shard, log->border);
}

/* The old segment is complete when the queue has come to the border and all is on the disk. Nobody waits for a disk
 * that refuses it: it may be full, and what waits may be what fills it. */
void aof__check_rotation(struct aof *log) {
    struct aof_writer *w = &log->writer;
    if (log->is_rotation_reported || log->queue.next != &log->rotation_slot->link)
        return;
    if (w->fault != ERR_OK) {
        if (aof_writer_is_idle(w))
            log_tell_border(log, true);
        return;
    }
    if (w->written != w->appended)
        return;
    if (w->durable != w->appended) {
        aof_writer_sync(w);
        return;
    }
    if (!aof_writer_is_idle(w))
        return;
    log->border->end_bytes = w->offset;
    log->border->end_frames = w->appended - w->before;
    log_tell_border(log, false);
}

/* What has waited goes to the writer. */
static void log_open_border(struct aof *log) {
    link_remove(&log->rotation_slot->link);
    mem_free(log->rotation_slot);
    log->border = NULL;
    log->rotation_slot = NULL;
    aof__drain(log);
}

void aof_rotate_commit(struct shard *shard, const struct aof_options *next) {
    struct aof *log = shard->aof;
    must(log->is_rotation_reported);
    struct aof_writer_options writer = aof__writer_options(shard, log->writer.fs, next);
    writer.seq = writer.before = log->writer.appended;
    aof_writer_close(&log->writer);
    aof_writer_open(&log->writer, &writer);
    aof__reset_errors(shard);
    aof__commit(log);
    log_open_border(log);
}

void aof_rotate_abort(struct shard *shard) {
    log_open_border(shard->aof);
}

/* ---- without a file ---- */

void aof_open_detached(struct shard *shard, struct io_fs *fs) {
    struct aof_options options = {.fd = -1, .fs = fs, .sync = AOF_SYNC_NO};
    aof_open(shard, &options);
}

bool aof_is_detached(const struct shard *shard) {
    return shard->aof != NULL && !aof_writer_has_file(&shard->aof->writer);
}

void aof_try_close_detached(struct shard *shard) {
    struct aof *log = shard->aof;
    aof_flush(shard); /* the turn's effects are forgotten, too */
    if (!key_locks_is_empty(&shard->locks) || !link_is_empty(&log->queue) || log->acked != log->last_seq)
        return;
    aof__free(log);
}
