/* repl_acceptor_file.c: a node's identity belongs to its data, so the state file is named after dbfilename.
 *
 * That name survives a change of the port, and differs between servers that share a directory for their snapshots.
 * Servers without snapshots may share both. The first of them locks the name. Each of the others uses a name
 * with its port, and keeps it for as long as the first one's file exists.
 *
 * A clean stop writes two more lines. The *trailer* identifies the file itself, so it is appended after the rest, and
 * may be missing.
 *
 *   position   [UPSTREAM@]REPLICATION_ID primary|replica[;PRIOR_RECORD]
 *   trailer    stopped FILE_IDENTITY ACKED_OFFSET */
#include "shards/replication/role/repl_acceptor_file.h"

#include "core/base/digest/crc64.h"
#include "core/base/num.h"
#include "core/config/sections/process.h"
#include "core/config/sections/snapshots.h"
#include "core/io/io_fs.h"
#include "core/os/whole_file.h"
#include "persist/aof/aof_files.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>

static bool lacks_file(struct io_fs *fs, const char *name) {
    int fd;
    enum err e = io_fs_open(fs, name, O_RDONLY, 0, &fd);
    if (e == ERR_OK)
        io_fs_close(fs, fd);
    return e == ERR_NOTFOUND;
}

/* Returns false if another server has the name. An AOF's lock ignores all that follows a dot, so this locks a hash. */
static bool lock_name(struct io_fs *fs, struct repl_acceptor_path *path) {
    char hash[sizeof "0123456789abcdef"], why[1];
    snprintf(hash, sizeof hash, "%" PRIx64, crc64_feed(0, path->name, strlen(path->name)));
    return aof_files_lock_existing(&(struct manifest_location){fs, ".", hash}, &path->lock, why,
                                   sizeof why) != ERR_AGAIN;
}

static const char *configured_dir(const struct server *server) {
    const char *dir = config_process(server->config)->dir;
    return dir != NULL ? dir : ".";
}

void repl_acceptor_file__open(const struct server *server, struct repl_acceptor_path *path_out) {
    struct io_fs *fs = server->fs;
    char by_port[sizeof "witness-65535.state"];
    snprintf(by_port, sizeof by_port, "witness-%u.state", (uint16_t)config_replication_port(server->config));
    snprintf(path_out->name, sizeof path_out->name, "group-%.200s.state",
             config_snapshots(server->config)->dbfilename);
    snprintf(path_out->dir, sizeof path_out->dir, "%s", configured_dir(server));
    snprintf(path_out->dbfilename, sizeof path_out->dbfilename, "%s",
             config_snapshots(server->config)->dbfilename);
    path_out->lock = -1;
    bool has_port_file = !lacks_file(fs, by_port);
    bool is_free = (!has_port_file || lacks_file(fs, path_out->name)) && lock_name(fs, path_out);
    if (is_free && (!has_port_file || io_fs_rename(fs, by_port, path_out->name) == ERR_OK))
        return;
    repl_acceptor_file__close(fs, path_out);
    snprintf(path_out->name, sizeof path_out->name, "%s", by_port);
}

void repl_acceptor_file__close(struct io_fs *fs, struct repl_acceptor_path *path) {
    if (path->lock >= 0)
        io_fs_close(fs, path->lock);
    path->lock = -1;
}

bool repl_acceptor_file__is_outdated(const struct server *server, const struct repl_acceptor_path *path) {
    return strncmp(path->dir, configured_dir(server), sizeof path->dir - 1) != 0 ||
           strncmp(path->dbfilename, config_snapshots(server->config)->dbfilename,
                   sizeof path->dbfilename - 1) != 0;
}

/* ---- writing ---- */

static void put_position(const struct repl_acceptor_stop *stop, struct buf *text) {
    if (stop->upstream.port != 0)
        buf_printf(text, "%s:%d@", stop->upstream.host, stop->upstream.port);
    buf_printf(text, "%s %s", stop->id, stop->is_replica ? "replica" : "primary");
    if (stop->prior.term != 0) {
        buf_put_char(text, ';');
        acceptor_record_put(&stop->prior, text);
    }
}

static void append_trailer(struct io_fs *fs, const struct repl_acceptor_path *path, int64_t acked_offset) {
    struct buf line = {0};
    uint64_t size;
    int fd;
    if (io_fs_open(fs, path->name, O_WRONLY, 0, &fd) != ERR_OK)
        return;
    buf_printf(&line, "stopped %" PRIu64 " %" PRId64 "\n", io_fs_identify(fs, fd), acked_offset);
    if (io_fs_size(fs, fd, &size) == ERR_OK && io_fs_write(fs, fd, buf_bytes(&line), size) == ERR_OK)
        (void)!io_fs_fsync(fs, fd);
    io_fs_close(fs, fd);
    buf_deinit(&line);
}

int repl_acceptor_file__write(struct io_fs *fs, const struct repl_acceptor_path *path,
                              const struct acceptor_file *file, const struct repl_acceptor_stop *stop) {
    struct buf position = {0}, text = {0};
    if (stop != NULL)
        put_position(stop, &position);
    acceptor_file_put(file, buf_bytes(&position), &text);
    int error = whole_file_save_state(fs, path->name, buf_bytes(&text)) ? 0 : errno;
    if (error == 0 && stop != NULL)
        append_trailer(fs, path, stop->acked_offset);
    buf_deinit(&position);
    buf_deinit(&text);
    return error;
}

/* ---- reading ---- */

/* Removes the record of an earlier term from the end of the position, and returns it. All zeros: there is none. */
static struct acceptor_record take_prior_record(struct bytes *position) {
    struct acceptor_record prior = {0};
    const char *end = position->len != 0 ? memchr(position->ptr, ';', position->len) : NULL;
    size_t len = end != NULL ? (size_t)(end - position->ptr) : 0;
    if (end != NULL && acceptor_record_parse(bytes_of(end + 1, position->len - len - 1), &prior))
        position->len = len;
    return prior;
}

/* Removes the primary's address from the start of the position, and returns it. Port 0: there is none. */
static struct acceptor_address take_upstream(struct bytes *position) {
    struct acceptor_address address = {0};
    const char *end = position->len != 0 ? memchr(position->ptr, '@', position->len) : NULL;
    size_t len = end != NULL ? (size_t)(end - position->ptr) : 0;
    if (end != NULL && acceptor_address_parse(bytes_of(position->ptr, len), &address))
        *position = bytes_of(end + 1, position->len - len - 1);
    return address;
}

static void read_position(struct bytes position, struct repl_acceptor_stop *stop) {
    stop->upstream = take_upstream(&position);
    stop->prior = take_prior_record(&position);
    if (position.len <= RUN_ID_CHARS)
        return;
    struct bytes role = bytes_of(position.ptr + RUN_ID_CHARS, position.len - RUN_ID_CHARS);
    stop->is_replica = bytes_equal(role, BYTES_LIT(" replica"));
    if (stop->is_replica || bytes_equal(role, BYTES_LIT(" primary")))
        memcpy(stop->id, position.ptr, RUN_ID_CHARS);
}

static void read_trailer(struct io_fs *fs, const struct repl_acceptor_path *path, struct bytes text,
                         struct repl_acceptor_stop *stop) {
    const size_t prefix = strlen("\nstopped ");
    const char *line = text.len != 0 ? memmem(text.ptr, text.len, "\nstopped ", prefix) : NULL;
    if (line == NULL || text.ptr[text.len - 1] != '\n')
        return;
    const char *start = line + prefix, *end = text.ptr + text.len - 1;
    const char *space = memchr(start, ' ', (size_t)(end - start));
    uint64_t identity;
    int64_t offset;
    int fd;
    if (space == NULL || !num_parse_uint(bytes_of(start, (size_t)(space - start)), &identity) ||
        !num_parse_int(bytes_of(space + 1, (size_t)(end - space - 1)), &offset) ||
        io_fs_open(fs, path->name, O_RDONLY, 0, &fd) != ERR_OK)
        return;
    stop->is_copy = identity != io_fs_identify(fs, fd);
    stop->acked_offset = offset;
    io_fs_close(fs, fd);
}

bool repl_acceptor_file__read(const struct server *server, const struct repl_acceptor_path *path,
                              struct acceptor_file *file_out, struct repl_acceptor_stop *stop_out) {
    struct bytes position = BYTES_NONE;
    struct buf text = {0};
    *file_out = (struct acceptor_file){0};
    *stop_out = (struct repl_acceptor_stop){.acked_offset = -1};
    bool is_valid = whole_file_read(server->fs, path->name, &text)
                        ? acceptor_file_parse(buf_bytes(&text), file_out, &position)
                        : errno == ENOENT;
    read_position(position, stop_out);
    read_trailer(server->fs, path, buf_bytes(&text), stop_out);
    buf_deinit(&text);
    return is_valid;
}

void repl_acceptor_file__peek(const struct server *server, struct acceptor_file *file_out,
                              struct repl_acceptor_stop *stop_out) {
    struct repl_acceptor_path path;
    repl_acceptor_file__open(server, &path);
    (void)repl_acceptor_file__read(server, &path, file_out, stop_out);
    repl_acceptor_file__close(server->fs, &path);
}
