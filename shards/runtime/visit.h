/* visit.h: gets a possibly sleeping shard's inbox processed, by a visit (baton.h) or a wake-up. */
#pragma once

struct server;
struct shard;
struct shard_set;

/* Call after sending to `target` and then baton_fence, holding the baton of `shard`. If the target is asleep, processes
 * its inbox, or wakes it when visiting is disabled. */
void visit(struct shard *shard, struct shard *target);

/* If `target` is asleep, calls `needs_owner` under its baton, and wakes it if that returns true. The function must not
 * allocate, send messages or change a figure of INFO. */
void visit_inspect(struct shard *shard, struct shard *target, bool (*needs_owner)(struct shard *target));

/* Like visit, for work that may be slow: wakes the target's thread and prevents visits until it runs. */
void visit_wake(struct shard *shard, struct shard *target);

/* Allows visits again. The shard's own thread calls it after taking its baton and before reading its inbox. */
void visit_wake_ack(struct shard *shard);

/* Ends a visit; call it before releasing the baton of `target`. `shard` takes over the duty to notify the destinations
 * of the messages that the visit has sent. Sets wants_owner if work is left for the target's own thread. */
void visit_finish(struct shard *shard, struct shard *target);

/* Wakes the target's own thread if a visitor left it work that only the thread can do. */
void visit_wake_owner(struct shard *shard, struct shard *target);

/* Advances the clocks of `target`, which stand still while its thread sleeps. Call it after taking its baton. */
void visit_set_clocks(const struct shard *shard, struct shard *target);

/* Takes the batons of the other shards of a set that includes `shard`, waiting for each to reach its safepoint
 * (txn_global.h). The caller must hold the shard locks of the whole set. Only on the shard's own thread.
 * During a long wait it asks `gives_up`, unless that is NULL, and may then return false without any baton. */
bool visit_stop_shards(struct shard *shard, const struct shard_set *shards,
                       bool (*gives_up)(const struct server *server));

/* Releases those batons. Shards that have work are woken instead of visited, so that they do it in parallel. */
void visit_release_shards(struct shard *shard, const struct shard_set *shards);
