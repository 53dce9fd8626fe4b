/* aof_commit.c: the AOF as a condition of the commit rule (commit.h).
 *
 * The writer counts frames, but replies wait for LSNs. This file translates: if frames 7 and 8 end at the LSNs 21 and
 * 25, and frame 7 has been written, the limit of COMMIT_AOF becomes 21.
 *
 * Under appendfsync always, a frame is stored by an fsync of its segment or of the commit journal (aof_journal.h). The
 * journal pays off only with many writers. A write may have to wait there for another shard's flush, whereas segments
 * are fsynced in parallel. So a shard uses the journal only while most of its writes *overlap*: they arrive while an
 * earlier one is on its way to the disk, and would have to wait anyway.
 *   I1  frame_cuts holds the LSN at which each frame after `acked` ends, reserved frames included.
 *   I2  A marker counts as durable only by an fsync of the segment, which starts as soon as it is written. So no frame
 *       before a settled marker depends on the journal.
 *
 * A shard also fsyncs its own segment if it has more than 64 KiB for one flush, so that bulk data is neither written
 * twice nor passed through one thread. After a power cut, about a second of acknowledged writes may be only in the
 * journal. A journal that is outdated by less than about two seconds is accepted.
 *
 * A slow cross-shard transaction delays the frames of its shards, and the replies that depend on them. A file system
 * that blocks a write blocks the shard, as it blocks Redis.
 *
 * On a disk that overlaps writes, about one writer per shard is slower with the journal, because a write may wait for
 * two flushes. The journal is required after a crash of the process too, and after a power cut, damage to a shard's
 * last records in it looks like a torn tail. */
#include "core/base/min_max.h"
#include "core/base/optimization.h"
#include "core/base/time_units.h"
#include "shards/pubsub/embargo.h"
#include "shards/request/commit/commit.h"
#include "shards/request/gate/gate.h"
#include "shards/request/stats/latency.h"
#include "shards/runtime/server.h"
#include "shards/storage/persistence/aof.h"
#include "shards/storage/persistence/aof_internal.h"
#include "shards/storage/persistence/aof_state.h"
#include "shards/storage/persistence/disk_stall.h"

/* The score rises with each write that overlaps, and falls with each that finds all earlier ones stored. */
enum { OVERLAP_SCORE_FOR_JOURNAL = 4, OVERLAP_SCORE_MAX = 16 };

/* The last frame that is written or, under appendfsync always, fsynced. */
static uint64_t last_stored(const struct aof *aof) {
    return aof__write_policy(aof) == AOF_SYNC_ALWAYS ? MAX_OF(aof->writer.durable, aof->journal.committed)
                                                     : aof->writer.written;
}

static uint64_t end_of_frame(const struct aof *aof, uint64_t seq) {
    return aof->frame_cuts.items[seq - aof->acked - 1]; /* I1 */
}

uint64_t aof__count_acked(struct aof *aof) {
    uint64_t stored = last_stored(aof), acked = aof->acked;
    dcheck(aof->frame_cuts.count == aof->last_seq - acked); /* I1 */
    while (acked < stored && end_of_frame(aof, acked + 1) <= commit_stored_lsn(aof->shard->commit))
        acked++;
    DYNARRAY_DROP_FRONT(&aof->frame_cuts, acked - aof->acked);
    return aof->acked = acked;
}

void aof__commit(struct aof *aof) {
    struct shard *shard = aof->shard;
    uint64_t stored = last_stored(aof), lsn = 0;
    if (stored == aof->last_seq && shard->engine.effects.len == 0)
        lsn = commit_cut(shard); /* includes effects that only replicas get */
    else if (stored > aof->acked)
        lsn = end_of_frame(aof, stored);
    if (lsn > commit_get_limit(shard->commit, COMMIT_AOF))
        commit_set_limit(shard, COMMIT_AOF, lsn);
}

/* A number beyond the last frame is from an AOF that has been closed. */
bool aof_is_stored(const struct shard *shard, uint64_t seq) {
    return seq <= last_stored(shard->aof) || seq > shard->aof->last_seq;
}

void aof__publish_end(struct aof *aof) {
    atomic_uint_fast64_t *published = &aof->shard->aof_status->acked_end;
    uint64_t acked = aof__count_acked(aof), base_seq = aof->writer.base_seq;
    uint64_t end = aof_position(aof->generation, acked > base_seq ? acked - base_seq : 0);
    if (end != atomic_load_explicit(published, memory_order_relaxed))
        atomic_store_explicit(published, end, memory_order_relaxed);
}

void aof_tick(struct shard *shard) {
    if (shard->aof != NULL) {
        aof__publish_end(shard->aof);
        aof_writer_trim(&shard->aof->writer);
        buf_trim(&shard->engine.effects);
    }
    atomic_store_explicit(&shard->aof_status->file_bytes, aof_sizes(shard).file_bytes, memory_order_relaxed);
    /* An AOF that is being disabled releases its replies despite an error, but not while a write hangs. */
    bool has_error = aof_holds_replies(shard) && gate_aof_fault(shard->server) != ERR_OK;
    if ((has_error || gate_is_closed(shard->server, GATE_AOF_STALL)) && !aof_is_always(shard)) {
        pending_replies_fail_all(shard);
        embargo_give_up_writes(shard);
    }
}

int64_t aof_due_ms(const struct shard *shard) {
    const struct aof *aof = shard->aof;
    if (gate_aof_fault(shard->server) != ERR_OK || gate_is_closed(shard->server, GATE_AOF_STALL))
        return DUE_NOW;
    if (aof == NULL)
        return DUE_NEVER;
    const struct aof_writer *w = &aof->writer;
    return due_now_if((aof->sync == AOF_SYNC_NO ? w->written : w->durable) != w->appended || aof->is_full ||
                      aof->rotation != NULL || aof->synced_rotation != NULL || aof_is_detached(shard) ||
                      aof_sizes(shard).file_bytes !=
                          atomic_load_explicit(&shard->aof_status->file_bytes, memory_order_relaxed));
}

/* ---- the commit journal ---- */

void aof__note_write(struct aof *aof) {
    uint64_t stored = last_stored(aof);
    if (aof->write_seq <= stored)
        aof->overlap_score -= aof->overlap_score > 0;
    else if (aof->writer.in_flight > stored)
        aof->overlap_score += aof->overlap_score < OVERLAP_SCORE_MAX;
}

void aof__poll_journal(struct aof *aof) {
    if (aof->journal_queue == NULL)
        return;
    uint64_t before = aof->journal.committed;
    aof->journal = aof_journal_poll(aof->journal_queue, aof->writer.durable);
    ticket_note_durable(&aof->tickets, aof->journal.committed);
    if (aof->journal.committed > before)
        latency_record(aof->shard, LATENCY_AOF_FSYNC_ALWAYS, (uint64_t)aof->journal.flush_ns / NS_PER_MS);
}

static void copy_to_journal(struct aof_writer *writer, uint64_t offset, struct bytes frames) {
    struct aof *aof = CONTAINER_OF(writer, struct aof, writer);
    struct aof_journal_write write = {frames, offset, writer->copied, aof->fsync_delay.waiting};
    aof_journal_add(aof->journal_queue, &write);
    fsync_delay_begin(&aof->fsync_delay);
}

void aof__write_journaled(struct aof *aof) {
    if (!OPTIMIZATION(commit_journal) || aof->journal_queue == NULL ||
        aof->overlap_score < OVERLAP_SCORE_FOR_JOURNAL || !aof_writer_can_copy(&aof->writer) ||
        !aof_journal_has_room(aof->journal_queue, aof_writer_buffered(&aof->writer)))
        return;
    aof_writer_write_copied(&aof->writer, copy_to_journal);
}

bool aof__must_sync_journaled(const struct aof *aof) {
    const struct aof_writer *w = &aof->writer;
    if (w->copied <= w->durable || w->is_writing || w->is_syncing || w->is_poisoned)
        return false;
    return aof->journal.must_sync > w->durable ||
           (aof->marker_seq != 0 && aof->marker_seq <= w->copied); /* I2 */
}
