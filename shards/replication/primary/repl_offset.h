/* repl_offset.h: lets a command that shows the replication offset wait until that includes all earlier writes.
 *
 * Writes get their offsets in a later round (repl_round.h). Any number of waiters share one. */
#pragma once

#include "core/base/link.h"
#include "shards/runtime/message.h"

struct repl_offset_waiter {
    /* Called under shard 0's baton, never from repl_offset_await. It must not start a round. */
    void (*on_current)(struct shard *shard, struct repl_offset_waiter *waiter);

    /* Private. */
    struct message message;
    struct link link;
};

/* Borrows the waiter until its on_current is called. The caller holds the baton of `shard`, which may be any. */
void repl_offset_await(struct shard *shard, struct repl_offset_waiter *waiter);
