/* repl_acceptor_file.h: names, reads and writes this node's state file (cluster/acceptor/acceptor_file.h).
 *
 * Calls block. Thread: the holder of shard 0's baton. */
#pragma once

#include "cluster/acceptor/acceptor_file.h"
#include "shards/runtime/server.h"

#include <limits.h>

struct repl_acceptor_path {
    char name[NAME_MAX + 1];
    int lock;                                 /* keeps other servers from using the name; -1: none */
    char dir[PATH_MAX], dbfilename[PATH_MAX]; /* the settings that it was chosen for */
};

/* Chooses the name, and reserves it until repl_acceptor_file__close. The file need not exist. */
void repl_acceptor_file__open(const struct server *server, struct repl_acceptor_path *path_out);
void repl_acceptor_file__close(struct io_fs *fs, struct repl_acceptor_path *path);

/* True if CONFIG SET has changed `dir` or `dbfilename` since the name was chosen. Does not block. */
bool repl_acceptor_file__is_outdated(const struct server *server, const struct repl_acceptor_path *path);

/* What a clean stop adds to the file. */
struct repl_acceptor_stop {
    char id[RUN_ID_CHARS +
            1]; /* the replication ID for which the file's term is valid; empty: no clean stop */
    bool is_replica;
    struct acceptor_address
        upstream;                 /* the primary, if the configuration file names none; otherwise port 0 */
    struct acceptor_record prior; /* see acceptor_find_prior; term 0: none */
    int64_t acked_offset;         /* how far the node could acknowledge under the file's record, or -1 */
    bool is_copy;                 /* set by reading: the file is not the one that the stop has written */
};

/* Returns false if the file is unreadable or damaged. Such a file, like a missing one, has no record and no stop. */
bool repl_acceptor_file__read(const struct server *server, const struct repl_acceptor_path *path,
                              struct acceptor_file *file_out, struct repl_acceptor_stop *stop_out);

/* Like repl_acceptor_file__read, for a server that has not opened its file. */
void repl_acceptor_file__peek(const struct server *server, struct acceptor_file *file_out,
                              struct repl_acceptor_stop *stop_out);

/* Replaces the file, on any thread. `stop` is NULL while the node runs. Returns 0 or an errno value. */
int repl_acceptor_file__write(struct io_fs *fs, const struct repl_acceptor_path *path,
                              const struct acceptor_file *file, const struct repl_acceptor_stop *stop);
