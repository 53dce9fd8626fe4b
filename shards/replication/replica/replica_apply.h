/* replica_apply.h: applies the commands that arrive on the link. Thread: shard 0's own, unless noted. */
#pragma once

struct replica;
struct shard;

/* Create and free replica->conn. The second requires replica_apply_is_idle. */
void replica_apply__begin(struct shard *shard);
void replica_apply__end(struct shard *shard);

/* Routes the commands that the link has received. */
void replica_apply_run(struct shard *shard);

/* Advances the offset over the commands that have been answered. */
void replica_apply__collect(struct shard *shard);

/* True if replica_apply_run would make progress. */
bool replica_apply__can_route(struct shard *shard);

/* True if the data is exactly that of the backlog's end. */
bool replica_apply_is_idle(const struct replica *replica);

/* See replication_has_replies. On any shard. */
bool replica_apply_has_replies(const struct shard *shard);

/* Call when a link has ended. Clears replica->has_synced_keys a little later, if the server has no keys. */
void replica_apply__check_keys(struct shard *shard);
