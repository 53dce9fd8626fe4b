/* repl_acceptor_path.h: which file in `dir` is this node's state file (cluster/acceptor/acceptor_file.h).
 *
 * Calls block. Thread: the holder of shard 0's baton. */
#pragma once

#include "cluster/acceptor/acceptor_record.h"

#include <limits.h>

struct server;

struct repl_acceptor_path {
    char name[NAME_MAX + 1];
    int lock;                                 /* keeps other servers from using the name; -1: none */
    char dir[PATH_MAX], dbfilename[PATH_MAX]; /* the settings that it was chosen for */
};

/* Chooses the name, and reserves it until repl_acceptor_path__close. The file need not exist. */
void repl_acceptor_path__open(const struct server *server, struct repl_acceptor_path *path_out);
void repl_acceptor_path__close(struct repl_acceptor_path *path);

/* True if CONFIG SET has changed `dir` or `dbfilename` since the name was chosen. Does not block. */
bool repl_acceptor_path__is_outdated(const struct server *server, const struct repl_acceptor_path *path);

/* Appends the *trailer* to the file of a clean stop. That line identifies the file itself, so it is written after the
 * rest, and may be missing. `acked_offset`: how far the node could acknowledge under the file's record, or -1. */
void repl_acceptor_path__put_trailer(const struct server *server, const struct repl_acceptor_path *path,
                                     int64_t acked_offset);

/* Returns true if the file, which has `text` and the record `saved`, is a copy. Clears the checkpoint's term then, and
 * also if the checkpoint is older than the stop. */
bool repl_acceptor_path__check_trailer(struct server *server, const struct repl_acceptor_path *path,
                                       struct bytes text, const struct acceptor_record *saved,
                                       struct acceptor_record *checkpoint);
