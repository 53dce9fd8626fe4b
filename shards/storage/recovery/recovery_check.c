/* recovery_check.c: validates a generation's segments, computes the cut and truncates them.
 *   I1  No file is modified until all files of its generation have been validated.
 *   I2  After truncation everything kept is durable, including pages that a failed fsync left marked clean.
 *   I3  No segment is truncated until the dropped bytes of all are durable in other files. Only bytes that no segment
 *       shows to have been durable may be dropped without that, so that a full disk does not prevent a restart.
 *
 * With aof-load-truncated, three findings do not stop a start: an incomplete last write; a segment that lacks
 * fsynced writes, as in an early copy; and damage to the *last writes* after a crash or in a copy, which is taken
 * for a power loss. The last writes are those that the AOF does not record as fsynced: about two seconds' worth, or
 * under appendfsync no all since the last start or rewrite. A commit journal that is missing, truncated or of
 * another run stops the start. In a copy, an earlier version of the right one only causes a warning, because files
 * are copied at different times. */
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/num.h"
#include "core/config/sections/aof.h"
#include "persist/aof/aof_dropped.h"
#include "persist/aof/journal_file.h"
#include "persist/aof/tail_table.h"
#include "shards/runtime/server.h"
#include "shards/storage/persistence/aof_journal.h"
#include "shards/storage/persistence/aof_state.h"
#include "shards/storage/recovery/loading.h"
#include "shards/storage/recovery/recovery_internal.h"

#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

static void recovery_log_repair(const struct recovery *r, const char *advice, const char *path) {
    static const char plain[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/._-";
    char absolute[PATH_MAX];
    if (io_fs_realpath(r->server->fs, path, absolute) == ERR_OK)
        path = absolute;
    const char *quote = path[strspn(path, plain)] ? "'" : "";
    logger_log(&r->server->logger, LOGLEVEL_WARNING, "%sRepair the AOF with: basalt-server --fix-aof %s%s%s",
               advice, quote, path, quote);
}

void recovery__name_repair(const struct recovery *r, const char *path) {
    recovery_log_repair(
        r,
        "Copy the data directory before you repair the AOF. The repair drops all writes after the "
        "damage, and can drop earlier ones. A replica that was in sync has more of the data, and a snapshot "
        "may have more or less: see 'Recovering from a damaged AOF' in PERSISTENCE.md. ",
        path);
}

/* Fails because of something in segment k that --fix-aof removes. */
static void recovery_fail_repairable(struct recovery *r, unsigned k, const char *why) {
    char path[MANIFEST_PATH_MAX];
    recovery__path(r, k, path);
    if (recovery__fail(r, path, why))
        recovery__name_repair(r, r->location.dir);
}

/* ---- the commit journal ---- */

static void recovery_fail_journal(struct recovery *r, enum err e) {
    char path[MANIFEST_PATH_MAX];
    journal_file_path(&r->location, r->generation, path);
    recovery__fail(r, path, err_explain(e));
}

void recovery__read_journal(struct recovery *r) {
    char path[MANIFEST_PATH_MAX], why[RECOVERY_WHY_MAX];
    enum err e = journal_file_read(&r->location, r->generation, &r->patches, why, sizeof why);
    journal_file_path(&r->location, r->generation, path);
    if (e == ERR_STALE)
        logger_log(&r->server->logger, LOGLEVEL_WARNING, "%s: %s", path, why);
    else if (e != ERR_OK && recovery__fail(r, path, why) && e == ERR_CORRUPT)
        recovery_log_repair(r, "See 'A missing or wrong commit journal' in PERSISTENCE.md. ",
                            r->location.dir);
}

/* A full disk must not prevent a restart. If the manifest cannot be replaced, the ended journal stays listed. */
void recovery__end_journal(struct recovery *r) {
    if (r->is_read_only || journal_file_unlist(&r->location, &r->manifest) == ERR_OK)
        return;
    enum err e = journal_file_end(&r->location, r->generation);
    if (e != ERR_OK)
        recovery_fail_journal(r, e);
}

/* If the journal cannot be listed, the server starts without it, and aof_listing.c tries again. */
void recovery__open_journal(struct recovery *r) {
    enum err e = aof_journal_open(r->server, &r->location, r->generation, &r->journal);
    if (r->journal)
        e = io_fs_sync_dir(r->location.fs, r->location.dir);
    /* An ended journal must not pass for the active one of a backup that is later restored without it. */
    if (r->journal && e == ERR_OK && r->generation->journal.id == 0)
        e = io_fs_truncate(r->location.fs, aof_journal_fd(r->journal), 0);
    if (e != ERR_OK)
        recovery_fail_journal(r, e);
    else if (r->journal && config_aof(r->config)->appendfsync == APPENDFSYNC_ALWAYS &&
             journal_file_list(&r->location, &r->manifest, aof_journal_bytes(r->server)) == ERR_OK)
        aof_journal_enable(r->journal, r->generation->journal.id);
}

/* ---- scan ---- */

void recovery__sum_sizes(struct recovery *r) {
    struct loading *loading = r->server->loading;
    for (size_t i = 0; i < r->manifest.count; i++)
        for (unsigned k = 0; k < r->manifest.generations[i].shard_count; k++) {
            char path[MANIFEST_PATH_MAX];
            struct stat status;
            manifest_segment_path(&r->location, &r->manifest.generations[i], k, path);
            if (io_fs_stat(r->location.fs, path, &status) != ERR_OK)
                continue; /* the scan reports the error */
            atomic_fetch_add(&loading->total_bytes, (uint64_t)status.st_size);
            int64_t changed_ms = CLAMP(status.st_mtime, 0, (int64_t)UINT32_MAX) * MS_PER_S +
                                 status.st_mtim.tv_nsec / NS_PER_MS;
            loading->aof_written_at_ms = MAX_OF(loading->aof_written_at_ms, changed_ms);
        }
}

static enum err recovery_on_chunk(void *ctx) {
    struct recovery_segment *s = ctx;
    if (s->recovery->step == STEP_SCAN)
        recovery__report(s, s->reader.next, 0);
    return recovery__yield(s->recovery, s->index);
}

void recovery__scan(struct recovery *r, unsigned k) {
    struct recovery_segment *s = &r->segments[k];
    const struct manifest_generation *g = r->generation;
    char path[MANIFEST_PATH_MAX];
    char why[RECOVERY_WHY_MAX];
    recovery__path(r, k, path);
    enum err e = segment_reader_open(&s->reader, r->location.fs, path);
    if (e == ERR_NOTFOUND && r->is_aof_in_use) /* a rewrite has ended */
        return;
    if (e != ERR_OK) {
        recovery__fail(r, path, segment_reader_explain(e));
        return;
    }
    s->is_open = true;
    s->reader.on_chunk = recovery_on_chunk;
    s->reader.ctx = s;
    const struct segment_header *h = &s->reader.header;
    if (h->id != g->segments[k].id || h->generation != g->number || h->shard != k ||
        h->shard_count != g->shard_count) {
        recovery__fail(r, path, "does not match the manifest: the file was replaced or swapped");
        return;
    }
    if (r->is_aof_in_use)
        return;
    s->reader.patch = &r->patches[k];
    e = segment_scan(&s->reader, &s->scan, why, sizeof why);
    if (e == ERR_CORRUPT)
        recovery_fail_repairable(r, k, why);
    else if (e != ERR_OK)
        recovery__fail(r, path, why);
}

/* ---- cut ---- */

/* A closed generation is kept whole, so each segment must end exactly where the manifest says. */
static bool recovery_check_closed(struct recovery *r) {
    for (unsigned k = 0; k < r->generation->shard_count; k++) {
        const struct manifest_segment *m = &r->generation->segments[k];
        struct recovery_segment *s = &r->segments[k];
        s->tail.end = s->scan.end;
        s->tail.seq = s->scan.seq;
        if (s->scan.end == m->end_bytes && s->scan.seq == m->end_frames && s->scan.size == m->end_bytes)
            continue;
        recovery_fail_repairable(r, k, "size or frame count does not match the manifest");
        return false;
    }
    return true;
}

/* Acts on the result of aof_cut. Returns false if the load must stop. */
static bool recovery_accept_cut(struct recovery *r, enum err e, unsigned k, const char *why) {
    char path[MANIFEST_PATH_MAX], longer[RECOVERY_WHY_MAX + 64];
    recovery__path(r, k, path);
    r->is_short = e == ERR_TRUNCATED && config_aof(r->config)->aof_load_truncated;
    snprintf(longer, sizeof longer, "%s%s", why, e == ERR_TRUNCATED ? ", and aof-load-truncated is no" : "");
    if (r->is_short)
        logger_log(
            &r->server->logger, LOGLEVEL_WARNING,
            "%s: %s. That is normal in a copy of a running server's files; otherwise data was lost. "
            "Loading up to the last point at which all segments agree, because aof-load-truncated is yes",
            path, why);
    else if (e == ERR_TRUNCATED || e == ERR_CORRUPT)
        recovery_fail_repairable(r, k, longer);
    else if (e != ERR_OK)
        recovery__fail(r, path, why);
    return e == ERR_OK || r->is_short;
}

/* Computes the cut of the generation that was open when the server stopped. Returns false if the load must stop. */
static bool recovery_cut_open(struct recovery *r) {
    unsigned count = r->generation->shard_count;
    struct segment_reader *readers = mem_alloc(count * sizeof *readers);
    struct segment_scan *scans = mem_alloc(count * sizeof *scans);
    struct aof_cut_tail *tails = mem_alloc(count * sizeof *tails);
    char path[MANIFEST_PATH_MAX];
    char why[RECOVERY_WHY_MAX] = "";
    unsigned bad;
    for (unsigned k = 0; k < count; k++) {
        readers[k] = r->segments[k].reader;
        scans[k] = r->segments[k].scan;
    }
    enum err table_fault = tail_table_check(&r->location, r->generation, scans);
    enum err e = aof_cut(readers, scans, count, tails, &bad, why, sizeof why);
    r->cause = aof_cut_cause(scans, count);
    r->settled = aof_cut_epoch(scans, count, UINT64_MAX);
    for (unsigned k = 0; k < count; k++) {
        r->segments[k].reader = readers[k]; /* aof_cut may have reallocated the reader's buffer */
        r->segments[k].tail = tails[k];
        r->server->loading->is_doubtful |= scans[k].is_copy;
    }
    mem_free(readers);
    mem_free(scans);
    mem_free(tails);
    if (table_fault != ERR_OK) {
        tail_table_path(&r->location, r->generation, path);
        recovery__fail(r, path, err_explain(table_fault));
        return false;
    }
    return recovery_accept_cut(r, e, bad, why);
}

/* A torn tail is an error with aof-load-truncated no. */
static bool recovery_allows_tails(struct recovery *r) {
    char why[RECOVERY_WHY_MAX];
    for (unsigned k = 0; k < r->segment_count && !config_aof(r->config)->aof_load_truncated; k++) {
        const struct segment_scan *scan = &r->segments[k].scan;
        if (scan->end == scan->size)
            continue;
        snprintf(why, sizeof why,
                 "the last write is incomplete after offset %" PRIu64 ", and aof-load-truncated is no",
                 scan->end);
        recovery_fail_repairable(r, k, why);
        return false;
    }
    return true;
}

void recovery__cut(struct recovery *r) {
    if (!recovery_allows_tails(r))
        return;
    if (config_aof(r->config)->aof_load_truncated)
        recovery__reopen_copied(r);
    bool is_last = r->generation == &r->manifest.generations[r->manifest.count - 1];
    if (is_last && !r->generation->segments[0].is_closed ? !recovery_cut_open(r) : !recovery_check_closed(r))
        return;
    for (unsigned k = 0; k < r->generation->shard_count; k++) {
        const struct recovery_segment *s = &r->segments[k];
        const struct segment_marker *last = segment_scan_find_marker(&s->scan, UINT64_MAX);
        if (is_last && last)
            r->epoch = MAX_OF(r->epoch, last->epoch);
        r->last_ticket = MAX_OF(r->last_ticket, s->scan.ticket);
        r->txn_count = MAX_OF(r->txn_count, s->scan.txn_count);
    }
}

/* ---- truncate ---- */

/* Copies the bytes after the cut of segment k to a .dropped file, and describes the outcome in `where` for the log.
 * Returns false if the load has failed. */
static bool recovery_save_dropped(struct recovery *r, unsigned k, const char *path, char *where,
                                  size_t where_size) {
    const struct recovery_segment *s = &r->segments[k];
    char kept[MANIFEST_PATH_MAX], why[RECOVERY_WHY_MAX];
    struct aof_dropped_copy copy = {.fs = s->reader.fs,
                                    .from_fd = s->reader.fd,
                                    .from_offset = s->tail.end,
                                    .bytes = s->scan.size - s->tail.end,
                                    .on_chunk = s->reader.on_chunk,
                                    .ctx = s->reader.ctx};
    enum err e = aof_dropped_keep(copy, path, ".dropped", kept);
    snprintf(where, where_size, e == ERR_OK ? "they are kept in %s" : "they could not be kept: %s",
             e == ERR_OK ? kept : err_explain(e));
    if (e == ERR_OK || (!r->is_short && e != ERR_CANCELED)) /* I3 */
        return true;
    snprintf(why, sizeof why,
             "the %" PRIu64 " bytes that must be dropped from its end cannot be kept aside: %s",
             s->scan.size - s->tail.end, err_explain(e));
    recovery__fail(r, path, why);
    return false;
}

/* Writes the frames that only the commit journal had to segment k. Returns false if the load has failed. */
static bool recovery_write_restored(struct recovery *r, unsigned k, const char *path) {
    const struct segment_reader *reader = &r->segments[k].reader;
    enum err e = r->is_read_only ? ERR_OK : segment_reader_write_restored(reader, path);
    if (e != ERR_OK)
        recovery__fail(r, path, err_explain(e));
    else if (reader->restored.len != 0)
        logger_log(&r->server->logger, LOGLEVEL_NOTICE,
                   "%s: completed with %zu bytes from the commit journal", path, reader->restored.len);
    return e == ERR_OK;
}

void recovery__keep_dropped(struct recovery *r, unsigned k) {
    static const char *const reasons[] = {
        [AOF_CUT_CRASH] = "the last write or transaction is incomplete, as after a process crash",
        [AOF_CUT_COPY] = "the segments end at different times, as in a copy of a running server's files",
        [AOF_CUT_POWER_LOSS] = "the last writes did not reach the disk on all shards, as after a power loss",
    };
    struct recovery_segment *s = &r->segments[k];
    char path[MANIFEST_PATH_MAX], where[MANIFEST_PATH_MAX + 32] = "the file is left unchanged";
    enum err e = k == 0 ? recovery__check_input_frames(r) : ERR_OK;
    if (e == ERR_OK && k == 0 && r->cause == AOF_CUT_COPY && !r->is_read_only)
        e = tail_table_mark_copy(&r->location, r->generation);
    if (e != ERR_OK) {
        tail_table_path(&r->location, r->generation, path);
        recovery__fail(r, path, err_explain(e));
        return;
    }
    if (r->generation->segments[k].is_closed)
        return;
    recovery__path(r, k, path);
    if (!recovery_write_restored(r, k, path) || s->tail.end == s->scan.size ||
        (!r->is_read_only && !recovery_save_dropped(r, k, path, where, sizeof where)))
        return;
    uint64_t bytes = s->scan.size - s->tail.end,
             commands = aof_dropped_count(&s->reader, s->tail.end, s->scan.end);
    logger_log(&r->server->logger, LOGLEVEL_WARNING,
               "%s: truncated at offset %" PRIu64 " (frame %" PRIu64 "): %s. Dropped %" PRIu64
               " byte%s with %" PRIu64 " complete command%s; %s",
               path, s->tail.end, s->tail.seq, reasons[r->cause], bytes, num_plural(bytes), commands,
               num_plural(commands), where);
    if (s->scan.rest == SEGMENT_REST_GARBLED && s->scan.end < s->scan.size)
        logger_log(&r->server->logger, LOGLEVEL_WARNING,
                   "%s: the frame at offset %" PRIu64 " is invalid, so the commands in the last %" PRIu64
                   " bytes are not in that count. If the machine has not crashed, the file is damaged",
                   path, s->scan.end, s->scan.size - s->scan.end);
}

/* Rewrites the data not known to be durable, and fsyncs the file (I2). After a failed fsync the kernel marks the pages
 * clean: they stay readable until a power loss, and no later fsync covers them unless they are written again. */
static enum err recovery_write_again(struct recovery *r, struct recovery_segment *s, int fd) {
    const struct segment_marker *settled =
        segment_scan_find_marker(&s->scan, MIN_OF(s->scan.settled, r->settled));
    uint64_t at = settled ? settled->end : s->scan.first;
    enum err e = aof_dropped_copy(&(struct aof_dropped_copy){
        .fs = r->location.fs,
        .from_fd = fd,
        .to_fd = fd,
        .from_offset = at,
        .to_offset = at,
        .bytes = s->tail.end - at,
        .on_chunk = recovery_on_chunk,
        .ctx = s,
    });
    return e == ERR_OK ? io_fs_fsync(r->location.fs, fd) : e;
}

void recovery__store_cut(struct recovery *r) {
    char path[MANIFEST_PATH_MAX];
    uint64_t seqs[SHARDS_MAX];
    bool drops_frames = false;
    for (unsigned k = 0; k < r->segment_count; k++) {
        seqs[k] = r->segments[k].tail.seq;
        drops_frames |= seqs[k] < r->segments[k].scan.seq;
    }
    enum err e =
        drops_frames && !r->is_read_only ? tail_table_store_cut(&r->location, r->generation, seqs) : ERR_OK;
    if (e == ERR_OK)
        return;
    tail_table_path(&r->location, r->generation, path);
    recovery__fail(r, path, err_explain(e));
}

/* An older release must refuse the segment once it has newer frames, which it would take for a torn tail. The header
 * keeps its length, and lies within one sector. */
static enum err recovery_upgrade_header(const struct recovery *r, const struct recovery_segment *s, int fd) {
    struct buf line = {};
    segment_put_header(&line, &s->reader.header);
    enum err e =
        line.len == s->scan.first ? io_fs_write(r->location.fs, fd, buf_bytes(&line), 0) : ERR_CORRUPT;
    buf_deinit(&line);
    return e;
}

void recovery__truncate(struct recovery *r, unsigned k) {
    struct recovery_segment *s = &r->segments[k];
    char path[MANIFEST_PATH_MAX];
    int fd = -1;
    if (r->generation->segments[k].is_closed || r->is_read_only)
        return;
    recovery__path(r, k, path);
    enum err e = io_fs_open(r->location.fs, path, O_RDWR, 0, &fd);
    if (e == ERR_OK && s->reader.header.version != SEGMENT_VERSION)
        e = recovery_upgrade_header(r, s, fd);
    if (e == ERR_OK && s->tail.end < s->reader.size)
        e = io_fs_truncate(r->location.fs, fd, s->tail.end);
    if (e == ERR_OK)
        e = recovery_write_again(r, s, fd);
    if (fd >= 0)
        io_fs_close(r->location.fs, fd);
    if (e != ERR_OK)
        recovery__fail(r, path, err_explain(e));
}

void recovery__note_ends(struct recovery *r) {
    struct loading *loading = r->server->loading;
    loading->is_doubtful |= r->is_short;
    loading->aof_end_count = r->segment_count;
    for (unsigned k = 0; k < r->segment_count; k++)
        loading->aof_ends[k] = aof_position(r->generation->number, r->segments[k].tail.seq);
}
