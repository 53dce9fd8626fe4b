/* repl_introduction.h: makes a node known to sentinels that have forgotten its role.
 *
 * Sentinels find nodes only through their primary. A node whose recorded role overrides its `replicaof` does not
 * connect there, and a member does not sync with a primary that has lost its state file.
 * So until a sentinel has found it, it sends this to the primary of its configuration:
 *
 *   REPLCONF INTRODUCE host:port   the receiver passes the address on to its subscribers of SENTINEL_HELLO_CHANNEL */
#pragma once

#include "cluster/acceptor/acceptor_record.h"
#include "net/outbound.h"

struct config_list;
struct exec;
struct server;
struct shard;

/* Starts as all zeros. Whoever holds shard 0's baton may set `to.port` to 0, which ends it at the next tick. */
struct repl_introduction {
    struct acceptor_address to;
    int64_t next_at_ms;
    struct outbound_set sockets;
    struct outbound *socket;
};

/* Before the shards start, or on shard 0's thread. Does nothing if `replicaof` names no primary. */
void repl_introduction__begin(struct server *server, const struct config_list *replicaof);

/* On shard 0's thread: repeats the command if it is due. Returns false once the introduction has ended. */
bool repl_introduction__tick(struct shard *shard);

/* On any shard: runs the command, whose syntax and permissions have been checked. */
void repl_introduction__relay(struct exec *x);
