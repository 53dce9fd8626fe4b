/* repl_acceptor_path.c: a node's identity belongs to its data, so the state file is named after dbfilename.
 *
 * That name survives a change of the port, and differs between servers that share a directory for their snapshots.
 * Servers without snapshots may share both. The first of them locks the name. Each of the others uses the name of
 * 0.1.0, which has the port, and keeps it for as long as the first one's file exists. */
#include "shards/replication/role/repl_acceptor_path.h"

#include "core/base/digest/crc64.h"
#include "core/base/num.h"
#include "core/config/sections/process.h"
#include "core/config/sections/snapshots.h"
#include "core/io/io_fs_at.h"
#include "persist/aof/aof_files.h"
#include "shards/runtime/server.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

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

void repl_acceptor_path__open(const struct server *server, struct repl_acceptor_path *path_out) {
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
    repl_acceptor_path__close(path_out);
    snprintf(path_out->name, sizeof path_out->name, "%s", by_port);
}

void repl_acceptor_path__close(struct repl_acceptor_path *path) {
    if (path->lock >= 0)
        close(path->lock);
    path->lock = -1;
}

bool repl_acceptor_path__is_outdated(const struct server *server, const struct repl_acceptor_path *path) {
    return strncmp(path->dir, configured_dir(server), sizeof path->dir - 1) != 0 ||
           strncmp(path->dbfilename, config_snapshots(server->config)->dbfilename,
                   sizeof path->dbfilename - 1) != 0;
}

/* ---- the trailer: "stopped FILE_IDENTITY ACKED_OFFSET" ---- */

struct repl_acceptor_trailer {
    bool is_copy;
    int64_t acked_offset;
};

void repl_acceptor_path__put_trailer(const struct server *server, const struct repl_acceptor_path *path,
                                     int64_t acked_offset) {
    struct buf line = {0};
    uint64_t size;
    int fd;
    if (io_fs_open(server->fs, path->name, O_WRONLY, 0, &fd) != ERR_OK)
        return;
    buf_printf(&line, "stopped %" PRIu64 " %" PRId64 "\n", io_fs_identify(server->fs, fd), acked_offset);
    if (io_fs_size(server->fs, fd, &size) == ERR_OK &&
        io_fs_write(server->fs, fd, buf_bytes(&line), size) == ERR_OK)
        (void)!io_fs_fsync(server->fs, fd);
    io_fs_close(server->fs, fd);
    buf_deinit(&line);
}

static struct repl_acceptor_trailer read_trailer(const struct server *server,
                                                 const struct repl_acceptor_path *path, struct bytes text) {
    struct repl_acceptor_trailer trailer = {.acked_offset = -1};
    const size_t prefix = strlen("\nstopped ");
    const char *line = text.len != 0 ? memmem(text.ptr, text.len, "\nstopped ", prefix) : NULL;
    if (line == NULL || text.ptr[text.len - 1] != '\n')
        return trailer;
    const char *start = line + prefix, *end = text.ptr + text.len - 1;
    const char *space = memchr(start, ' ', (size_t)(end - start));
    uint64_t identity;
    int64_t offset;
    int fd;
    if (space == NULL || !num_parse_uint(bytes_of(start, (size_t)(space - start)), &identity) ||
        !num_parse_int(bytes_of(space + 1, (size_t)(end - space - 1)), &offset) ||
        io_fs_open(server->fs, path->name, O_RDONLY, 0, &fd) != ERR_OK)
        return trailer;
    trailer = (struct repl_acceptor_trailer){identity != io_fs_identify(server->fs, fd), offset};
    io_fs_close(server->fs, fd);
    return trailer;
}

/* True if the checkpoint lacks writes that the node could acknowledge before its clean stop. */
static bool is_behind_stop(const struct acceptor_record *checkpoint, const struct acceptor_record *saved,
                           int64_t acked_offset) {
    return acked_offset >= 0 && (checkpoint->term != saved->term || checkpoint->version != saved->version ||
                                 checkpoint->offset < acked_offset);
}

bool repl_acceptor_path__check_trailer(struct server *server, const struct repl_acceptor_path *path,
                                       struct bytes text, const struct acceptor_record *saved,
                                       struct acceptor_record *checkpoint) {
    struct repl_acceptor_trailer trailer = read_trailer(server, path, text);
    if (checkpoint->term != 0 &&
        (trailer.is_copy || is_behind_stop(checkpoint, saved, trailer.acked_offset))) {
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "Removing the checkpoint, because the files are not those of the last stop. This node "
                   "takes part in failovers again once it has synced.");
        checkpoint->term = 0;
    }
    return trailer.is_copy;
}
