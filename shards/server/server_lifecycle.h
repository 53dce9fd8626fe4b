/* server_lifecycle.h: creates, runs and frees a server. */
#pragma once

#include <stddef.h>

struct config;
struct server;
struct shard;

/* Makes shards and their engines from the configuration (borrowed until server_free); no thread runs yet. NULL: `why`
 * says what is wrong. */
struct server *server_new(struct config *config, const char *executable, char *why, size_t why_size);

void server_free(struct server *server);

/* Starts the shards' threads, recovers the data, opens the listeners, and returns when the server has been stopped. The
 * value is the exit code of the process. */
int server_run(struct server *server);

/* The orderly end of a shard that has run: first no clients, then no messages, then no io. Waits for the other
 * shards. */
void server_end_shard(struct shard *shard);

/* The body of the shard's thread: opens its io, runs turns until it is told to stop, closes everything. */
void *server_shard_main(void *shard);
