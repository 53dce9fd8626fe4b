/* recovery_warm.c: what a warm start (warm.h) does differently.
 *
 * The keys file takes the place of the snapshot or of the AOF's base, and is loaded straight into the shards. The
 * segments of an AOF go through all their steps, which find where to append, but their effects are not executed.
 *
 *   I1  The keys file has the effects of all frames, so the cut must keep them all. */
#include "shards/runtime/server.h"
#include "shards/storage/flash/tier_restart.h"
#include "shards/storage/recovery/recovery_internal.h"

void recovery__warm_open(struct recovery *r) {
    const struct tier_restart_note *note = tier_restart_pending(r->warm);
    r->initial_engine_count = r->threads;
    r->what = "The data of the last shutdown";
    /* As in a base, expired keys stay, so that the AOF and the replicas get their deletion. */
    recovery__rdb_open(r, tier_restart_path(r->warm), true);
    recovery__rdb_expect(r, note->rdb_bytes, note->rdb_crc);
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

bool recovery__warm_commit(struct recovery *r) {
    r->server->shards[0]->engine.stats.dirty += tier_restart_pending(r->warm)->dirty;
    enum err e = tier_restart_finish(r->warm);
    if (e != ERR_OK)
        recovery__fail(r, "the flash file cannot be written", err_explain(e));
    return e == ERR_OK;
}

void recovery__warm_name_remedy(const struct recovery *r) {
    logger_log(&r->server->logger, LOGLEVEL_WARNING,
               tier_restart_pending(r->warm)->is_only_copy != 0
                   ? "%s has the only copy of the data. To start without that data, delete the file"
                   : "To load the snapshot or the AOF instead, delete %s",
               tier_restart_path(r->warm));
}
