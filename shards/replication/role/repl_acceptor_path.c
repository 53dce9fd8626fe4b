/* repl_acceptor_path.c: a node's identity belongs to its data, so the state file is named after dbfilename.
 *
 * That name survives a change of the port, and differs between servers that share a directory for their snapshots.
 * Servers without snapshots may share both. The first of them locks the name. Each of the others uses the name of
 * 0.1.0, which has the port, and keeps it for as long as the first one's file exists. */
#include "shards/replication/role/repl_acceptor_path.h"

#include "core/base/digest/crc64.h"
#include "core/config/sections/snapshots.h"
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

void repl_acceptor_path__open(const struct server *server, struct repl_acceptor_path *path_out) {
    struct io_fs *fs = server->fs;
    char by_port[sizeof "witness-65535.state"];
    snprintf(by_port, sizeof by_port, "witness-%u.state", (uint16_t)config_replication_port(server->config));
    snprintf(path_out->name, sizeof path_out->name, "group-%.200s.state",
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
