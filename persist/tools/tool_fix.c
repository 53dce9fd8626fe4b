/* tool_fix.c: --fix-aof makes a damaged AOF loadable with minimal loss; --cut-aof truncates a valid AOF to a point in
 * time.
 *
 * A Redis AOF is truncated at the first invalid command. The segments of a Basalt AOF cannot be truncated one by one:
 * they must end at a consistent cut, which is computed as at startup (persist/aof/aof_cut.h) except that it may drop
 * acknowledged writes. Everything later is dropped, including whole generations. For example, with epoch markers M7 and
 * M8 and appendfsync everysec:
 *
 *   segment 0   ... M7 | SET a   (damage)   M8   SET c
 *   segment 1   ... M7 | SET x   SET y      M8   SET z
 *
 * --fix-aof cuts both segments before the first write that follows the damaged one, and keeps each original as
 * NAME.damaged. --cut-aof ends at the last common marker before which every write is known to be old enough, and keeps
 * the originals as NAME.whole.
 *   I1  No segment is modified in place. The prefix to keep is copied to a new file (core/io/atomic_file.h), and the
 *       original is kept under an unused name. But the original first gets the frames that only the commit journal has.
 *   I2  The manifest is replaced last. Until then, running the tool again finds the same cut.
 *
 * Replaced files keep their owner and mode, also under sudo. A cut drops a replica's unapplied writes. So does a
 * repair, unless it finds only what a crash of the process leaves.
 *
 * A repair can also drop some writes from before the damage, and leaves nothing if that is near the start. So a
 * snapshot may have more of the data; `ls -l` shows when each file was last written. NAME.damaged lies beside the
 * segments, and has one shard's commands in the Redis protocol, between lines that begin with #. An operator can repeat
 * single writes from it by hand, and then delete it.
 *
 * A FLUSHALL is undone by deleting its line and repairing. The commit journal can put that line back if the server has
 * crashed under appendfsync always within about three seconds of the command. */
#include "persist/tools/tool_fix.h"
#include "core/base/mem.h"
#include "core/base/min_max.h"
#include "core/base/num.h"
#include "core/base/time_units.h"
#include "core/io/atomic_file.h"
#include "persist/aof/aof_cut.h"
#include "persist/aof/aof_dropped.h"
#include "persist/aof/aof_files.h"
#include "persist/aof/journal_file.h"
#include "persist/aof/redis_files.h"
#include "persist/aof/tail_table.h"
#include "persist/tools/tool_check.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

enum { FIX_WHY_MAX = 1024 };

/* Suffixes for the backups of the original files. */
#define DAMAGED_SUFFIX ".damaged"
#define WHOLE_SUFFIX   ".whole"

/* What to do to an AOF. */
struct request {
    bool is_cut;
    uint64_t until_s;           /* of a cut */
    FILE *answers;              /* of a repair; may be NULL */
    const char *suffix;         /* of the backups */
    struct tool_fix_loss *loss; /* receives what is dropped */
};

/* ---- files ---- */

static enum err read_size(const char *path, uint64_t *bytes_out) {
    int fd;
    enum err e = io_fs_open(io_fs_real(), path, O_RDONLY, 0, &fd);
    if (e != ERR_OK)
        return e;
    e = io_fs_size(io_fs_real(), fd, bytes_out);
    io_fs_close(io_fs_real(), fd);
    return e;
}

/* Prints and counts that only the first `kept_bytes` of a file remain in the AOF. */
static void report_loss(const char *path, uint64_t original_bytes, uint64_t kept_bytes,
                        struct tool_fix_loss *loss) {
    printf("%s: dropped %" PRIu64 " of %" PRIu64 " bytes\n", path, original_bytes - kept_bytes,
           original_bytes);
    loss->files++;
    loss->original_bytes += original_bytes;
    loss->dropped_bytes += original_bytes - kept_bytes;
}

/* Fills the open `file` durably with the first `bytes` of the file that it will replace. */
static enum err copy_prefix(struct atomic_file *file, uint64_t bytes) {
    struct aof_dropped_copy copy = {.fs = file->fs, .to_fd = file->fd, .bytes = bytes};
    enum err e = io_fs_open(copy.fs, file->path, O_RDONLY, 0, &copy.from_fd);
    if (e != ERR_OK)
        return e;
    e = aof_dropped_copy(&copy);
    io_fs_close(copy.fs, copy.from_fd);
    return e == ERR_OK ? atomic_file_sync(file) : e;
}

/* Drops the whole file by renaming it to an unused backup name. */
static enum err rename_to_backup(const char *path, const struct request *request) {
    char backup[MANIFEST_PATH_MAX];
    uint64_t original_bytes = 0;
    enum err e = read_size(path, &original_bytes);
    if (e == ERR_OK)
        e = aof_dropped_choose_name(io_fs_real(), path, request->suffix, backup);
    if (e == ERR_OK)
        e = io_fs_rename(io_fs_real(), path, backup);
    if (e != ERR_OK)
        return e;
    printf("%s: kept as %s\n", path, backup);
    report_loss(path, original_bytes, 0, request->loss);
    return ERR_OK;
}

/* Commits `file`, and keeps the version that it replaces under an unused backup name. The backup is a hard link, so
 * that the path names a complete file at every moment. Where hard links fail, the original is renamed instead. */
static enum err commit_with_backup(struct atomic_file *file, const char *suffix) {
    char backup[MANIFEST_PATH_MAX];
    enum err e = aof_dropped_choose_name(file->fs, file->path, suffix, backup);
    bool is_linked = e == ERR_OK && io_fs_link(io_fs_real(), file->path, backup) == ERR_OK;
    if (e == ERR_OK && !is_linked)
        e = io_fs_rename(file->fs, file->path, backup);
    if (e != ERR_OK)
        return e;
    e = atomic_file_commit(file);
    /* If the original stays in use, the backup is undone: later writes would change a second link too. */
    if (file->is_renamed ||
        (is_linked ? io_fs_unlink(file->fs, backup) : io_fs_rename(file->fs, backup, file->path)) != ERR_OK)
        printf("%s: kept as %s\n", file->path, backup);
    return e;
}

/* Replaces the file by its first `bytes`, and keeps the original under a backup name (I1). Prints the outcome. */
static bool keep_prefix(const char *path, uint64_t bytes, const struct request *request) {
    char fixed[MANIFEST_PATH_MAX];
    uint64_t original_bytes = 0;
    struct atomic_file file = {
        .fs = io_fs_real(), .path = path, .temporary = fixed, .kind = ATOMIC_FILE_KEEP_OWNER};
    snprintf(fixed, sizeof fixed, "%s.fixed", path);
    enum err e = atomic_file_open(&file);
    if (e == ERR_OK)
        e = read_size(path, &original_bytes);
    if (e == ERR_OK)
        e = copy_prefix(&file, bytes);
    if (e == ERR_OK)
        e = commit_with_backup(&file, request->suffix);
    atomic_file_close(&file);
    if (e != ERR_OK) {
        printf("%s: could not be fixed: %s\n", path, err_explain(e));
        return false;
    }
    printf("%s: truncated at offset %" PRIu64 "\n", path, bytes);
    report_loss(path, original_bytes, bytes, request->loss);
    return true;
}

/* Asks the operator before the first change. Returns true without asking if `answers` is NULL. */
static bool is_confirmed(FILE *answers) {
    if (!answers)
        return true;
    printf("This drops everything from the damage on, and keeps the originals as NAME" DAMAGED_SUFFIX ".\n"
           "Continue? [y/N]: ");
    fflush(stdout);
    int answer = getc(answers);
    bool is_yes = answer == 'y' || answer == 'Y';
    puts(is_yes ? "" : "Nothing was changed.");
    return is_yes;
}

/* Truncating one segment alone could keep a part of a transaction. */
static bool refuse_segment(const char *path) {
    bool is_segment = tool_check_is_segment(path);
    if (is_segment)
        printf("%s is one segment of an AOF: give its directory or manifest\n", path);
    return is_segment;
}

static void explain_no_timestamps(void) {
    puts("The AOF has no timestamps, so it cannot be cut by time. They need aof-timestamp-enabled yes.");
}

/* ---- Redis AOF ---- */

/* `paths` are in load order. Only the last file can be truncated, or later commands would follow a gap. */
static bool fix_redis_files(char *const *paths, size_t count, const struct request *request) {
    for (size_t i = 0; i + 1 < count; i++) {
        if (tool_check_redis_file(paths[i], UINT64_MAX).ok)
            continue;
        printf("%s: not the last file of the AOF, so it cannot be fixed\n", paths[i]);
        return false;
    }
    const char *path = paths[count - 1];
    struct tool_check check = tool_check_redis_file(path, UINT64_MAX);
    if (check.ok)
        return true;
    if (check.valid == 0 && !check.is_torn && count == 1) { /* perhaps not an AOF at all */
        printf("%s: no valid data to recover\n", path);
        return false;
    }
    return is_confirmed(request->answers) && keep_prefix(path, check.valid, request);
}

/* `paths` are in load order. As in Redis, only the last file can be truncated. */
static bool cut_redis_files(char *const *paths, size_t count, const struct request *request) {
    bool has_time = false;
    for (size_t i = 0; i < count; i++) {
        struct tool_check check = tool_check_redis_file(paths[i], request->until_s);
        has_time |= check.timestamp_s != 0;
        if (!check.ok)
            return false;
        if (check.timestamp_s <= request->until_s)
            continue;
        if (i + 1 == count && check.valid > 0)
            return keep_prefix(paths[i], check.valid, request);
        puts("The last file of the AOF begins after that time.");
        return false;
    }
    if (has_time)
        puts("The AOF has no later timestamp; nothing to truncate.");
    else
        explain_no_timestamps();
    return has_time;
}

/* ---- Basalt AOF ---- */

struct fix {
    const struct request *request;
    const struct manifest_location *location;
    struct manifest manifest;
    size_t at; /* index of the current generation */
    struct segment_patch *patches;
    bool is_journal_wrong; /* it is missing, or may lack acknowledged writes */
    struct segment_reader *readers;
    struct segment_scan *scans;
    struct aof_cut_tail *tails;
};

static struct manifest_generation *fix_generation(const struct fix *fix) {
    return &fix->manifest.generations[fix->at];
}

static void fix_close(struct fix *fix) {
    for (unsigned k = 0; k < fix_generation(fix)->shard_count; k++) {
        if (fix->readers[k].fd >= 0)
            segment_reader_close(&fix->readers[k]);
        segment_scan_deinit(&fix->scans[k]);
        aof_cut_tail_deinit(&fix->tails[k]);
    }
    journal_file_free_patches(fix->patches, fix_generation(fix)->shard_count);
    mem_free(fix->readers);
    mem_free(fix->scans);
    mem_free(fix->tails);
}

/* Scans the valid prefix of each segment. Returns false if one is missing or has no matching header. */
static bool fix_open(struct fix *fix, bool *is_damaged_out) {
    const struct manifest_generation *g = fix_generation(fix);
    char path[MANIFEST_PATH_MAX], why[FIX_WHY_MAX];
    enum err journal = journal_file_read(fix->location, g, &fix->patches, why, sizeof why);
    fix->is_journal_wrong = journal == ERR_CORRUPT;
    bool is_open = journal == ERR_OK || journal == ERR_STALE || fix->is_journal_wrong;
    journal_file_path(fix->location, g, path);
    if (journal != ERR_OK)
        printf("%s: %s\n", path, why);
    fix->readers = mem_zalloc(g->shard_count * sizeof *fix->readers);
    fix->scans = mem_zalloc(g->shard_count * sizeof *fix->scans);
    fix->tails = mem_zalloc(g->shard_count * sizeof *fix->tails);
    *is_damaged_out = fix->is_journal_wrong;
    for (unsigned k = 0; k < g->shard_count; k++) {
        const struct manifest_segment *m = &g->segments[k];
        manifest_segment_path(fix->location, g, k, path);
        aof_files_find_listed(fix->location, path);
        enum err e = segment_reader_open(&fix->readers[k], io_fs_real(), path);
        if (e != ERR_OK || fix->readers[k].header.id != m->id) {
            printf("%s: %s\n", path, e == ERR_OK ? "does not match the manifest" : segment_reader_explain(e));
            fix->readers[k].fd = e == ERR_OK ? fix->readers[k].fd : -1;
            is_open = false;
            continue;
        }
        struct segment_scan *scan = &fix->scans[k];
        fix->readers[k].patch = &fix->patches[k];
        e = segment_scan(&fix->readers[k], scan, why, sizeof why);
        if (e != ERR_OK) {
            printf("%s: %s\n", path, why);
            scan->rest = SEGMENT_REST_GARBLED;
            *is_damaged_out = true;
        }
        *is_damaged_out |= m->is_closed && (scan->size != m->end_bytes || scan->end != m->end_bytes ||
                                            scan->seq != m->end_frames);
    }
    return is_open;
}

/* True if every segment that has an invalid frame has it in the same transaction of all shards, such as a FLUSHALL
 * that was deleted by hand. The frames before that transaction are then a prefix of the serial order. */
static bool fix_ends_at_one_transaction(const struct fix *fix) {
    uint64_t txn_id = 0;
    for (unsigned k = 0; k < fix_generation(fix)->shard_count; k++) {
        const struct segment_scan *scan = &fix->scans[k];
        if (scan->end == scan->size)
            continue;
        if (scan->garbled_txn_id == 0 || (txn_id != 0 && txn_id != scan->garbled_txn_id))
            return false;
        txn_id = scan->garbled_txn_id;
    }
    return txn_id != 0;
}

/* Computes the cut as at startup, but also of damaged segments. Sets *is_damaged if a start could refuse the files. */
static bool fix_cut(struct fix *fix, bool *is_damaged) {
    unsigned count = fix_generation(fix)->shard_count, bad;
    char why[FIX_WHY_MAX];
    bool keeps_all = fix_ends_at_one_transaction(fix);
    if (tail_table_check(fix->location, fix_generation(fix), fix->scans) != ERR_OK)
        return false;
    for (unsigned k = 0; k < count; k++) {
        struct segment_scan *scan = &fix->scans[k];
        *is_damaged |= scan->end < scan->size;
        if (!keeps_all)
            continue;
        scan->is_copy = scan->is_cut = true;
        scan->cut_seq = scan->seq;
        scan->rest = SEGMENT_REST_UNWRITTEN;
    }
    enum err e = aof_cut(fix->readers, fix->scans, count, fix->tails, &bad, why, sizeof why);
    *is_damaged |= e != ERR_OK;
    if (e == ERR_OK || e == ERR_TRUNCATED || e == ERR_CORRUPT)
        return true;
    printf("Segment %u: %s\n", bad, why);
    return false;
}

/* Makes the next start keep what this cut has kept after the last common marker. */
static bool fix_keep_tails(const struct fix *fix) {
    const struct manifest_generation *g = fix_generation(fix);
    uint64_t seqs[SHARDS_MAX];
    for (unsigned k = 0; k < g->shard_count; k++)
        seqs[k] = fix->tails[k].seq;
    enum err e = tail_table_store_cut(fix->location, g, seqs);
    if (e == ERR_OK && aof_cut_cause(fix->scans, g->shard_count) != AOF_CUT_POWER_LOSS)
        e = tail_table_mark_copy(fix->location, g);
    if (e != ERR_OK)
        printf("The tail table could not be written: %s\n", err_explain(e));
    return e == ERR_OK;
}

/* A replica logs each write before it applies it, so the next start would find dropped writes in the input frames that
 * are kept. After a process crash they still match the data, and a repair drops only what
 * a start would. */
static bool fix_drop_input_frames(const struct fix *fix) {
    const struct manifest_generation *g = fix_generation(fix);
    char path[MANIFEST_PATH_MAX];
    struct stat segment;
    if (!fix->request->is_cut && fix->at + 1 == fix->manifest.count &&
        aof_cut_cause(fix->scans, g->shard_count) == AOF_CUT_CRASH)
        return true;
    tail_table_path(fix->location, g, path);
    bool is_new = !io_fs_exists(io_fs_real(), path);
    enum err e = tail_table_store_input_frames_start(fix->location, g, fix->tails[0].seq + 1);
    if (e != ERR_OK)
        printf("The tail table could not be written: %s\n", err_explain(e));
    else if (is_new && io_fs_fstat(io_fs_real(), fix->readers[0].fd, &segment) == ERR_OK)
        (void)!io_fs_lchown(io_fs_real(), path, segment.st_uid, segment.st_gid); /* the tool may be root */
    return e == ERR_OK;
}

/* Gives the segments their final names, as a start would, if a crash has left them under their temporary ones. */
static bool fix_publish_segments(const struct fix *fix) {
    enum err e = ERR_OK;
    for (size_t i = 0; i < fix->manifest.count && e == ERR_OK; i++)
        e = aof_files_publish_segments(fix->location, &fix->manifest.generations[i]);
    if (e != ERR_OK)
        printf("The segments could not be given their final names: %s\n", err_explain(e));
    return e == ERR_OK;
}

/* Completes the segments from the commit journal and ends it, or a start would restore what the cut drops. A wrong
 * journal is kept under a backup name instead. */
static bool fix_end_journal(const struct fix *fix) {
    const struct manifest_generation *g = fix_generation(fix);
    char path[MANIFEST_PATH_MAX];
    enum err e = ERR_OK;
    for (unsigned k = 0; k < g->shard_count && e == ERR_OK; k++) {
        manifest_segment_path(fix->location, g, k, path);
        e = segment_reader_write_restored(&fix->readers[k], path);
        if (e == ERR_OK && fix->patches[k].frames.len != 0) /* the frames may be only in the page cache */
            e = io_fs_fsync(io_fs_real(), fix->readers[k].fd);
    }
    journal_file_path(fix->location, g, path);
    if (e == ERR_OK && fix->is_journal_wrong && io_fs_exists(io_fs_real(), path))
        e = rename_to_backup(path, fix->request);
    if (e == ERR_OK)
        e = journal_file_end(fix->location, g);
    if (e != ERR_OK)
        printf("The commit journal could not be applied: %s\n", err_explain(e));
    return e == ERR_OK;
}

/* Applies the cut in fix->tails: sets the later generations aside, truncates this one and replaces the manifest. */
static bool fix_write(struct fix *fix) {
    char path[MANIFEST_PATH_MAX];
    struct manifest_generation *g = fix_generation(fix);
    if (!fix_drop_input_frames(fix) || !fix_publish_segments(fix) || !fix_end_journal(fix))
        return false;
    for (size_t i = fix->at + 1; i < fix->manifest.count; i++)
        for (unsigned k = 0; k < fix->manifest.generations[i].shard_count; k++) {
            manifest_segment_path(fix->location, &fix->manifest.generations[i], k, path);
            if (io_fs_exists(io_fs_real(), path) && rename_to_backup(path, fix->request) != ERR_OK)
                return false;
        }
    for (unsigned k = 0; k < g->shard_count; k++) {
        manifest_segment_path(fix->location, g, k, path);
        if (fix->tails[k].end != fix->scans[k].size && !keep_prefix(path, fix->tails[k].end, fix->request))
            return false;
        g->segments[k].is_closed = false;
    }
    g->journal = (struct manifest_journal){0};
    struct manifest shorter = fix->manifest;
    shorter.count = fix->at + 1;
    enum err e = io_fs_sync_dir(io_fs_real(), fix->location->dir);
    if (e == ERR_OK)
        e = manifest_write_offline(fix->location, &shorter); /* I2 */
    if (e != ERR_OK)
        printf("The manifest could not be replaced: %s\n", err_explain(e));
    else if (fix->is_journal_wrong)
        puts("The AOF no longer needs its commit journal. Writes that only the right journal had are lost.");
    return e == ERR_OK;
}

/* Truncates the AOF in the first damaged generation. */
static bool fix_segments(struct fix *fix) {
    bool ok = true, is_damaged = false;
    for (fix->at = 0; ok && !is_damaged && fix->at < fix->manifest.count; fix->at++) {
        ok = fix_open(fix, &is_damaged);
        if (ok && (is_damaged || !fix_generation(fix)->segments[0].is_closed))
            ok = fix_cut(fix, &is_damaged);
        if (ok && is_damaged)
            ok = is_confirmed(fix->request->answers) && fix_keep_tails(fix) && fix_write(fix);
        fix_close(fix);
    }
    return ok;
}

/* Where a generation must end so that it has no write after a given time. */
struct time_cut {
    bool is_later;   /* the generation may have a write after that time */
    uint64_t epoch;  /* if is_later: the last epoch to keep; 0: none */
    bool has_time;   /* some marker has a timestamp */
    bool is_untimed; /* the last marker that is kept has no timestamp */
};

/* True if segment k may have writes after `until_ms` that follow its last marker. A marker dates the writes before it.
 * After a crash and in a copy, the last writes have no marker, and only the file's modification time dates them. */
static bool has_later_tail(const struct fix *fix, unsigned k, uint64_t until_ms) {
    const struct segment_scan *scan = &fix->scans[k];
    struct stat status;
    return !fix_generation(fix)->segments[k].is_closed && scan->marker_count != 0 &&
           scan->markers[scan->marker_count - 1].end < scan->end &&
           (io_fs_fstat(io_fs_real(), fix->readers[k].fd, &status) != ERR_OK ||
            (uint64_t)status.st_mtime > until_ms / MS_PER_S);
}

/* Finds where the current generation must end. `previous` is the result for the generation before it, where the AOF
 * ends if nothing of this one is kept. */
static struct time_cut find_time_cut(const struct fix *fix, uint64_t until_ms, struct time_cut previous) {
    struct time_cut cut = {.epoch = UINT64_MAX};
    for (unsigned k = 0; k < fix_generation(fix)->shard_count; k++) {
        const struct segment_scan *scan = &fix->scans[k];
        size_t kept = 0;
        for (; kept < scan->marker_count && scan->markers[kept].time_ms <= until_ms; kept++)
            cut.has_time |= scan->markers[kept].time_ms != 0;
        bool has_later_marker = kept < scan->marker_count;
        bool is_untimed = kept != 0 && scan->markers[kept - 1].time_ms == 0;
        cut.has_time |= has_later_marker;
        cut.is_untimed |= is_untimed;
        if (!has_later_marker && (is_untimed || !has_later_tail(fix, k, until_ms)))
            continue;
        uint64_t epoch = kept != 0 ? scan->markers[kept - 1].epoch : 0;
        cut.is_later = true;
        cut.epoch = MIN_OF(epoch, cut.epoch);
    }
    if (cut.epoch == 0)
        cut.is_untimed = previous.is_untimed;
    return cut;
}

/* Truncates the AOF at this generation's last common marker that is at most `epoch`. */
static bool end_at(struct fix *fix, uint64_t epoch) {
    unsigned count = fix_generation(fix)->shard_count;
    uint64_t common = aof_cut_epoch(fix->scans, count, epoch);
    if (common == 0)
        return false;
    for (unsigned k = 0; k < count; k++) {
        const struct segment_marker *marker = segment_scan_find_marker(&fix->scans[k], common);
        fix->tails[k].end = marker->end;
        fix->tails[k].seq = marker->seq;
    }
    return fix_write(fix);
}

static bool cut_segments(struct fix *fix, uint64_t until_ms) {
    struct time_cut cut = {0};
    bool ok = true, is_damaged = false, has_time = false;
    for (fix->at = 0; ok && !cut.is_later && fix->at < fix->manifest.count; fix->at++) {
        ok = fix_open(fix, &is_damaged) && !is_damaged;
        if (ok)
            cut = find_time_cut(fix, until_ms, cut);
        has_time |= cut.has_time;
        fix_close(fix);
    }
    if (ok && !has_time) {
        explain_no_timestamps();
        puts("To undo a FLUSHALL, delete its line in a segment and run --fix-aof.");
        return false;
    }
    if (ok && cut.is_untimed)
        puts("Writes made while aof-timestamp-enabled was off are kept, although they may be later.");
    if (!ok || !cut.is_later) {
        puts(ok ? "The AOF has no later timestamp; nothing to truncate."
                : "The AOF is damaged: run --fix-aof first.");
        return ok && !cut.is_untimed;
    }
    fix->at -= cut.epoch ? 1 : 2; /* if this generation starts too late, end at the previous one */
    if (fix->at >= fix->manifest.count) {
        puts("The AOF begins after that time.");
        return false;
    }
    ok = fix_open(fix, &is_damaged) && end_at(fix, cut.epoch ? cut.epoch : UINT64_MAX);
    fix_close(fix);
    return ok;
}

static bool truncate_redis_files(char *const *paths, size_t count, const struct request *request) {
    return request->is_cut ? cut_redis_files(paths, count, request) : fix_redis_files(paths, count, request);
}

static bool truncate_directory(const struct manifest_location *location, const struct request *request) {
    struct fix fix = {.request = request, .location = location};
    struct redis_files files = {0};
    struct buf text;
    char why[FIX_WHY_MAX] = "";
    int lock;
    buf_init(&text);
    bool ok = aof_files_lock_existing(location, &lock, why, sizeof why) == ERR_OK;
    if (ok && redis_files_read_manifest(location, &text) == ERR_OK &&
        redis_files_is_manifest(buf_bytes(&text)))
        ok = redis_files_parse(location, buf_bytes(&text), &files, why, sizeof why) &&
             truncate_redis_files(files.paths, files.count, request);
    else if (ok)
        ok = manifest_read(location, &fix.manifest, why, sizeof why) == ERR_OK &&
             (request->is_cut ? cut_segments(&fix, request->until_s * MS_PER_S + MS_PER_S - 1)
                              : fix_segments(&fix));
    if (why[0])
        printf("%s: %s\n", location->dir, why);
    if (lock >= 0)
        io_fs_close(location->fs, lock);
    manifest_deinit(&fix.manifest);
    redis_files_deinit(&files);
    buf_deinit(&text);
    return ok;
}

static bool truncate_path(char *path, const struct request *request) {
    char dir[MANIFEST_PATH_MAX], name[MANIFEST_PATH_MAX];
    struct manifest_location location;
    if (tool_check_find_location(path, dir, name, &location))
        return truncate_directory(&location, request);
    return !tool_check_is_directory(path) && !refuse_segment(path) && truncate_redis_files(&path, 1, request);
}

bool tool_fix_aof(char *path, FILE *answers, struct tool_fix_loss *loss) {
    return truncate_path(path, &(struct request){.answers = answers, .suffix = DAMAGED_SUFFIX, .loss = loss});
}

void tool_fix_print_loss(const struct tool_fix_loss *loss) {
    if (loss->files == 0)
        return;
    printf("Dropped %" PRIu64 " of %" PRIu64 " bytes from %" PRIu64
           " file%s. The writes in those bytes are no longer "
           "in the AOF. They remain in the originals, which are kept under the names above.\n",
           loss->dropped_bytes, loss->original_bytes, loss->files, num_plural(loss->files));
}

int tool_cut_aof(int argc, char **argv) {
    struct tool_fix_loss loss = {0};
    struct request request = {.is_cut = true, .suffix = WHOLE_SUFFIX, .loss = &loss};
    if (argc != 4 || !num_parse_uint(bytes_cstr(argv[2]), &request.until_s) || request.until_s > UINT32_MAX) {
        puts("Expected a Unix time in seconds and an AOF.");
        return 2;
    }
    bool ok = truncate_path(argv[3], &request);
    tool_fix_print_loss(&loss);
    return ok ? 0 : 1;
}
