/* gossip_internal.h: the state that the bus thread and the shards share.
 *
 *   I1  `mutex` is never held while waiting for the disk, the network or a shard. `queue_mutex` may be taken under it.
 *   I2  applied_version <= saved_version <= gossip_version. The shards and other nodes see only saved versions.
 *   I3  a CLUSTER command is answered once the version that it saw is applied, so the client's next command sees it.
 *   I4  from a transaction's first change to its end, the bus thread only saves. Otherwise a heartbeat could reassign
 *       a slot between the DELSLOTS and ADDSLOTS of `redis-cli --cluster fix`.
 *   I5  writes wait from when the bus thread learns that this primary is a replica until the shards do, which a stuck
 *       script or disk can delay. The full sync would lose them. */
#pragma once

#include "cluster/gossip/gossip.h"
#include "core/base/dynarray.h"
#include "net/listener.h"
#include "net/outbound.h"
#include "shards/gossip/gossip_file.h"
#include "shards/gossip/gossip_host.h"
#include "shards/runtime/resolver.h"
#include "shards/runtime/server.h"

#include <limits.h>

/* What the shards must do to reach a version. */
struct gossip_update {
    uint64_t version; /* 0: nothing */
    struct gossip_role role;
    struct cluster_view *view; /* owned; NULL once it is passed to the shards */
    struct slot_set lost;
};

/* A node's cluster-announce-ip that is a hostname. The bus thread asks, and shard 0 resolves. */
struct gossip_name {
    char host[BUS_IP_SIZE], ip[BUS_IP_SIZE];
    int64_t wanted_ms;
};

enum gossip_bus_state { GOSSIP_BUS_LOADING, GOSSIP_BUS_JOINED, GOSSIP_BUS_STOPPED };

struct gossip_host {
    /* Constant while the bus thread runs. */
    struct server *server;
    int bus_port;
    int64_t clock_offset_ms;
    struct io_worker *worker;
    struct link task;

    pthread_mutex_t mutex;
    pthread_cond_t changed; /* state, saved_version, is_in_transaction, or a transaction's change */
    struct gossip *gossip;
    enum gossip_bus_state state;
    uint64_t saved_version, applied_version;
    struct gossip_update saved;                /* not yet taken by shard 0 */
    struct link waiting;                       /* struct gossip_call, by version */
    struct DYNARRAY(struct gossip_name) names; /* the hostnames that the bus thread has asked for */
    char source_ip[BUS_IP_SIZE];
    bool is_tls; /* tls-cluster */
    char dir[PATH_MAX];

    pthread_mutex_t queue_mutex;
    struct io *sleeping_io; /* the bus thread's, if nobody has woken it since it last took `published` */
    struct buf published;   /* messages for other nodes */

    atomic_bool is_in_transaction;         /* I4; written under `mutex`, by a holder of shard 0's baton */
    atomic_bool has_news;                  /* for shard 0 */
    atomic_int_fast64_t saving_ms;         /* when the running save began; 0: none */
    atomic_uint_fast64_t demoting_version; /* I5; unless 0, it has paused writes */
    atomic_size_t dropped_count;           /* messages, since the last warning */
    atomic_size_t undelivered_bytes;       /* of messages in the shards' inboxes */

    /* The bus thread. */
    struct gossip_file file;
    struct outbound_set sockets;
    struct listener listeners[LISTENERS_MAX];
    unsigned listener_count;
    struct buf deliveries[SHARDS_MAX]; /* messages received in this iteration */
    struct buf forwarding;             /* taken from `published`; changed under `mutex` */
    size_t forwarded_bytes;
    int64_t warned_ms;

    /* The holder of shard 0's baton. */
    struct gossip_update applying;
    uint64_t role_serial; /* of the role that replication was last given */
    unsigned busy_count;  /* view installations and key counts in flight */
    bool was_link_up;     /* at any time since the last report, in this role */
    bool is_stopped;
    struct resolver resolver;
};

/* ---- gossip_host.c: any thread ---- */

int64_t gossip_host__now_ms(const struct gossip_host *host);

/* Takes `mutex` and updates the state machine's clock. */
struct gossip *gossip_host__lock(struct gossip_host *host);
void gossip_host__unlock(struct gossip_host *host);

/* Makes the bus thread start another iteration. */
void gossip_host__wake(struct gossip_host *host);

/* The address that a replica connects to. */
static inline const char *gossip_role_host(const struct gossip_role *role) {
    return role->is_replica && !role->primary.ip[0] ? "0.0.0.0" : role->primary.ip;
}

/* ---- gossip_bus.c ---- */

extern const struct gossip_env gossip_bus__env;

/* The bus thread, as an io_worker task. */
void gossip_bus__main(void *host, struct link *task);

/* ---- gossip_pubsub.c: the bus thread ---- */

/* gossip_env.deliver. gossip_pubsub__post sends the collected messages to the shards, without `mutex`. */
void gossip_pubsub__deliver(void *host, const struct gossip_message *message);
void gossip_pubsub__post(struct gossip_host *host);

/* Under `mutex`: passes the shards' messages to the state machine, and asks to be woken again. */
void gossip_pubsub__forward(struct gossip_host *host);

/* ---- cmd_cluster.c: shard 0, without `mutex` ---- */

/* Records that a version is applied, and answers the commands that waited for it. */
void cmd_cluster__release(struct shard *shard, uint64_t version);
