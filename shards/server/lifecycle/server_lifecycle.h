/* server_lifecycle.h: creates, runs and frees a server. */
#pragma once

#include "core/base/shard_set.h"

#include <stdatomic.h>
#include <stddef.h>

struct command_names;
struct config;
struct server;
struct shard;

/* How far the shards have got in starting and stopping. Private to server_lifecycle.c. server->start_mutex guards the
 * first three fields. */
struct server_lifecycle {
    unsigned started;            /* shards whose event loop is open */
    unsigned failed;             /* shards that could not start */
    bool may_serve;              /* all shard threads have opened their event loop or failed, and may go on */
    atomic_bool has_fallen_back; /* a shard uses epoll because it could not use io_uring */
    atomic_uint shards_without_clients;  /* shards that have reached the first wait of server_end_shard */
    atomic_uint shards_without_messages; /* shards that have reached the second wait of server_end_shard */
    struct heap *heaps[SHARDS_MAX];      /* freed last: any object may have blocks of any heap */
    int parent_fd;                       /* see server_run */
};

/* Gives the command names that result from the configuration's rename-command lines or from Sentinel mode; *names_out
 * is NULL if there are none. The caller frees them even on failure, which is reported on standard error. */
bool server_rename_commands(const struct config *config, struct command_names **names_out);

/* Gives a server without shards. Borrows `config` until server_free. On failure: NULL, and the reason in `why`. */
struct server *server_new_empty(struct config *config, const char *executable, char *why, size_t why_size);

/* Creates each shard of an empty server in its own heap, on the CPU that server->cpus gives it. Precedes server_run. */
void server_add_shards(struct server *server);

/* Like server_new_empty, with shards that have no heap. For tools and simulators, which start no threads. */
struct server *server_new(struct config *config, const char *executable, char *why, size_t why_size);

void server_free(struct server *server);

/* Starts the shards' threads, recovers the data, opens the listeners, and returns when the server has been stopped. The
 * value is the exit code of the process. `parent_fd` is -1 or from process_daemonize; that parent is released once
 * every port is open, before the data is loaded. */
int server_run(struct server *server, int parent_fd);

/* Shuts a shard down in step with the others: closes its clients, drains its messages, then closes its AOF and I/O. */
void server_end_shard(struct shard *shard);

/* The entry point of a shard's thread: opens the event loop, runs it until the server stops, and closes it. */
void *server_shard_main(void *shard);
