/* tool_export.c: --export-rdb FILE and --export-aof DIR, each followed by server options.
 *
 * The options select the source: the AOF with appendonly yes, otherwise the RDB file. The exported Redis 7 AOF has
 * an RDB base file, an empty incremental file and a manifest, which is written last. */
#include "core/config/sections/aof.h"
#include "core/config/sections/process.h"
#include "core/io/io_system.h"
#include "shards/runtime/server.h"
#include "shards/server/tools/export.h"
#include "shards/server/tools/tool.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>

enum { AOF_FILE_PATH_MAX = PATH_MAX + NAME_MAX + 32 };

/* Makes the path absolute, so that it survives chdir. */
static bool make_absolute(const char *path, char *to, size_t size) {
    char dir[PATH_MAX];
    if (path[0] == '/')
        return (size_t)snprintf(to, size, "%s", path) < size;
    return io_fs_realpath(io_system_fs(), ".", dir) == ERR_OK &&
           (size_t)snprintf(to, size, "%s/%s", dir, path) < size;
}

static int export_from(struct server *server, const void *path) {
    return export_run(server, path);
}

static int export_with(struct config *config, char *program, const char *path) {
    enum err e =
        config_process(config)->dir ? io_fs_chdir(io_system_fs(), config_process(config)->dir) : ERR_OK;
    if (e != ERR_OK) {
        fprintf(stderr, "Can't chdir to '%s': %s\n", config_process(config)->dir, err_explain(e));
        return 1;
    }
    return tool_with_server(config, program, export_from, path);
}

static enum err write_file(const char *path, struct bytes text) {
    struct io_fs *fs = io_system_fs();
    int fd;
    enum err e = io_fs_open(fs, path, O_WRONLY | O_CREAT | O_EXCL, 0644, &fd);
    if (e != ERR_OK)
        return e;
    e = io_fs_write(fs, fd, text, 0);
    if (e == ERR_OK)
        e = io_fs_fsync(fs, fd);
    enum err closed = io_fs_close(fs, fd);
    return e == ERR_OK ? closed : e;
}

/* Writes the empty incremental file and the manifest. */
static enum err write_incr_and_manifest(const char *dir, const char *name) {
    char path[AOF_FILE_PATH_MAX];
    struct buf manifest;
    buf_init(&manifest);
    buf_printf(&manifest, "file %s.1.base.rdb seq 1 type b\nfile %s.1.incr.aof seq 1 type i\n", name, name);
    snprintf(path, sizeof path, "%s/%s.1.incr.aof", dir, name);
    enum err e = write_file(path, BYTES_NONE);
    snprintf(path, sizeof path, "%s/%s.manifest", dir, name);
    if (e == ERR_OK)
        e = write_file(path, buf_bytes(&manifest));
    buf_deinit(&manifest);
    return e == ERR_OK ? io_fs_sync_dir(io_system_fs(), dir) : e;
}

static int export_aof(struct config *config, char *program, const char *dir) {
    char path[AOF_FILE_PATH_MAX];
    enum err e = io_fs_mkdir(io_system_fs(), dir);
    if (e != ERR_OK) {
        fprintf(stderr, "Can't create the directory '%s': %s\n", dir, err_explain(e));
        return 1;
    }
    snprintf(path, sizeof path, "%s/%s.1.base.rdb", dir, config_aof(config)->appendfilename);
    if (export_with(config, program, path) != 0)
        return 1;
    e = write_incr_and_manifest(dir, config_aof(config)->appendfilename);
    if (e != ERR_OK)
        fprintf(stderr, "The files in %s could not be written: %s\n", dir, err_explain(e));
    return e != ERR_OK;
}

static int export_to(int argc, char **argv,
                     int (*run)(struct config *config, char *program, const char *path)) {
    struct config config;
    char path[PATH_MAX];
    int code = 1;
    config_init_defaults(&config);
    if (!make_absolute(argv[2], path, sizeof path))
        fprintf(stderr, "The path is too long, or the working directory no longer exists\n");
    else if (tool_read_options(argc, argv, &config))
        code = run(&config, argv[0], path);
    config_deinit(&config);
    return code;
}

int tool_export_rdb(int argc, char **argv) {
    return export_to(argc, argv, export_with);
}

int tool_export_aof(int argc, char **argv) {
    return export_to(argc, argv, export_aof);
}
