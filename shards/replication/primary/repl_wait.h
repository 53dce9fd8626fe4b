/* repl_wait.h: asks the replicas for acknowledgements, and brings those to the clients in WAIT and WAITAOF. */
#pragma once

#include <stdint.h>

struct blocked_client;
struct server;
struct shard;

/* ---- shard 0 ---- */

/* Requests acknowledgements, and passes them to the shards that wait. */
void repl_wait_publish(struct shard *shard);

/* Appends GETACK to the stream. */
void repl_wait_request_acks(struct server *server);

/* Appends GETACK to the stream, unless one follows the last write already or the stream is another server's. */
void repl_wait__need_acks(struct server *server);

/* The number of replicas that have applied, or fsynced, all writes that have an offset. */
int64_t repl_wait__count_current(const struct server *server, bool needs_fsync);

/* ---- the client's shard ---- */

/* Makes `client` wait for all writes that have been answered so far. */
void repl_wait__begin(struct shard *shard, struct blocked_client *client);

/* The number of replicas that have applied, or fsynced, those writes; -1 while their offset is unknown. */
int64_t repl_wait__count(const struct shard *shard, const struct blocked_client *client, bool needs_fsync);

/* The number of replicas that were online when this shard last got their acknowledgements. */
int64_t repl_wait__count_online(const struct shard *shard);

/* Like repl_wait__count, for all writes so far and without waiting. The caller holds every baton. */
int64_t repl_wait__count_now(const struct server *server, bool needs_fsync);

/* Ends the shard's subscription if no client waits. */
void repl_wait_run(struct shard *shard);
