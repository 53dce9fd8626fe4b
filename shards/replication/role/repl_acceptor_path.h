/* repl_acceptor_path.h: which file in `dir` is this node's state file (cluster/acceptor/acceptor_file.h).
 *
 * Calls block. Thread: the holder of shard 0's baton. */
#pragma once

#include <limits.h>

struct server;

struct repl_acceptor_path {
    char name[NAME_MAX + 1];
    int lock; /* keeps other servers from using the name; -1: none */
};

/* Chooses the name, and reserves it until repl_acceptor_path__close. The file need not exist. */
void repl_acceptor_path__open(const struct server *server, struct repl_acceptor_path *path_out);
void repl_acceptor_path__close(struct repl_acceptor_path *path);
