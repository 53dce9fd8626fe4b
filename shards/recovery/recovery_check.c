/* recovery_check.c: validates a generation's segments, computes the cut and truncates them.
 *   I1  No file is modified until all files of its generation have been validated.
 *   I2  After truncation everything kept is durable, including pages that a failed fsync left marked clean. */
#include "core/base/mem.h"
#include "persist/aof/tail_table.h"
#include "shards/recovery/loading.h"
#include "shards/recovery/recovery_internal.h"
#include "shards/runtime/injected_bugs.h"
#include "shards/runtime/server.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>

enum { RECOVERY_CHUNK_BYTES = 256 << 10 };

/* ---- scan ---- */

void recovery__sum_sizes(struct recovery *r) {
    for (size_t i = 0; i < r->manifest.count; i++)
        for (unsigned k = 0; k < r->manifest.generations[i].shard_count; k++) {
            char path[MANIFEST_PATH_MAX];
            uint64_t bytes = 0;
            int fd;
            manifest_segment_path(&r->location, &r->manifest.generations[i], k, path);
            if (io_fs_open(r->location.fs, path, O_RDONLY, 0, &fd) != ERR_OK)
                continue; /* the scan reports the error */
            if (io_fs_size(r->location.fs, fd, &bytes) == ERR_OK)
                atomic_fetch_add(&r->server->loading->total_bytes, bytes);
            io_fs_close(r->location.fs, fd);
        }
}

static enum err recovery_on_chunk(void *ctx) {
    const struct recovery_segment *s = ctx;
    return recovery__yield(s->recovery, s->index);
}

void recovery__scan(struct recovery *r, unsigned k) {
    struct recovery_segment *s = &r->segments[k];
    const struct manifest_generation *g = r->generation;
    char path[MANIFEST_PATH_MAX];
    char why[RECOVERY_WHY_MAX];
    recovery__path(r, k, path);
    enum err e = segment_reader_open(&s->reader, r->location.fs, path);
    if (e != ERR_OK) {
        recovery__fail(r, path, e == ERR_CORRUPT ? "invalid segment header" : err_text(e));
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
    if (segment_scan(&s->reader, &s->scan, why, sizeof why) != ERR_OK)
        recovery__fail(r, path, why);
}

/* ---- cut ---- */

static bool recovery_check_closed(struct recovery *r) {
    char path[MANIFEST_PATH_MAX];
    for (unsigned k = 0; k < r->generation->shard_count; k++) {
        const struct manifest_segment *m = &r->generation->segments[k];
        struct recovery_segment *s = &r->segments[k];
        s->tail.end = s->scan.end;
        s->tail.seq = s->scan.seq;
        if (s->scan.end == m->end_bytes && s->scan.seq == m->end_frames && s->scan.size == m->end_bytes)
            continue;
        recovery__path(r, k, path);
        recovery__fail(r, path, "size or frame count does not match the manifest");
        return false;
    }
    return true;
}

static bool recovery_cut_open(struct recovery *r) {
    unsigned count = r->generation->shard_count;
    struct segment_reader *readers = mem_alloc(count * sizeof *readers);
    struct segment_scan *scans = mem_alloc(count * sizeof *scans);
    struct aof_cut_tail *tails = mem_alloc(count * sizeof *tails);
    char path[MANIFEST_PATH_MAX];
    char why[RECOVERY_WHY_MAX];
    unsigned bad;
    for (unsigned k = 0; k < count; k++) {
        readers[k] = r->segments[k].reader;
        scans[k] = r->segments[k].scan;
    }
    enum err table_fault = tail_table_check(&r->location, r->generation, scans);
    enum err e = aof_cut(readers, scans, count, tails, &bad, why, sizeof why);
    r->are_tails_complete = aof_cut_is_complete(scans, count);
    r->settled = aof_cut_epoch(scans, count);
    for (unsigned k = 0; k < count; k++) {
        r->segments[k].reader = readers[k]; /* its window may have moved */
        r->segments[k].tail = tails[k];
    }
    mem_free(readers);
    mem_free(scans);
    mem_free(tails);
    if (table_fault != ERR_OK) {
        tail_table_path(&r->location, r->generation, path);
        recovery__fail(r, path, err_text(table_fault));
        return false;
    }
    if (e == ERR_OK)
        return true;
    recovery__path(r, bad, path);
    recovery__fail(r, path, why);
    return false;
}

static void recovery_log_truncation(const struct recovery *r, unsigned k) {
    const struct recovery_segment *s = &r->segments[k];
    if (s->tail.end == s->scan.size)
        return;
    char path[MANIFEST_PATH_MAX];
    recovery__path(r, k, path);
    logger_log(&r->server->logger, LOGLEVEL_WARNING,
               "%s: truncated from %" PRIu64 " to %" PRIu64 " bytes (frame %" PRIu64 "): %s", path,
               s->scan.size, s->tail.end, s->tail.seq,
               r->are_tails_complete
                   ? "a process crash interrupted this write or transaction; it was not acknowledged"
               : s->scan.end < s->scan.size ? "torn tail, as after a power loss"
                                            : "later frames were not durable on all shards");
}

/* A torn tail is an error with aof-load-truncated no. */
static bool recovery_allows_tails(struct recovery *r) {
    char path[MANIFEST_PATH_MAX];
    char why[RECOVERY_WHY_MAX];
    for (unsigned k = 0; k < r->segment_count && !r->server->config->aof_load_truncated; k++) {
        const struct segment_scan *scan = &r->segments[k].scan;
        if (scan->end == scan->size)
            continue;
        snprintf(why, sizeof why, "torn tail after offset %" PRIu64 ", and aof-load-truncated is no",
                 scan->end);
        recovery__path(r, k, path);
        recovery__fail(r, path, why);
        return false;
    }
    return true;
}

void recovery__cut(struct recovery *r) {
    if (!recovery_allows_tails(r))
        return;
    bool is_last = r->generation == &r->manifest.generations[r->manifest.count - 1];
    if (is_last && !r->generation->segments[0].is_closed ? !recovery_cut_open(r) : !recovery_check_closed(r))
        return;
    for (unsigned k = 0; k < r->generation->shard_count; k++) {
        const struct recovery_segment *s = &r->segments[k];
        const struct segment_marker *last = segment_scan_find_marker(&s->scan, UINT64_MAX);
        if (is_last && last && last->epoch > r->epoch)
            r->epoch = last->epoch;
        if (s->scan.txn_count > r->txn_count)
            r->txn_count = s->scan.txn_count;
    }
}

/* Rewrites the data not known to be durable. After a failed fsync the kernel marks the pages clean: they stay
 * readable until a power loss, and no later fsync covers them unless they are written again. */
static enum err recovery_write_again(struct recovery *r, const struct recovery_segment *s) {
    const struct segment_marker *settled = segment_scan_find_marker(&s->scan, s->scan.settled);
    uint64_t at = settled ? settled->end : s->scan.first;
    char *chunk = mem_alloc(RECOVERY_CHUNK_BYTES);
    enum err e = ERR_OK;
    while (e == ERR_OK && at < s->tail.end) {
        size_t got = 0;
        uint64_t left = s->tail.end - at;
        e = recovery__yield(r, s->index);
        if (e != ERR_OK)
            break;
        e = io_fs_read(r->location.fs, s->reader.fd, chunk,
                       left < RECOVERY_CHUNK_BYTES ? left : RECOVERY_CHUNK_BYTES, at, &got);
        if (e == ERR_OK && got == 0)
            e = ERR_IO;
        if (e == ERR_OK)
            e = io_fs_write(r->location.fs, s->reader.fd, bytes_of(chunk, got), at);
        at += got;
    }
    mem_free(chunk);
    return e;
}

void recovery__truncate(struct recovery *r, unsigned k) {
    struct recovery_segment *s = &r->segments[k];
    char path[MANIFEST_PATH_MAX];
    if (r->generation->segments[k].is_closed)
        return;
    recovery_log_truncation(r, k);
    if (r->is_read_only) {
        s->reader.limit = s->tail.end;
        return;
    }
    enum err e = ERR_OK;
    if (r->are_tails_complete && s->tail.seq < s->scan.seq)
        e = tail_table_allow_truncation(&r->location, r->generation, k, s->tail.seq);
    if (e == ERR_OK && s->tail.end < s->reader.size)
        e = io_fs_truncate(r->location.fs, s->reader.fd, s->tail.end);
    if (e == ERR_OK && !INJECTED(TRUST_CACHE))
        e = recovery_write_again(r, s);
    if (e == ERR_OK)
        e = io_fs_fsync(r->location.fs,
                        s->reader.fd); /* I2: a killed process may have left unsynced writes */
    s->reader.size = s->reader.limit = s->tail.end;
    recovery__path(r, k, path);
    if (e != ERR_OK)
        recovery__fail(r, path, err_text(e));
}
