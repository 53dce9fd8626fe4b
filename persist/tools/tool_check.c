/* tool_check.c: --check-rdb and --check-aof.
 *
 * Every value of an RDB file is made, looked at and freed, so that what passes here can be loaded; every frame of a
 * segment is verified, and the cut that a start would make is computed (persist/aof/aof_cut.h). Nothing is changed. */
#include "persist/tools/tool_check.h"

#include "core/base/mem.h"
#include "core/cmd/generic/cmd_dump.h"
#include "persist/aof/aof_cut.h"
#include "persist/aof/redis_aof.h"
#include "persist/aof/redis_files.h"
#include "persist/aof/tail_table.h"
#include "persist/rdb/rdb_load.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>
#include <time.h>

enum { CHECK_WHY_MAX = 1024 };

/* ---- RDB ---- */

/* What the keys of an RDB file are. */
struct rdb_census {
    uint64_t keys, expiring, expired, functions;
};

static enum err read_fd(void *ctx, void *to, size_t len, uint64_t offset, size_t *read_out) {
    return io_fs_read(io_fs_real(), *(int *)ctx, to, len, offset, read_out);
}

static bool census_take(struct rdb_census *census, struct rdb_file_reader *f, struct engine *engine) {
    struct rdb_rules rules = cmd_dump_rules(engine);
    enum rdb_loaded result;
    census->keys++;
    census->expiring += f->expire_ms != ENTRY_NO_EXPIRE;
    census->expired += f->expire_ms != ENTRY_NO_EXPIRE && f->expire_ms < (int64_t)time(NULL) * 1000;
    entry_free(rdb_file_load(f, &rules, &result));
    return result == RDB_LOADED || result == RDB_LOAD_EMPTY;
}

static bool census_run(struct rdb_census *census, struct rdb_file_reader *f, struct engine *engine) {
    for (;;) {
        enum rdb_item item = rdb_file_next(f);
        if (item == RDB_ITEM_END)
            return true;
        census->functions += item == RDB_ITEM_FUNCTION;
        if (item == RDB_ITEM_BAD || (item == RDB_ITEM_ENTRY && !census_take(census, f, engine)))
            return false;
    }
}

bool tool_check_rdb_file(const char *path, uint64_t *end_out) {
    struct config config;
    struct engine engine;
    struct rdb_file_reader f;
    struct rdb_census census = {0};
    int fd;
    *end_out = 0;
    enum err e = io_fs_open(io_fs_real(), path, O_RDONLY, 0, &fd);
    if (e != ERR_OK) {
        printf("%s: %s\n", path, err_text(e));
        return false;
    }
    config_init_defaults(&config);
    engine_init(&engine, &config, 1, 0, 1, NULL);
    rdb_file_open(&f, (struct rdb_source){read_fd, &fd});
    bool is_whole = census_run(&census, &f, &engine);
    if (!is_whole)
        printf("%s: damaged: %s\n", path, f.why);
    else
        printf("%s: RDB version %u, %" PRIu64 " keys, %" PRIu64 " of them expire, %" PRIu64
               " have expired; %" PRIu64 " libraries of functions\n",
               path, f.version, census.keys, census.expiring, census.expired, census.functions);
    if (is_whole && !rdb_file_is_checksum_valid(f.checksum_stored, f.checksum_computed)) {
        printf("%s: damaged: the checksum is wrong\n", path);
        is_whole = false;
    }
    *end_out = f.end;
    rdb_file_close(&f);
    engine_deinit(&engine);
    config_deinit(&config);
    io_fs_close(io_fs_real(), fd);
    return is_whole;
}

int tool_check_rdb(int argc, char **argv) {
    uint64_t end;
    bool is_good = true;
    for (int i = 2; i < argc; i++)
        is_good = tool_check_rdb_file(argv[i], &end) && is_good;
    if (is_good)
        printf("All is well.\n");
    return is_good ? 0 : 1;
}

/* ---- files of Redis ---- */

static bool begins_with(int fd, const char *text) {
    char head[32];
    size_t got = 0, len = strlen(text);
    return io_fs_read(io_fs_real(), fd, head, sizeof head, 0, &got) == ERR_OK && got >= len &&
           memcmp(head, text, len) == 0;
}

static struct tool_check check_commands(struct aof_verifier *v, const char *path, int fd, uint64_t from) {
    struct redis_aof log;
    uint64_t size = 0, count = 0;
    enum redis_aof_result found;
    redis_aof_open(&log, io_fs_real(), fd, from);
    while ((found = redis_aof_next(&log)) == REDIS_AOF_COMMAND && (!v || aof_verify_command(v, &log.command)))
        count++;
    struct tool_check check = {found == REDIS_AOF_END, found == REDIS_AOF_TORN, log.valid};
    if (found == REDIS_AOF_FAULT || io_fs_size(io_fs_real(), fd, &size) != ERR_OK)
        printf("%s: cannot be read\n", path);
    else if (v && found == REDIS_AOF_COMMAND)
        printf("%s: %s\n", path, v->why);
    else if (found == REDIS_AOF_END)
        printf("%s: %" PRIu64 " commands\n", path, count);
    else
        printf("%s: %" PRIu64 " commands, and %s behind offset %" PRIu64 " of %" PRIu64 "\n", path, count,
               found == REDIS_AOF_TORN ? "one that is cut off, or a transaction without its end,"
                                       : "something that is no command",
               log.valid, size);
    redis_aof_close(&log);
    return check;
}

struct tool_check tool_check_redis_file(struct aof_verifier *v, const char *path) {
    struct tool_check check = {0};
    uint64_t from = 0;
    int fd;
    enum err e = io_fs_open(io_fs_real(), path, O_RDONLY, 0, &fd);
    if (e != ERR_OK) {
        printf("%s: %s\n", path, err_text(e));
        return check;
    }
    bool has_rdb = begins_with(fd, "REDIS") || begins_with(fd, "VALKEY");
    if (!has_rdb || tool_check_rdb_file(path, &from))
        check = check_commands(v, path, fd, from);
    io_fs_close(io_fs_real(), fd);
    return check;
}

static bool check_redis_files(struct aof_verifier *v, const struct redis_files *files) {
    bool is_good = true;
    for (size_t i = 0; i < files->count; i++)
        is_good = tool_check_redis_file(v, files->paths[i]).is_good && is_good;
    return is_good;
}

/* ---- our own ---- */

static bool check_segment(struct aof_verifier *v, const char *path, struct segment_reader *reader,
                          struct segment_scan *scan) {
    char why[CHECK_WHY_MAX];
    enum err e = segment_reader_open(reader, io_fs_real(), path);
    if (e != ERR_OK) {
        printf("%s: %s\n", path,
               e == ERR_CORRUPT ? "does not begin with the header of a segment" : err_text(e));
        return false;
    }
    if (segment_scan(reader, scan, why, sizeof why) != ERR_OK) {
        printf("%s: damaged: %s\n", path, why);
        return false;
    }
    if (!aof_verify_segment(v, reader, scan->end)) {
        printf("%s: %s\n", path, v->why);
        return false;
    }
    printf("%s: %" PRIu64 " frames%s\n", path, scan->seq,
           scan->end < scan->size ? ", and a torn end, which a start cuts off" : "");
    return true;
}

static bool check_cut(struct segment_reader *readers, const struct segment_scan *scans, unsigned count) {
    struct aof_cut_tail *tails = mem_zalloc(count * sizeof *tails);
    char why[CHECK_WHY_MAX];
    unsigned bad;
    bool is_good = aof_cut(readers, scans, count, tails, &bad, why, sizeof why) == ERR_OK;
    if (!is_good)
        printf("Segment %u: %s\n", bad, why);
    for (unsigned k = 0; k < count; k++)
        aof_cut_tail_deinit(&tails[k]);
    mem_free(tails);
    return is_good;
}

static bool check_generation(struct aof_verifier *v, const struct manifest_location *place,
                             const struct manifest_generation *g) {
    struct segment_reader *readers = mem_zalloc(g->shard_count * sizeof *readers);
    struct segment_scan *scans = mem_zalloc(g->shard_count * sizeof *scans);
    bool is_good = true;
    for (unsigned k = 0; k < g->shard_count; k++) {
        char path[MANIFEST_PATH_MAX];
        const struct manifest_segment *m = &g->segments[k];
        manifest_segment_path(place, g, k, path);
        readers[k].fd = -1;
        bool is_read = check_segment(v, path, &readers[k], &scans[k]);
        if (is_read && (readers[k].header.id != m->id ||
                        (m->is_closed && (scans[k].end != m->end_bytes || scans[k].seq != m->end_frames)))) {
            printf("%s: is not the file that the manifest means, or not as it was closed\n", path);
            is_read = false;
        }
        is_good = is_read && is_good;
    }
    if (is_good && !g->segments[0].is_closed && tail_table_check(place, g, scans) != ERR_OK) {
        printf("%s: the tail table of generation %" PRIu64 " cannot be read\n", place->dir, g->number);
        is_good = false;
    }
    if (is_good && !g->segments[0].is_closed)
        is_good = check_cut(readers, scans, g->shard_count);
    for (unsigned k = 0; k < g->shard_count; k++) {
        if (readers[k].fd >= 0)
            segment_reader_close(&readers[k]);
        segment_scan_deinit(&scans[k]);
    }
    mem_free(readers);
    mem_free(scans);
    return is_good;
}

static bool check_manifest(struct aof_verifier *v, const struct manifest_location *place) {
    struct manifest manifest;
    char why[CHECK_WHY_MAX];
    uint64_t end;
    bool is_good = manifest_read(place, &manifest, why, sizeof why) == ERR_OK;
    if (!is_good)
        printf("%s\n", why);
    if (is_good && manifest.base.number != 0) {
        char path[MANIFEST_PATH_MAX];
        manifest_base_path(place, manifest.base.number, path);
        is_good = tool_check_rdb_file(path, &end);
        if (is_good && end != manifest.base.bytes) {
            printf("%s: is not the file that the manifest means\n", path);
            is_good = false;
        }
    }
    for (size_t i = 0; i < manifest.count; i++)
        is_good = check_generation(v, place, &manifest.generations[i]) && is_good;
    manifest_deinit(&manifest);
    return is_good;
}

static bool check_folder(struct aof_verifier *v, const struct manifest_location *place) {
    struct redis_files files = {0};
    struct buf text;
    char why[CHECK_WHY_MAX];
    buf_init(&text);
    enum err e = redis_files_read_manifest(place, &text);
    bool is_good = e == ERR_OK;
    if (!is_good)
        printf("%s/%s.manifest: %s\n", place->dir, place->name, err_text(e));
    else if (!redis_files_is_manifest(buf_bytes(&text)))
        is_good = check_manifest(v, place);
    else if (redis_files_parse(place, buf_bytes(&text), &files, why, sizeof why))
        is_good = check_redis_files(v, &files);
    else {
        printf("%s/%s.manifest: %s\n", place->dir, place->name, why);
        is_good = false;
    }
    redis_files_deinit(&files);
    buf_deinit(&text);
    return is_good;
}

/* ---- which of these ---- */

static void on_name(void *ctx, const char *name) {
    char *found = ctx;
    size_t len = strlen(name), suffix = strlen(".manifest");
    if (len > suffix && strcmp(name + len - suffix, ".manifest") == 0)
        snprintf(found, MANIFEST_PATH_MAX, "%.*s", (int)(len - suffix), name);
}

bool tool_check_find_location(const char *path, char *dir, char *name, struct manifest_location *place_out) {
    struct stat status;
    name[0] = '\0';
    snprintf(dir, MANIFEST_PATH_MAX, "%s", path);
    *place_out = (struct manifest_location){io_fs_real(), dir, name};
    if (stat(path, &status) == 0 && S_ISDIR(status.st_mode))
        return io_fs_list(io_fs_real(), path, on_name, name) == ERR_OK && name[0] != '\0';
    char *slash = strrchr(dir, '/');
    on_name(name, slash ? slash + 1 : dir);
    if (slash)
        *slash = '\0';
    else
        snprintf(dir, MANIFEST_PATH_MAX, ".");
    return name[0] != '\0';
}

static bool check_path(struct aof_verifier *v, const char *path) {
    char dir[MANIFEST_PATH_MAX], name[MANIFEST_PATH_MAX];
    struct manifest_location place;
    struct stat status;
    if (tool_check_find_location(path, dir, name, &place))
        return check_folder(v, &place);
    if (stat(path, &status) == 0 && S_ISDIR(status.st_mode)) {
        printf("%s: there is no manifest in it\n", path);
        return false;
    }
    struct segment_reader reader;
    struct segment_scan scan = {0};
    int fd;
    bool is_segment = io_fs_open(io_fs_real(), path, O_RDONLY, 0, &fd) == ERR_OK;
    if (is_segment) {
        is_segment = begins_with(fd, "#BASALT");
        io_fs_close(io_fs_real(), fd);
    }
    if (!is_segment)
        return tool_check_redis_file(v, path).is_good;
    reader.fd = -1;
    bool is_good = check_segment(v, path, &reader, &scan);
    if (reader.fd >= 0)
        segment_reader_close(&reader);
    segment_scan_deinit(&scan);
    return is_good;
}

int tool_check_aof(int argc, char **argv, exec_handler *const *handlers) {
    struct aof_verifier verifier;
    aof_verify_init(&verifier, handlers);
    bool is_good = true;
    for (int i = 2; i < argc; i++)
        is_good = check_path(&verifier, argv[i]) && is_good;
    aof_verify_deinit(&verifier);
    if (is_good)
        printf("All is well.\n");
    return is_good ? 0 : 1;
}
