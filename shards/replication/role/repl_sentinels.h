/* repl_sentinels.h: what a data node knows of its sentinels. Thread: any shard.
 *
 *   REPLCONF FORECAST refusal   from a sentinel: why a failover would not succeed now; otherwise empty
 *   REPLCONF SUPERVISE yes      from a sentinel that hears a majority: for 5 seconds, this node is the primary
 *   REPLCONF SUPERVISE members  likewise, and a node that the sentinel watches with it has a membership */
#pragma once

#include "core/base/buf.h"

#include <pthread.h>

struct conn;
struct exec;
struct server;
struct shard;

struct repl_sentinels {
    _Atomic int64_t supervised_until_ms; /* the end of the latest SUPERVISE; it orders no other memory */
    _Atomic int64_t members_until_ms;    /* the end of the latest SUPERVISE members */
    pthread_mutex_t mutex;               /* guards the rest, which is the latest forecast */
    uint64_t conn_id;                    /* of its sender */
    int64_t until_ms;
    struct buf refusal; /* empty: a failover is possible; may be truncated */
};

/* True if the user of this connection of the shard may run the command that has these three words. */
bool repl_sentinels__may_run(const struct shard *shard, const struct conn *conn, const char *const *words);

/* True if the user of this connection of the shard could promote a replica. Only such a client is believed to be a
 * sentinel. The permission for REPLCONF is not enough, because every replica has it. */
bool repl_sentinels__may_promote(const struct shard *shard, const struct conn *conn);

/* True if the running command comes from a connection with the name that Basalt's sentinels use. */
bool repl_sentinels_is_caller(const struct shard *shard);

/* True if a sentinel on this shard has subscribed to SENTINEL_HANDOVER_CHANNEL. On the shard's own thread. */
bool repl_sentinels__offer_handover(const struct shard *shard);

/* Returns false, without a reply, unless the command is one of those above. */
bool repl_sentinels__command(struct exec *x);

/* On shard 0: true if a Basalt sentinel has sent a forecast recently. */
bool repl_sentinels__are_watching(const struct server *server);

/* On shard 0: appends INFO's lines with the forecast, if a sentinel has sent one recently. */
void repl_sentinels_describe(const struct server *server, struct buf *text);
