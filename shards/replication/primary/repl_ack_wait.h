/* repl_ack_wait.h: makes work outside the keyspace wait for the replicas, as a write does.
 *
 * A wait puts a command into the replication stream, behind every write that has run so far. It ends when
 * min-replicas-to-ack replicas have acknowledged that command. So those writes are safe, and this server was still the
 * primary after the wait began. Without the setting, a wait ends once its command is in the stream.
 *
 * Thread: shard 0's own. */
#pragma once

#include "core/base/bytes.h"

#include <stdint.h>

struct shard;

/* A wait that has not begun is all zero. It holds no resources, so it may be abandoned at any time. */
struct repl_ack_wait {
    uint64_t first_round; /* identifies the stream */
    uint64_t round;       /* holds the last of the earlier writes */
    int64_t offset;       /* the end of the command; 0: it is not in the stream yet */
};

/* Advances the wait, and returns true once it has ended. Call it in each event loop iteration until then, with the
 * same `slot_record` (cluster/gossip/moves.c). If that is empty, the command is a PING. On a replica it never ends. */
bool repl_ack_wait_poll(struct shard *shard, struct repl_ack_wait *wait, struct bytes slot_record);
