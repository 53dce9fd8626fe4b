/* tool_check.c: checks the files for --check-rdb and --check-aof. No file is modified.
 *
 * This is the first pass of both tools, which finds damage: it verifies the framing and the checksums, and computes the
 * consistent cut as at startup (persist/aof/aof_cut.h). Whether the contents load is left to the start's own code.
 *
 * A single segment or .incr.aof file cannot be loaded alone, so it gets only this pass. */
#include "persist/tools/tool_check.h"

#include "core/base/mem.h"
#include "core/base/num.h"
#include "core/base/time_units.h"
#include "core/io/io_system.h"
#include "persist/aof/aof_copy.h"
#include "persist/aof/aof_cut.h"
#include "persist/aof/aof_dropped.h"
#include "persist/aof/aof_files.h"
#include "persist/aof/journal_file.h"
#include "persist/aof/redis_aof.h"
#include "persist/aof/redis_files.h"
#include "persist/aof/tail_table.h"
#include "persist/rdb/rdb_compressed.h"
#include "persist/rdb/rdb_load.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>

enum { CHECK_WHY_MAX = 1024, HEAD_BYTES = 32 };

/* ---- RDB ---- */

/* Counts for the summary line. */
struct rdb_counts {
    uint64_t keys, expiring, expired, functions;
};

static enum err read_fd(void *ctx, void *to, size_t len, uint64_t offset, size_t *read_out) {
    return io_fs_read(io_fs_real(), *(int *)ctx, to, len, offset, read_out);
}

static bool count_items(struct rdb_counts *counts, struct rdb_file_reader *f) {
    enum rdb_item item;
    while ((item = rdb_file_next(f)) != RDB_ITEM_END && item != RDB_ITEM_BAD) {
        bool has_ttl = item == RDB_ITEM_ENTRY && f->expire_ms != ENTRY_NO_EXPIRE;
        counts->functions += item == RDB_ITEM_FUNCTION;
        counts->keys += item == RDB_ITEM_ENTRY;
        counts->expiring += has_ttl;
        counts->expired += has_ttl && f->expire_ms < io_clock_ms(CLOCK_REALTIME);
    }
    return item == RDB_ITEM_END;
}

bool tool_check_rdb_file(const char *path, uint64_t *end_out) {
    struct rdb_file_reader f;
    struct rdb_counts counts = {0};
    int fd;
    *end_out = 0;
    enum err e = io_fs_open(io_fs_real(), path, O_RDONLY, 0, &fd);
    if (e != ERR_OK) {
        printf("%s: %s\n", path, err_explain(e));
        return false;
    }
    struct rdb_source source = {read_fd, &fd};
    struct rdb_compressed *compressed = rdb_compressed_new(source);
    rdb_file_open(&f, compressed != NULL ? rdb_compressed_source(compressed) : source);
    uint64_t bytes;
    if (compressed == NULL && io_fs_size(io_fs_real(), fd, &bytes) == ERR_OK)
        rdb_file_jump(&f, 0, bytes);
    bool is_valid = count_items(&counts, &f);
    *end_out = is_valid && compressed != NULL ? rdb_compressed_end(compressed, f.end) : f.end;
    const char *error = rdb_compressed_error(compressed);
    is_valid &= error == NULL;
    if (!is_valid)
        printf("%s: damaged: %s\n", path, error != NULL ? error : f.why);
    else
        printf("%s: RDB version %u, %" PRIu64 " key%s, %" PRIu64 " with a TTL, %" PRIu64
               " already expired; %" PRIu64 " function %s\n",
               path, f.version, counts.keys, num_plural(counts.keys), counts.expiring, counts.expired,
               counts.functions, counts.functions == 1 ? "library" : "libraries");
    if (is_valid && !rdb_file_is_checksum_valid(f.checksum_stored, f.checksum_computed)) {
        printf("%s: damaged: the checksum is wrong\n", path);
        is_valid = false;
    }
    rdb_file_close(&f);
    rdb_compressed_free(compressed);
    io_fs_close(io_fs_real(), fd);
    return is_valid;
}

/* ---- Redis AOF ---- */

/* Returns the first bytes of the file, or none if it cannot be read. */
static struct bytes read_file_head(int fd, char head[HEAD_BYTES]) {
    size_t got;
    return io_fs_read(io_fs_real(), fd, head, HEAD_BYTES, 0, &got) == ERR_OK ? bytes_of(head, got)
                                                                             : BYTES_NONE;
}

static struct tool_check check_commands(const char *path, int fd, uint64_t from, uint64_t until_s) {
    struct redis_aof aof;
    uint64_t size = 0, count = 0;
    enum redis_aof_result found;
    redis_aof_open(&aof, io_fs_real(), fd, from);
    while ((found = redis_aof_next(&aof)) == REDIS_AOF_COMMAND && aof.timestamp_s <= until_s)
        count++;
    found = aof.timestamp_s > until_s ? REDIS_AOF_END : found;
    struct tool_check check = {found == REDIS_AOF_END, found == REDIS_AOF_TORN, aof.valid, aof.timestamp_s};
    if (found == REDIS_AOF_FAULT || io_fs_size(io_fs_real(), fd, &size) != ERR_OK)
        printf("%s: cannot be read\n", path);
    else if (found == REDIS_AOF_END)
        printf("%s: %" PRIu64 " command%s\n", path, count, num_plural(count));
    else
        printf("%s: %" PRIu64 " command%s, and %s after offset %" PRIu64 " of %" PRIu64 "\n", path, count,
               num_plural(count),
               found == REDIS_AOF_TORN ? "a truncated command or transaction" : "invalid RESP", aof.valid,
               size);
    redis_aof_close(&aof);
    return check;
}

struct tool_check tool_check_redis_file(const char *path, uint64_t until_s) {
    struct tool_check check = {0};
    uint64_t from = 0;
    int fd;
    enum err e = io_fs_open(io_fs_real(), path, O_RDONLY, 0, &fd);
    if (e != ERR_OK) {
        printf("%s: %s\n", path, err_explain(e));
        return check;
    }
    char head[HEAD_BYTES];
    bool has_rdb = rdb_compressed_is_rdb(read_file_head(fd, head));
    if (!has_rdb || tool_check_rdb_file(path, &from))
        check = check_commands(path, fd, from, until_s);
    io_fs_close(io_fs_real(), fd);
    return check;
}

static bool check_redis_files(const struct redis_files *files) {
    bool ok = true;
    for (size_t i = 0; i < files->count; i++)
        ok = tool_check_redis_file(files->paths[i], UINT64_MAX).ok && ok;
    return ok;
}

/* ---- Basalt AOF ---- */

static bool check_segment(const char *path, const struct segment_patch *patch, struct segment_reader *reader,
                          struct segment_scan *scan) {
    char why[CHECK_WHY_MAX];
    enum err e = segment_reader_open(reader, io_fs_real(), path);
    if (e != ERR_OK) {
        printf("%s: %s\n", path, segment_reader_explain(e));
        return false;
    }
    reader->patch = patch;
    if (segment_scan(reader, scan, why, sizeof why) != ERR_OK) {
        printf("%s: damaged: %s\n", path, why);
        return false;
    }
    const char *rest = scan->rest == SEGMENT_REST_GARBLED
                           ? ", and an invalid frame, which the next start drops with all that follows it"
                           : ", and an incomplete last write, which the next start drops";
    printf("%s: %" PRIu64 " frame%s%s\n", path, scan->seq, num_plural(scan->seq),
           scan->end < scan->size ? rest : "");
    return true;
}

static bool check_cut(struct segment_reader *readers, const struct segment_scan *scans, unsigned count,
                      struct tool_check_loss *loss) {
    struct aof_cut_tail *tails = mem_zalloc(count * sizeof *tails);
    char why[CHECK_WHY_MAX];
    unsigned bad;
    enum err e = aof_cut(readers, scans, count, tails, &bad, why, sizeof why);
    bool ok = e == ERR_OK || e == ERR_TRUNCATED;
    if (e != ERR_OK)
        printf("Segment %u: %s\n", bad, why);
    if (e == ERR_TRUNCATED)
        puts("A segment is short, as in a copy of a running server's files. The AOF loads unless "
             "aof-load-truncated is no.");
    for (unsigned k = 0; ok && k < count; k++) {
        loss->total_bytes += scans[k].size;
        if (tails[k].end >= scans[k].size)
            continue;
        uint64_t bytes = scans[k].size - tails[k].end;
        uint64_t commands = aof_dropped_count(&readers[k], tails[k].end, scans[k].end);
        printf("Segment %u: loading drops the last %" PRIu64 " byte%s, with %" PRIu64 " complete command%s\n",
               k, bytes, num_plural(bytes), commands, num_plural(commands));
        loss->dropped_bytes += bytes;
        loss->is_garbled |= scans[k].rest == SEGMENT_REST_GARBLED && scans[k].end < scans[k].size;
    }
    for (unsigned k = 0; k < count; k++)
        aof_cut_tail_deinit(&tails[k]);
    mem_free(tails);
    return ok;
}

/* Returns true if the segments of the closed generation end where the manifest says. */
static bool check_ends(const struct manifest_location *location, const struct manifest_generation *g,
                       const struct segment_scan *scans) {
    char path[MANIFEST_PATH_MAX];
    bool ok = true;
    for (unsigned k = 0; k < g->shard_count; k++) {
        if (scans[k].end == g->segments[k].end_bytes && scans[k].seq == g->segments[k].end_frames)
            continue;
        manifest_segment_path(location, g, k, path);
        printf("%s: size or frame count does not match the manifest\n", path);
        ok = false;
    }
    return ok;
}

/* Sets *is_last if a start ignores the later generations. */
static bool check_generation(const struct manifest_location *location, const struct manifest_generation *g,
                             bool *is_last, struct tool_check_loss *loss) {
    struct segment_reader *readers = mem_zalloc(g->shard_count * sizeof *readers);
    struct segment_scan *scans = mem_zalloc(g->shard_count * sizeof *scans);
    struct segment_patch *patches;
    char path[MANIFEST_PATH_MAX], why[CHECK_WHY_MAX];
    enum err e = journal_file_read(location, g, &patches, why, sizeof why);
    bool ok = e == ERR_OK || e == ERR_STALE; /* the load that follows warns of ERR_STALE */
    journal_file_path(location, g, path);
    if (!ok)
        printf("%s: %s\n", path, why);
    for (unsigned k = 0; k < g->shard_count; k++) {
        manifest_segment_path(location, g, k, path);
        aof_files_find_listed(location, path);
        readers[k].fd = -1;
        bool is_read = check_segment(path, &patches[k], &readers[k], &scans[k]);
        if (is_read && readers[k].header.id != g->segments[k].id) {
            printf("%s: id does not match the manifest\n", path);
            is_read = false;
        }
        ok = is_read && ok;
    }
    bool is_open = !g->segments[0].is_closed;
    if (ok && !*is_last && aof_copy_was_open(location, g, scans)) {
        puts("A rewrite has begun while these files were copied. The AOF loads as it was before that, unless "
             "aof-load-truncated is no.");
        is_open = *is_last = true;
    }
    ok = ok && (is_open || check_ends(location, g, scans));
    if (ok && is_open && tail_table_check(location, g, scans) != ERR_OK) {
        printf("%s: the tail table of generation %" PRIu64 " cannot be read\n", location->dir, g->number);
        ok = false;
    }
    if (ok && is_open)
        ok = check_cut(readers, scans, g->shard_count, loss);
    for (unsigned k = 0; k < g->shard_count; k++) {
        if (readers[k].fd >= 0)
            segment_reader_close(&readers[k]);
        segment_scan_deinit(&scans[k]);
    }
    journal_file_free_patches(patches, g->shard_count);
    mem_free(readers);
    mem_free(scans);
    return ok;
}

static bool check_manifest(const struct manifest_location *location, struct tool_check_loss *loss) {
    struct manifest manifest;
    char why[CHECK_WHY_MAX];
    uint64_t end;
    bool ok = manifest_read(location, &manifest, why, sizeof why) == ERR_OK;
    if (!ok)
        printf("%s\n", why);
    if (ok && manifest.base.number != 0) {
        char path[MANIFEST_PATH_MAX];
        manifest_base_path(location, manifest.base.number, path);
        aof_files_find_listed(location, path);
        ok = tool_check_rdb_file(path, &end);
        if (ok && end != manifest.base.bytes) {
            printf("%s: does not match the manifest\n", path);
            ok = false;
        }
    }
    bool is_last = false;
    for (size_t i = 0; i < manifest.count && !is_last; i++) {
        is_last = i + 1 == manifest.count;
        ok = check_generation(location, &manifest.generations[i], &is_last, loss) && ok;
    }
    manifest_deinit(&manifest);
    return ok;
}

static bool check_directory(const struct manifest_location *location, struct tool_check_loss *loss) {
    struct redis_files files = {0};
    struct buf text;
    char why[CHECK_WHY_MAX];
    buf_init(&text);
    enum err e = redis_files_read_manifest(location, &text);
    bool ok = e == ERR_OK;
    if (!ok)
        printf("%s/%s.manifest: %s\n", location->dir, location->name, err_explain(e));
    else if (!redis_files_is_manifest(buf_bytes(&text)))
        ok = check_manifest(location, loss);
    else if (redis_files_parse(location, buf_bytes(&text), &files, why, sizeof why))
        ok = check_redis_files(&files);
    else {
        printf("%s/%s.manifest: %s\n", location->dir, location->name, why);
        ok = false;
    }
    redis_files_deinit(&files);
    buf_deinit(&text);
    return ok;
}

/* ---- format detection ---- */

struct manifest_search {
    char *name; /* of the last AOF found */
    unsigned count;
};

static void on_name(void *ctx, const char *name) {
    struct manifest_search *search = ctx;
    size_t len = strlen(name), suffix = strlen(".manifest");
    if (len <= suffix || strcmp(name + len - suffix, ".manifest") != 0)
        return;
    snprintf(search->name, MANIFEST_PATH_MAX, "%.*s", (int)(len - suffix), name);
    search->count++;
}

bool tool_check_find_location(const char *path, char *dir, char *name,
                              struct manifest_location *location_out) {
    struct manifest_search search = {name, 0};
    name[0] = '\0';
    snprintf(dir, MANIFEST_PATH_MAX, "%s", path);
    *location_out = (struct manifest_location){io_fs_real(), dir, name};
    if (tool_check_is_directory(path)) {
        bool is_listed = io_fs_list(io_fs_real(), path, on_name, &search) == ERR_OK;
        if (search.count > 1)
            printf("%s holds %u AOFs: give the path of one manifest\n", path, search.count);
        else if (search.count == 0)
            printf("%s: no manifest in this directory\n", path);
        return is_listed && search.count == 1;
    }
    char *slash = strrchr(dir, '/');
    on_name(&search, slash ? slash + 1 : dir);
    if (slash)
        *slash = '\0';
    else
        snprintf(dir, MANIFEST_PATH_MAX, ".");
    return name[0] != '\0';
}

bool tool_check_is_segment(const char *path) {
    int fd;
    if (io_fs_open(io_fs_real(), path, O_RDONLY, 0, &fd) != ERR_OK)
        return false;
    char head[HEAD_BYTES];
    bool is_segment = bytes_starts_with(read_file_head(fd, head), BYTES_LIT("#BASALT"));
    io_fs_close(io_fs_real(), fd);
    return is_segment;
}

bool tool_check_is_directory(const char *path) {
    struct stat status;
    return io_fs_stat(io_fs_real(), path, &status) == ERR_OK && S_ISDIR(status.st_mode);
}

static bool check_lone_segment(const char *path) {
    struct segment_reader reader = {.fd = -1};
    struct segment_scan scan = {0};
    bool ok = check_segment(path, NULL, &reader, &scan);
    if (ok && scan.rest == SEGMENT_REST_OVERTAKEN) {
        printf("%s: zeros at offset %" PRIu64 "; check the directory to see whether it loads\n", path,
               scan.end);
        ok = false;
    }
    if (reader.fd >= 0)
        segment_reader_close(&reader);
    segment_scan_deinit(&scan);
    return ok;
}

static bool is_incremental_file(const char *path) {
    static const char suffix[] = ".incr.aof";
    return strlen(path) >= strlen(suffix) && strcmp(path + strlen(path) - strlen(suffix), suffix) == 0;
}

enum tool_check_found tool_check_aof(const char *path, char *dir, char *name,
                                     struct manifest_location *location_out, struct tool_check_loss *loss) {
    if (tool_check_find_location(path, dir, name, location_out))
        return check_directory(location_out, loss) ? TOOL_CHECK_DIRECTORY : TOOL_CHECK_FAILED;
    if (tool_check_is_directory(path))
        return TOOL_CHECK_FAILED;
    if (tool_check_is_segment(path))
        return check_lone_segment(path) ? TOOL_CHECK_PART : TOOL_CHECK_FAILED;
    if (!tool_check_redis_file(path, UINT64_MAX).ok)
        return TOOL_CHECK_FAILED;
    return is_incremental_file(path) ? TOOL_CHECK_PART : TOOL_CHECK_FILE;
}
