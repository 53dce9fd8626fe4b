/* aof_commit.c: the AOF as a condition of the commit rule (commit.h, ADR 40).
 *
 * The writer counts frames, but replies wait for LSNs. This file translates: if frames 7 and 8 end at the LSNs 21 and
 * 25, and frame 7 has been written, the limit of COMMIT_AOF becomes 21.
 *   I1  frame_cuts holds the LSN at which each frame after `acked` ends, reserved frames included. */
#include "shards/commit/state/commit.h"
#include "shards/durability/aof.h"
#include "shards/durability/aof_internal.h"
#include "shards/durability/aof_state.h"
#include "shards/durability/disk_stall.h"
#include "shards/gate/gate.h"
#include "shards/runtime/server.h"

/* The last frame that is written or, under appendfsync always, fsynced. */
static uint64_t last_stored(const struct aof *aof) {
    return aof__write_policy(aof) == AOF_SYNC_ALWAYS ? aof->writer.durable : aof->writer.written;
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

void aof_fail_held_replies(struct shard *shard) {
    /* An AOF that is being disabled releases its replies despite an error, but not while a write hangs. */
    bool has_error = aof_holds_replies(shard) && gate_aof_fault(shard->server) != ERR_OK;
    if ((has_error || gate_is_closed(shard->server, GATE_AOF_STALL)) && !aof_is_always(shard))
        pending_replies_fail_all(shard);
}
