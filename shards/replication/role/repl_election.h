/* repl_election.h: the commands that replicas and sentinels send to this node's acceptor.
 *
 *   REPLCONF ACCEPTOR record   in a replica's handshake; the reply is "+primary record" or "+replica record"
 *   REPLCONF SOURCE record     instead, from a candidate that fetches; the reply is "+source offset record"
 *   REPLCONF INTRODUCE address see repl_introduction.h
 *   REPLCONF FENCE term        from a sentinel, as are the next two, whose result it reads in INFO's `acceptor` line
 *   REPLCONF FETCH term@host:port
 *   REPLCONF LEAD term */
#pragma once

#include "cluster/acceptor/acceptor_record.h"
#include "net/conn.h"

struct config;
struct exec;

/* Private; starts as all zeros. It belongs to the holder of shard 0's baton. */
struct repl_election {
    char local_host[CONN_ADDR_MAX]; /* at which the first replica has reached this node */
    int64_t doubt_log_at_ms;        /* the earliest time for the next line about an ignored command */
};

/* On any shard. Returns false, without a reply, unless this REPLCONF is one of the above. */
bool repl_election__command(struct exec *x);

/* The address that the node announces, as a primary and as a replica. Without replica-announce-ip, its host is
 * `local_ip`, the local address of a connection to another node. */
struct acceptor_address repl_election__own_address(const struct config *config, const char *local_ip);
