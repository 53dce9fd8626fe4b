/* server_lifecycle.h: creates, runs and frees a server. */
#pragma once

#include <stddef.h>

struct config;
struct server;
struct shard;

/* Gives a server with its shards, without starting threads. Borrows `config` until server_free. Returns NULL with
 * the reason in `why` on failure. */
struct server *server_new(struct config *config, const char *executable, char *why, size_t why_size);

void server_free(struct server *server);

/* Starts the shards' threads, recovers the data, opens the listeners, and returns when the server has been stopped. The
 * value is the exit code of the process. */
int server_run(struct server *server);

/* Shuts a shard down in step with the others: closes its clients, drains its messages, then closes its AOF and I/O. */
void server_end_shard(struct shard *shard);

/* The entry point of a shard's thread: opens the event loop, runs it until the server stops, and closes it. */
void *server_shard_main(void *shard);
