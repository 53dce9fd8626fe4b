/* repl_ack_wait.h: makes work outside the keyspace wait for the replicas, as a write does.
 *
 * A barrier puts a command into the replication stream, behind every write that has run so far. It is *passed* when
 * min-replicas-to-ack replicas have acknowledged that command. So those writes are safe, and this server was still the
 * primary after the barrier began. Without the setting, a barrier is passed once its command is in the stream.
 *
 * Thread: shard 0's own. */
#pragma once

#include "core/base/bytes.h"

#include <stdint.h>

struct shard;

/* A barrier that has not begun is all zero. It holds no resources, so it may be abandoned at any time. */
struct repl_barrier {
    uint64_t first_round; /* identifies the stream */
    uint64_t round;       /* holds the last of the earlier writes */
    int64_t offset;       /* the end of the command; 0: it is not in the stream yet */
};

/* Advances the barrier, and returns true once it is passed. Call it in each event loop iteration until then, with the
 * same `slot_record` (cluster/gossip/moves.c). If that is empty, the command is a PING. A replica passes no barrier. */
bool repl_barrier_pass(struct shard *shard, struct repl_barrier *barrier, struct bytes slot_record);
