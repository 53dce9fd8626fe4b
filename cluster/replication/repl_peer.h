/* repl_peer.h: what a replica announces with REPLCONF, and what it can therefore understand. Thread: any.
 *
 * Source: the handshakes of Redis 7.0.15, Redis 8.8.0 and Valkey 9.1.0. Only Valkey sends its version; Redis 8 is
 * recognized by `capa rdb-channel-repl` and Basalt by REPL_LEVEL_CAPABILITY. Servers send `capa psync2`;
 * redis-cli and RedisShake do not. */
#pragma once

#include "cluster/acceptor/acceptor.h"
#include "core/base/buf.h"
#include "core/command/repl_level.h"

enum { REPL_PEER_HOST_MAX = 256 };

#define REPL_KEEPS_DATA_CAPABILITY "keeps-data"
#define REPL_MOVED_CAPABILITY      "moved"

/* Initially all zero. */
struct repl_peer {
    char host[REPL_PEER_HOST_MAX]; /* NUL-terminated */
    int port;                      /* on which it listens */
    enum repl_level level;
    bool is_identified;         /* Valkey 8 or later, or Basalt */
    bool has_same_names;        /* set by the host: `capa names-DIGEST` has this server's repl_names_digest */
    bool needs_short_listpacks; /* Valkey 9.1 (core/rdb/rdb_listpack.h) */
    bool has_psync2;            /* expects the replication ID after +CONTINUE */
    bool is_rdb_only;           /* wants a snapshot and no stream */
    bool has_eof;               /* accepts an RDB file of unknown length */
    bool is_uncompressed;       /* prefers a file without LZF */
    enum {
        REPL_FILTER_NONE,
        REPL_FILTER_FUNCTIONS,
        REPL_FILTER_EMPTY
    } filter;         /* other than NONE: wants no keys */
    bool keeps_data;  /* it has this server's earlier data, and a failover could promote it */
    bool has_moved;   /* it is a member of a group whose primary had another address */
    bool is_fetching; /* it is a candidate, to which this server has answered as a source */
    struct acceptor_ticket ticket;
};

/* Applies one REPLCONF option other than ACK, FACK and GETACK. On failure appends the error reply's text. */
bool repl_peer_configure(struct repl_peer *peer, struct bytes option, struct bytes value,
                         struct buf *error) ATTR_MUST_USE;

/* Copies the host from a connection's address, which is "host:port" or "[host]:port". */
void repl_peer_copy_host(const char *address, char *host_out, size_t size);

/* The newest RDB version that the keys of a snapshot for this level may need. */
unsigned repl_peer_data_version(enum repl_level level);

/* The version in the header of a full sync for this level. For Basalt, which reads all types under any header, it is
 * that of Redis 8.8, so that older servers can load the replica's file unless the data is newer. */
unsigned repl_peer_rdb_version(enum repl_level level);

/* A sentence for the log that says what a replica of this level cannot receive, and what to do.
 * `needs_8_12`: the data or the stream has something of REPL_LEVEL_REDIS_8_12. */
const char *repl_peer_limitation(enum repl_level level, bool needs_8_12);
