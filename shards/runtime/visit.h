/* visit.h: looking after a shard that was sent something while it may sleep. */
#pragma once

struct shard;

/* `target` was sent a message by the caller's thread, which acts as `shard`. If the target sleeps: runs its inbox on
 * its behalf (or, with visiting off, wakes its thread). */
void visit(struct shard *shard, struct shard *target);

/* The same where what was sent may take long: wakes the target's own thread, and nobody visits until that is up. */
void visit_wake(struct shard *shard, struct shard *target);

/* The shard's own thread has its baton again, and will look at its inbox next. */
void visit_wake_ack(struct shard *shard);

/* The caller has acted for `target` and is about to put its baton down: takes over looking after those whom the
 * target has sent something, and notes what its own thread must do. */
void visit_finish(struct shard *shard, struct shard *target);

/* Wakes the target's own thread if a visitor left it work that only the thread can do. */
void visit_wake_owner(struct shard *shard, struct shard *target);
