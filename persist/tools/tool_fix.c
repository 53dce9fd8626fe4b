/* tool_fix.c: --fix-aof FILE|FOLDER: making a log that a start refuses into one that it takes, with as little lost as
 * can be. --cut-aof SECONDS FOLDER: letting a good log end at an earlier moment.
 *
 * A file of Redis is cut off where it ceases to make sense. A log of ours has a file for each shard, and they must
 * end at one moment: the cut is the one that a start would make (persist/aof/aof_cut.h), but for the promises that it
 * then breaks. What came later goes, whole generations among it. An earlier moment is the mark before the first one
 * that notes a later time.
 *
 *   I1  nothing is changed in place. What is kept is copied to a new file, which takes the name of the old one when
 *       it is on the disk; the old one is kept beside it, under a name that nothing has.
 *   I2  the manifest is replaced last. Until then the tool can be run again, and finds the same cut. */
#include "persist/tools/tool_fix.h"
#include "core/base/mem.h"
#include "core/base/num.h"
#include "persist/aof/aof_cut.h"
#include "persist/aof/aof_files.h"
#include "persist/aof/redis_files.h"
#include "persist/aof/tail_table.h"
#include "persist/tools/tool_check.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

enum { FIX_PIECE_BYTES = 1 << 20, FIX_WHY_MAX = 1024 };

/* Endings of the names under which the original files are kept. */
#define DAMAGED ".damaged"
#define WHOLE   ".whole"

/* ---- files ---- */

static enum err copy_front(const char *from, const char *to, uint64_t bytes) {
    struct io_fs *fs = io_fs_real();
    char *piece = mem_alloc(FIX_PIECE_BYTES);
    int in = -1, out = -1;
    enum err e = io_fs_open(fs, from, O_RDONLY, 0, &in);
    if (e == ERR_OK)
        e = io_fs_open(fs, to, O_WRONLY | O_CREAT | O_TRUNC, 0644, &out);
    for (uint64_t at = 0; e == ERR_OK && at < bytes;) {
        size_t got = 0;
        uint64_t left = bytes - at;
        e = io_fs_read(fs, in, piece, left < FIX_PIECE_BYTES ? (size_t)left : FIX_PIECE_BYTES, at, &got);
        if (e == ERR_OK && got == 0)
            e = ERR_TRUNCATED;
        if (e == ERR_OK)
            e = io_fs_write(fs, out, bytes_of(piece, got), at);
        at += got;
    }
    if (e == ERR_OK)
        e = io_fs_fsync(fs, out);
    if (in >= 0)
        io_fs_close(fs, in);
    if (out >= 0)
        io_fs_close(fs, out);
    mem_free(piece);
    return e;
}

/* Gives the file another name, so that nothing is written over. */
static enum err put_aside(const char *path, const char *ending) {
    char aside[MANIFEST_PATH_MAX];
    unsigned number = 0;
    do
        snprintf(aside, sizeof aside, number ? "%s%s.%u" : "%s%s", path, ending, number);
    while (++number && access(aside, F_OK) == 0);
    enum err e = io_fs_rename(io_fs_real(), path, aside);
    if (e == ERR_OK)
        printf("%s: kept as %s\n", path, aside);
    return e;
}

/* I1 */
static bool keep_front(const char *path, uint64_t bytes, const char *ending) {
    char fixed[MANIFEST_PATH_MAX];
    snprintf(fixed, sizeof fixed, "%s.fixed", path);
    enum err e = copy_front(path, fixed, bytes);
    if (e == ERR_OK)
        e = put_aside(path, ending);
    if (e == ERR_OK)
        e = io_fs_rename(io_fs_real(), fixed, path);
    if (e != ERR_OK)
        printf("%s: could not be fixed: %s\n", path, err_text(e));
    else
        printf("%s: cut off behind offset %" PRIu64 "\n", path, bytes);
    return e == ERR_OK;
}

static bool fix_redis_file(const char *path) {
    struct tool_check check = tool_check_redis_file(NULL, path); /* an unknown command is not damage */
    if (check.is_good)
        return true;
    if (check.valid == 0) {
        printf("%s: nothing of it can be saved\n", path);
        return false;
    }
    return keep_front(path, check.valid, DAMAGED);
}

/* ---- a log of ours ---- */

struct fix {
    const struct manifest_location *place;
    struct manifest manifest;
    size_t at; /* the generation that is looked at */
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
    mem_free(fix->readers);
    mem_free(fix->scans);
    mem_free(fix->tails);
}

/* Reads the segments as far as they are good. False: one is missing, or has no header. */
static bool fix_open(struct fix *fix, bool *is_hurt_out) {
    const struct manifest_generation *g = fix_generation(fix);
    char path[MANIFEST_PATH_MAX], why[FIX_WHY_MAX];
    bool is_open = true;
    fix->readers = mem_zalloc(g->shard_count * sizeof *fix->readers);
    fix->scans = mem_zalloc(g->shard_count * sizeof *fix->scans);
    fix->tails = mem_zalloc(g->shard_count * sizeof *fix->tails);
    *is_hurt_out = false;
    for (unsigned k = 0; k < g->shard_count; k++) {
        const struct manifest_segment *m = &g->segments[k];
        manifest_segment_path(fix->place, g, k, path);
        enum err e = segment_reader_open(&fix->readers[k], io_fs_real(), path);
        if (e != ERR_OK || fix->readers[k].header.id != m->id) {
            printf("%s: %s\n", path, e == ERR_OK ? "is not the file that the manifest means" : err_text(e));
            fix->readers[k].fd = e == ERR_OK ? fix->readers[k].fd : -1;
            is_open = false;
            continue;
        }
        struct segment_scan *scan = &fix->scans[k];
        if (segment_scan(&fix->readers[k], scan, why, sizeof why) != ERR_OK) {
            printf("%s: %s\n", path, why);
            *is_hurt_out = true;
        }
        *is_hurt_out |= m->is_closed && (scan->end != m->end_bytes || scan->seq != m->end_frames);
    }
    return is_open;
}

/* The cut; with `is_forced` without regard to what had been promised. */
static bool fix_cut(struct fix *fix, bool is_forced) {
    unsigned count = fix_generation(fix)->shard_count, bad;
    char why[FIX_WHY_MAX];
    for (unsigned k = 0; is_forced && k < count; k++)
        fix->scans[k].acknowledged = fix->scans[k].settled = 0;
    return (is_forced || tail_table_check(fix->place, fix_generation(fix), fix->scans) == ERR_OK) &&
           aof_cut(fix->readers, fix->scans, count, fix->tails, &bad, why, sizeof why) == ERR_OK;
}

static bool fix_write(struct fix *fix, const char *ending) {
    char path[MANIFEST_PATH_MAX];
    struct manifest_generation *g = fix_generation(fix);
    for (size_t i = fix->at + 1; i < fix->manifest.count; i++)
        for (unsigned k = 0; k < fix->manifest.generations[i].shard_count; k++) {
            manifest_segment_path(fix->place, &fix->manifest.generations[i], k, path);
            if (access(path, F_OK) == 0 && put_aside(path, ending) != ERR_OK)
                return false;
        }
    for (unsigned k = 0; k < g->shard_count; k++) {
        manifest_segment_path(fix->place, g, k, path);
        if (fix->tails[k].end != fix->scans[k].size && !keep_front(path, fix->tails[k].end, ending))
            return false;
        g->segments[k].is_closed = false;
    }
    struct manifest shorter = fix->manifest;
    shorter.count = fix->at + 1;
    enum err e = io_fs_sync_dir(io_fs_real(), fix->place->dir);
    if (e == ERR_OK)
        e = manifest_write(fix->place, &shorter); /* I2 */
    if (e != ERR_OK)
        printf("The manifest could not be replaced: %s\n", err_text(e));
    return e == ERR_OK;
}

/* Finds the first generation with damage and lets the log end there. */
static bool fix_log(struct fix *fix) {
    bool is_good = true, is_hurt = false;
    for (fix->at = 0; is_good && !is_hurt && fix->at < fix->manifest.count; fix->at++) {
        is_good = fix_open(fix, &is_hurt);
        if (is_good && !is_hurt && !fix_generation(fix)->segments[0].is_closed) {
            is_hurt = !fix_cut(fix, false);
            for (unsigned k = 0; is_hurt && k < fix_generation(fix)->shard_count; k++)
                aof_cut_tail_deinit(&fix->tails[k]);
        }
        if (is_good && is_hurt)
            is_good = fix_cut(fix, true) && fix_write(fix, DAMAGED);
        fix_close(fix);
    }
    return is_good;
}

/* The first mark of this generation that was made later; marker_count: none was. */
static size_t find_later(const struct fix *fix, uint64_t until_ms) {
    const struct segment_scan *scan = &fix->scans[0];
    size_t i = 0;
    while (i < scan->marker_count && scan->marks[i].time_ms <= until_ms)
        i++;
    return i;
}

/* Lets the log end at the last mark that all segments of this generation have, and that has no later epoch. */
static bool end_at(struct fix *fix, uint64_t epoch) {
    unsigned count = fix_generation(fix)->shard_count;
    uint64_t common = aof_cut_epoch(fix->scans, count);
    if (common == 0)
        return false;
    for (unsigned k = 0; k < count; k++)
        fix->tails[k].end = segment_scan_find_marker(&fix->scans[k], epoch < common ? epoch : common)->end;
    return fix_write(fix, WHOLE);
}

static bool cut_log(struct fix *fix, uint64_t until_ms) {
    uint64_t epoch = 0;
    bool is_good = true, is_later = false, is_hurt = false;
    for (fix->at = 0; is_good && !is_later && fix->at < fix->manifest.count; fix->at++) {
        is_good = fix_open(fix, &is_hurt) && !is_hurt;
        size_t later = is_good ? find_later(fix, until_ms) : 0;
        is_later = is_good && later < fix->scans[0].marker_count;
        epoch = is_later && later > 0 ? fix->scans[0].marks[later - 1].epoch : 0;
        fix_close(fix);
    }
    if (!is_good || !is_later) {
        puts(is_good ? "No later time is noted in the log." : "The log is damaged: --fix-aof comes first.");
        return is_good;
    }
    fix->at -= epoch ? 1 : 2; /* the end of the generation before, where this one begins later */
    if (fix->at >= fix->manifest.count) {
        puts("The log begins later.");
        return false;
    }
    is_good = fix_open(fix, &is_hurt) && end_at(fix, epoch ? epoch : UINT64_MAX);
    fix_close(fix);
    return is_good;
}

static bool fix_folder(const struct manifest_location *place) {
    struct fix fix = {.place = place};
    struct redis_files files = {0};
    struct buf text;
    char why[FIX_WHY_MAX] = "";
    int lock;
    buf_init(&text);
    bool is_good = aof_files_lock_existing(place, &lock, why, sizeof why) == ERR_OK &&
                   redis_files_read_manifest(place, &text) == ERR_OK;
    if (is_good && redis_files_is_manifest(buf_bytes(&text)))
        is_good = redis_files_parse(place, buf_bytes(&text), &files, why, sizeof why) &&
                  fix_redis_file(files.paths[files.count - 1]);
    else if (is_good)
        is_good = manifest_read(place, &fix.manifest, why, sizeof why) == ERR_OK && fix_log(&fix);
    if (why[0])
        printf("%s: %s\n", place->dir, why);
    if (lock >= 0)
        close(lock);
    manifest_deinit(&fix.manifest);
    redis_files_deinit(&files);
    buf_deinit(&text);
    return is_good;
}

int tool_fix_aof(int argc, char **argv, exec_handler *const *handlers) {
    char dir[MANIFEST_PATH_MAX], name[MANIFEST_PATH_MAX];
    struct manifest_location place;
    bool is_good = true;
    for (int i = 2; i < argc; i++)
        is_good = (tool_check_find_location(argv[i], dir, name, &place) ? fix_folder(&place)
                                                                        : fix_redis_file(argv[i])) &&
                  is_good;
    return is_good ? tool_check_aof(argc, argv, handlers) : 1;
}

int tool_cut_aof(int argc, char **argv) {
    char dir[MANIFEST_PATH_MAX], name[MANIFEST_PATH_MAX], why[FIX_WHY_MAX] = "";
    struct manifest_location place;
    uint64_t seconds;
    int lock = -1;
    if (argc != 4 || !num_parse_uint(bytes_cstr(argv[2]), &seconds) || seconds > INT32_MAX * UINT64_C(1000) ||
        !tool_check_find_location(argv[3], dir, name, &place)) {
        puts("What is wanted is a Unix time in seconds, and the folder of a log.");
        return 2;
    }
    struct fix fix = {.place = &place};
    bool is_good = aof_files_lock_existing(&place, &lock, why, sizeof why) == ERR_OK &&
                   manifest_read(&place, &fix.manifest, why, sizeof why) == ERR_OK &&
                   cut_log(&fix, seconds * 1000 + 999);
    if (why[0])
        printf("%s: %s\n", place.dir, why);
    if (lock >= 0)
        close(lock);
    manifest_deinit(&fix.manifest);
    return is_good ? 0 : 1;
}
