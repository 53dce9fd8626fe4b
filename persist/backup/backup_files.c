/* backup_files.c: the life of a backup's directory.
 *
 *   I1  The manifest gets its name last, when all else is durable, and loses it first. So a backup that has a manifest
 *       is complete.
 *   I2  The unsealed manifest exists and is locked while the other files are written or deleted. One that can be locked
 *       therefore shows an interrupted backup, and not a sealed one or that of another running server.
 *   I3  Only commands that the loader accepts are written.
 *   I4  A backup deletes only the files that it has written. All backups use the same names, so a name may by then
 *       belong to one that an operator has fetched for a restore. After a restart, the manifest's *origin* line tells
 *       the files from their copies. */
#include "persist/backup/backup_files.h"

#include "core/io/io_fs.h"
#include "core/os/runtime_file.h"
#include "core/resp/resp_write.h"
#include "persist/aof/aof_command.h"
#include "persist/aof/aof_dir.h"
#include "persist/aof/redis_files.h"
#include "persist/rdb/snapshot_frame.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>

/* Returns true if `e` is no error. */
static bool backup_check(struct backup_files *files, const char *path, enum err e) {
    if (e != ERR_OK)
        snprintf(files->error, sizeof files->error, "cannot write %.300s: %s", path, err_explain(e));
    return e == ERR_OK;
}

static bool backup_unlink(struct backup_files *files, const char *path) {
    enum err e = io_fs_unlink(files->location.fs, path);
    if (e == ERR_OK || e == ERR_NOTFOUND)
        return true;
    snprintf(files->error, sizeof files->error, "cannot delete %.300s: %s", path, err_explain(e));
    return false;
}

static void backup_note_written(struct backup_files *files) {
    for (unsigned i = 0; i < BACKUP_FILE_COUNT && files->is_owner; i++)
        if (files->fds[i] >= 0)
            (void)!io_fs_fstat(files->location.fs, files->fds[i], &files->written[i]);
}

/* True if `path` names another file than the one that backup_note_written has seen (I4). */
static bool backup_is_foreign(const struct backup_files *files, enum backup_file file, const char *path) {
    struct stat now;
    return io_fs_stat(files->location.fs, path, &now) == ERR_OK &&
           !runtime_file_is_same(&now, &files->written[file]);
}

static bool backup_unlink_own(struct backup_files *files, enum backup_file file, const char *path) {
    return backup_is_foreign(files, file, path) || backup_unlink(files, path);
}

static void backup_close(struct backup_files *files) {
    for (unsigned i = 0; i < BACKUP_FILE_COUNT && files->is_owner; i++) {
        if (files->fds[i] >= 0 && !(i == BACKUP_FILE_BASE && files->keeps_base_open)) {
            io_fs_drop_cache(files->location.fs, files->fds[i]);
            io_fs_close(files->location.fs, files->fds[i]);
        }
        files->fds[i] = -1;
    }
    buf_deinit(&files->stream);
    resp_parser_deinit(&files->parser);
    resp_parser_init(&files->parser);
}

/* ---- opening ---- */

/* Returns false if the paths are too long. */
static bool backup_set_paths(struct backup_files *files, uint64_t number) {
    const char *dir = files->location.dir, *name = files->location.name;
    manifest_base_path(&files->location, number, files->paths[BACKUP_FILE_BASE]);
    snprintf(files->paths[BACKUP_FILE_MANIFEST], MANIFEST_PATH_MAX, "%s/%s.manifest", dir, name);
    return snprintf(files->unsealed, MANIFEST_PATH_MAX, "%s/%s.manifest.unsealed", dir, name) <
               MANIFEST_PATH_MAX &&
           snprintf(files->paths[BACKUP_FILE_INCREMENT], MANIFEST_PATH_MAX, "%s/%s.%" PRIu64 ".incr.aof", dir,
                    name, number) < MANIFEST_PATH_MAX;
}

/* What a directory holds. */
struct backup_survey {
    const char *name;
    uint64_t number; /* of a base or an incremental file; 0: there is none */
    bool has_unsealed, has_other;
};

static void backup_on_name(void *ctx, const char *file) {
    struct backup_survey *survey = ctx;
    const char *rest =
        bytes_starts_with(bytes_cstr(file), bytes_cstr(survey->name)) ? file + strlen(survey->name) : "";
    uint64_t number = 0;
    int end = 0;
    bool is_data = sscanf(rest, ".%" SCNu64 "%n", &number, &end) == 1 && number != 0 &&
                   (strcmp(rest + end, ".base.rdb") == 0 || strcmp(rest + end, ".incr.aof") == 0);
    if (is_data && (survey->number == 0 || survey->number == number))
        survey->number = number;
    else if (strcmp(rest, ".manifest.unsealed") == 0)
        survey->has_unsealed = true;
    else if (strcmp(file, "lost+found") != 0) /* the directory may be a volume of its own */
        survey->has_other = true;
}

/* Makes this backup the owner of the directory (I2). ERR_EXISTS: the directory has other files. */
static enum err backup_claim(struct backup_files *files, struct backup_survey *survey) {
    struct io_fs *fs = files->location.fs;
    int *fd = &files->fds[BACKUP_FILE_MANIFEST];
    enum err e = io_fs_mkdir(fs, files->location.dir);
    if (e == ERR_OK || e == ERR_EXISTS)
        e = io_fs_list(fs, files->location.dir, backup_on_name, survey);
    if (survey->has_other || (survey->number != 0 && !survey->has_unsealed))
        return ERR_EXISTS;
    if (e == ERR_OK)
        e = io_fs_open(fs, files->unsealed, O_RDWR | O_CREAT | O_NOFOLLOW, 0644, fd);
    if (e != ERR_OK)
        return e;
    if (io_fs_lock(fs, *fd) == ERR_EXISTS) { /* a file system without locks gives another error */
        io_fs_close(fs, *fd);
        return ERR_EXISTS;
    }
    files->is_owner = true;
    return io_fs_sync_dir(fs, files->location.dir);
}

static bool backup_unlink_data(struct backup_files *files) {
    return backup_unlink(files, files->paths[BACKUP_FILE_BASE]) &&
           backup_unlink(files, files->paths[BACKUP_FILE_INCREMENT]);
}

static bool backup_create(struct backup_files *files, enum backup_file file) {
    const char *path = files->paths[file];
    return backup_check(
        files, path,
        io_fs_open(files->location.fs, path, O_RDWR | O_CREAT | O_EXCL, 0644, &files->fds[file]));
}

void backup_files_open(struct backup_files *files) {
    struct backup_survey survey = {.name = files->location.name};
    resp_parser_init(&files->parser);
    for (unsigned i = 0; i < BACKUP_FILE_COUNT; i++)
        files->fds[i] = -1;
    enum err e = backup_set_paths(files, files->number) ? backup_claim(files, &survey) : ERR_LIMIT;
    if (e == ERR_EXISTS) {
        snprintf(files->error, sizeof files->error,
                 "The backup directory %.300s is not empty; move or delete its files", files->location.dir);
        return;
    }
    if (!backup_check(files, files->location.dir, e) ||
        (survey.number != 0 && backup_set_paths(files, survey.number) && !backup_unlink_data(files)))
        return;
    (void)backup_set_paths(files, files->number);
    if (backup_create(files, BACKUP_FILE_BASE))
        (void)backup_create(files, BACKUP_FILE_INCREMENT);
}

/* ---- writing ---- */

void backup_files_end_base(struct backup_files *files, struct snapshot_frame *frame) {
    enum err e = snapshot_frame_write(frame, files->location.fs, files->fds[BACKUP_FILE_BASE]);
    if (backup_check(files, files->paths[BACKUP_FILE_BASE], e))
        files->base_bytes = frame->bytes;
}

/* Appends the parser's command to `out`, unless it changes no data. */
static void backup_put_command(struct backup_files *files, struct buf *out) {
    struct bytes *argv = files->parser.argv;
    struct aof_command c = {argv, files->parser.argc, files->increment_bytes + out->len, -1};
    const struct command *command = command_names_find_either(files->names, false, c.argc, argv);
    bool is_bracket = command != NULL && command->group == GROUP_TRANSACTIONS; /* MULTI or EXEC */
    if (files->names != NULL && command != NULL &&
        command != command_names_find_either(NULL, false, c.argc, argv))
        argv[0] = bytes_of(command->fullname, strcspn(command->fullname, "|"));
    if (bytes_is_word(argv[0], "replconf")) /* only for the link, and unknown to the loader */
        return;
    if (!is_bracket && aof_command_classify(&c, NULL, &command, files->error, sizeof files->error) ==
                           AOF_ACTION_IGNORE) /* I3 */
        return;
    struct resp_out resp = {.buf = out, .proto = 2};
    resp_array(&resp, (size_t)c.argc);
    for (int i = 0; i < c.argc; i++)
        resp_bulk(&resp, argv[i]);
}

void backup_files_append(struct backup_files *files) {
    struct buf out = {0};
    size_t at = 0;
    for (size_t used; at < files->stream.len && files->error[0] == '\0'; at += used) {
        enum resp_status status = aof_command_parse(
            &files->parser, bytes_of(files->stream.ptr + at, files->stream.len - at), &used);
        if (status == RESP_ERROR)
            snprintf(files->error, sizeof files->error, "the replication stream is damaged");
        if (status != RESP_COMMAND)
            break;
        backup_put_command(files, &out);
    }
    if (at != 0)
        buf_consume(&files->stream, at);
    if (out.len != 0 && files->error[0] == '\0') {
        enum err e = io_fs_write(files->location.fs, files->fds[BACKUP_FILE_INCREMENT], buf_bytes(&out),
                                 files->increment_bytes);
        if (backup_check(files, files->paths[BACKUP_FILE_INCREMENT], e))
            files->increment_bytes += out.len;
    }
    buf_deinit(&out);
}

/* ---- ending ---- */

/* Fsyncs a file, and checks that no other program has deleted, replaced or resized it. */
static bool backup_sync(struct backup_files *files, enum backup_file file, uint64_t bytes) {
    const char *path = files->paths[file];
    struct io_fs *fs = files->location.fs;
    uint64_t size;
    if (!backup_check(files, path, io_fs_size(fs, files->fds[file], &size)))
        return false;
    if (size != bytes) {
        snprintf(files->error, sizeof files->error, "another program has changed %.300s", path);
        return false;
    }
    return backup_check(files, path, io_fs_fsync(fs, files->fds[file])) &&
           aof_dir_check_name(fs, path, files->fds[file], files->error, sizeof files->error) == ERR_OK;
}

/* Appends a comment line that identifies this server and the two data files (I4). */
static void backup_put_origin(const struct backup_files *files, struct buf *text) {
    uint64_t hash = files->server_id;
    for (unsigned i = 0; i < BACKUP_FILE_MANIFEST; i++)
        hash = runtime_file_hash(files->location.fs, hash, files->paths[i]);
    buf_printf(text, "# basalt-origin %016" PRIx64 "\n", hash);
}

void backup_files_seal(struct backup_files *files) {
    struct io_fs *fs = files->location.fs;
    struct atomic_file manifest = {
        .fs = fs, .path = files->paths[BACKUP_FILE_MANIFEST], .temporary = files->unsealed};
    struct buf text = {0};
    backup_files_append(files);
    if (files->error[0] != '\0' || !backup_sync(files, BACKUP_FILE_BASE, files->base_bytes) ||
        !backup_sync(files, BACKUP_FILE_INCREMENT, files->increment_bytes))
        return;
    redis_files_put_line(&text, files->paths[BACKUP_FILE_BASE], files->number, 'b', files->base_bytes);
    redis_files_put_line(&text, files->paths[BACKUP_FILE_INCREMENT], files->number, 'i',
                         files->increment_bytes);
    backup_put_origin(files, &text);
    enum err e = io_fs_sync_dir(fs, files->location.dir);
    if (e == ERR_OK)
        e = atomic_file_sync_parent(fs, files->location.dir);
    if (e == ERR_OK)
        e = atomic_file_replace(&manifest, buf_bytes(&text)); /* I1 */
    buf_deinit(&text);
    backup_note_written(files);
    if (backup_check(files, manifest.path, e))
        backup_close(files);
}

/* ---- deleting ---- */

/* Deletes a sealed backup, all of whose files are this server's. The manifest first becomes the unsealed one, so that
 * what a crash or an error leaves can be recognized (I2). If that fails, as it may on a full disk, it is deleted. */
static void backup_remove_sealed(struct backup_files *files) {
    struct io_fs *fs = files->location.fs;
    const char *manifest = files->paths[BACKUP_FILE_MANIFEST];
    int fd;
    bool is_open = io_fs_open(fs, manifest, O_RDWR | O_NOFOLLOW, 0, &fd) == ERR_OK;
    bool is_unsealed =
        is_open && io_fs_lock(fs, fd) != ERR_EXISTS && io_fs_rename(fs, manifest, files->unsealed) == ERR_OK;
    if ((is_unsealed || backup_unlink(files, manifest)) && backup_unlink_data(files) && is_unsealed) /* I1 */
        (void)backup_unlink(files, files->unsealed);
    if (is_open)
        io_fs_close(fs, fd);
}

static bool backup_is_as_sealed(const struct backup_files *files) {
    for (unsigned i = 0; i < BACKUP_FILE_COUNT; i++)
        if (files->fds[i] >= 0 || backup_is_foreign(files, (enum backup_file)i, files->paths[i]))
            return false;
    return files->is_owner;
}

void backup_files_remove(struct backup_files *files) {
    files->error[0] = '\0';
    if (backup_is_as_sealed(files)) {
        backup_remove_sealed(files);
        return;
    }
    backup_note_written(files);
    bool is_ok = files->is_owner;
    for (int file = BACKUP_FILE_MANIFEST; file >= 0 && is_ok; file--) /* I1 */
        is_ok = backup_unlink_own(files, (enum backup_file)file, files->paths[file]);
    if (is_ok)
        (void)backup_unlink_own(files, BACKUP_FILE_MANIFEST, files->unsealed);
    backup_close(files);
}

static bool backup_has_own_manifest(const struct backup_files *files) {
    struct buf text = {0}, origin = {0};
    backup_put_origin(files, &origin);
    bool is_own = redis_files_read_manifest(&files->location, &text) == ERR_OK && text.len != 0 &&
                  memmem(text.ptr, text.len, origin.ptr, origin.len) != NULL;
    buf_deinit(&text);
    buf_deinit(&origin);
    return is_own;
}

void backup_files_remove_earlier(struct backup_files *files) {
    struct backup_survey survey = {.name = files->location.name};
    if (io_fs_list(files->location.fs, files->location.dir, backup_on_name, &survey) != ERR_OK ||
        !backup_set_paths(files, survey.number))
        return;
    if (backup_has_own_manifest(files)) {
        backup_remove_sealed(files);
    } else if (survey.has_unsealed) {
        if (backup_claim(files, &survey) == ERR_OK && backup_unlink_data(files)) /* I2 */
            (void)backup_unlink(files, files->unsealed);
        if (files->is_owner)
            io_fs_close(files->location.fs, files->fds[BACKUP_FILE_MANIFEST]);
    }
}
