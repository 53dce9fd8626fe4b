/* gossip_internal.h: the state that the bus thread and the shards share.
 *
 * A cluster node must answer heartbeats while a shard runs a long command, or the other nodes would replace it. So the
 * cluster's state machine (cluster/gossip) has its own thread, the *bus thread*, and a mutex. The shards do not ask it
 * where a key belongs. They read an immutable *view* of the slots' owners.
 *
 * Each change of the state raises its *version*, which is first saved and then applied. For CLUSTER ADDSLOTS 5:
 *
 *   shard 0      changes the state under the mutex, and keeps the reply back        gossip_version  = 8
 *   bus thread   writes nodes.conf, and only then tells the other nodes             saved_version   = 8
 *   shard 0      installs the new view on all shards, and sets the role             applied_version = 8
 *   shard 0      sends +OK
 *
 * A change that a message from another node causes takes the same path, without the reply.
 *
 *   I1  `mutex` is never held while waiting for the disk, the network or a shard. `queue_mutex` may be taken under it.
 *   I2  Until shutdown, applied_version <= saved_version <= gossip_version. The shards and the other nodes see only
 *       saved versions.
 *   I3  A CLUSTER command is answered once the version that it saw is applied, so the client's next command sees it.
 *       SETSLOT first waits until its revision of the slot record is confirmed (gossip_record.c).
 *   I4  From a transaction's first change to its end, the bus thread only saves. Otherwise a heartbeat could reassign a
 *       slot between the DELSLOTS and ADDSLOTS of `redis-cli --cluster fix`.
 *   I5  When the bus thread learns that this primary has become a replica, writes wait until the shards know it too. A
 *       stuck script or disk can delay that, and the full sync would lose the writes accepted meanwhile. */
#pragma once

#include "cluster/gossip/gossip.h"
#include "core/base/dynarray.h"
#include "net/listener.h"
#include "shards/cluster/gossip/gossip_host.h"
#include "shards/replication/primary/repl_ack_wait.h"
#include "shards/runtime/peer.h"
#include "shards/runtime/server.h"

#include <limits.h>

/* What the shards must do to reach a version. */
struct gossip_update {
    uint64_t version; /* 0: nothing */
    struct gossip_role role;
    struct cluster_view *view; /* owned; NULL once it is passed to the shards */
    struct slot_set lost;      /* slots that now belong to another node, and whose keys must be deleted */
    uint64_t revision;         /* see gossip_moves_revision */
};

/* The slot record on its way to the replicas, or from the primary. */
struct gossip_record {
    uint64_t revision; /* of `text`, while it waits for `ack_wait`; otherwise 0 */
    struct buf text;
    struct repl_ack_wait ack_wait;
    struct buf followed;      /* the last record from the primary */
    uint64_t unsaved_version; /* the stream waits until this version is saved; 0: it does not wait */
};

/* A node's cluster-announce-ip that is a hostname. The bus thread asks, and shard 0 resolves. */
struct gossip_name {
    char host[BUS_IP_SIZE];
    struct outbound_addresses addresses;
    int64_t wanted_ms; /* when the bus thread last asked for the address */
};

/* The place of nodes.conf, and the lock that keeps two nodes from sharing it. Saving replaces the file, which would
 * lose a lock on it. So the lock is on another file, such as nodes.conf.lock. */
struct gossip_file {
    struct io_fs *fs;
    struct buf path; /* the path of nodes.conf, with a NUL */
    int lock_fd;     /* -1: none */
};

enum gossip_file_place {
    GOSSIP_FILE_LOCKED,    /* `path` is the wanted one */
    GOSSIP_FILE_UNCHANGED, /* the wanted file cannot be locked; `path` is unchanged */
    GOSSIP_FILE_TAKEN,     /* `path` is now another node's, or in a foreign directory */
};

enum gossip_bus_state { GOSSIP_BUS_LOADING, GOSSIP_BUS_JOINED, GOSSIP_BUS_STOPPED };

struct gossip_host {
    /* Constant while the bus thread runs. */
    struct server *server;
    int bus_port;
    int64_t clock_offset_ms; /* from CLOCK_BOOTTIME to the Unix time, as of start-up */
    struct io_worker *worker;
    struct link task;

    /* `mutex` guards this group of fields. */
    pthread_mutex_t mutex;
    /* Signalled when `state`, saved_version or is_in_transaction changes, and after a transaction's change. */
    pthread_cond_t changed;
    struct gossip *gossip;
    enum gossip_bus_state state;
    uint64_t saved_version, applied_version;
    struct gossip_update saved;                /* not yet taken by shard 0 */
    struct link waiting;                       /* the replies that wait for I3 (struct gossip_call) */
    struct DYNARRAY(struct gossip_name) names; /* the hostnames that the bus thread has asked for */
    struct peer any_node;                      /* the settings of new links, without a host and port */
    char dir[PATH_MAX];

    /* `queue_mutex` guards this group of fields. */
    pthread_mutex_t queue_mutex;
    /* The bus thread's event loop, unless that has been woken since it last took `published`; else NULL. */
    struct io *sleeping_io;
    struct buf published; /* messages for other nodes */

    atomic_bool is_in_transaction;         /* I4; written under `mutex`, by a holder of shard 0's baton */
    atomic_bool has_news;                  /* shard 0 should report its progress and take `saved` */
    atomic_int_fast64_t saving_ms;         /* when the running save began; 0: none */
    atomic_uint_fast64_t demoting_version; /* I5: the version for which writes are paused; 0: none */
    atomic_size_t dropped_count;           /* Pub/Sub messages dropped since the last warning */
    atomic_size_t undelivered_bytes;       /* of the Pub/Sub messages in the shards' inboxes */
    _Atomic uint64_t lifted[SHARDS_MAX];   /* each shard's last embargo on the bus that is lifted */

    /* These fields belong to the bus thread. */
    struct gossip_file file;
    struct outbound_set sockets;
    struct listener listeners[LISTENERS_MAX];
    unsigned listener_count;
    struct buf deliveries[SHARDS_MAX]; /* messages received in this iteration */
    struct buf forwarding;             /* taken from `published`; changed under `mutex` */
    size_t forwarded_bytes;
    int64_t warned_ms;

    /* These fields belong to the holder of shard 0's baton. */
    struct gossip_update applying; /* taken from `saved`, and not fully applied yet */
    uint64_t role_serial;          /* of the role that replication was last given */
    unsigned busy_count;           /* view installations and key counts in flight */
    bool was_link_up;              /* the replication link has been up since the last report, in this role */
    bool is_handing_over;          /* the state machine has a request to hand over */
    bool is_stopped;
    struct gossip_record record;
    unsigned unconfirmed_count; /* the replies in `waiting` that wait for a revision */
    struct resolver resolver;
};

/* ---- gossip_host.c: any thread ---- */

/* The state machine's clock. It starts at the Unix time, never jumps, and advances while the machine is suspended. */
int64_t gossip_host__now_ms(const struct gossip_host *host);

/* Takes `mutex` and updates the state machine's clock. */
struct gossip *gossip_host__lock(struct gossip_host *host);
void gossip_host__unlock(struct gossip_host *host);

/* Makes the bus thread start another iteration. */
void gossip_host__wake(struct gossip_host *host);
void gossip_host__unlock_and_wake(struct gossip_host *host);

/* Locks the file `name` for this node, and releases the earlier lock. A relative name is looked up in `dir`, the value
 * of that directive (workdir.h). Unless the result is GOSSIP_FILE_LOCKED, appends the reason to `error_out`.
 * It blocks. Only the main thread calls it at start-up, and only the bus thread later. */
enum gossip_file_place gossip_file_lock(struct gossip_file *file, const char *dir, const char *name,
                                        struct buf *error_out);

/* The address that a replica connects to. */
static inline const char *gossip_role_host(const struct gossip_role *role) {
    return role->is_replica && !role->primary.ip[0] ? "0.0.0.0" : role->primary.ip;
}

/* ---- gossip_bus.c ---- */

extern const struct gossip_env gossip_bus__env;

/* The bus thread, as an io_worker task. */
void gossip_bus__main(void *host, struct link *task);

/* ---- gossip_pubsub.c: the bus thread ---- */

/* gossip_env.deliver: copies a message from another node for each shard that may have subscribers. */
void gossip_pubsub__deliver(void *host, const struct gossip_message *message);
/* Sends the messages that gossip_pubsub__deliver has collected to the shards. Call it without `mutex`. */
void gossip_pubsub__post(struct gossip_host *host);

/* Under `mutex`: passes the shards' messages to the state machine, and asks to be woken again. */
void gossip_pubsub__forward(struct gossip_host *host);

/* ---- gossip_record.c: shard 0, without `mutex` ---- */

/* Call with the revision of each version that has been applied. */
void gossip_record__begin(struct gossip_host *host, uint64_t revision);

/* Once per event loop iteration. */
void gossip_record__run(struct shard *shard, struct gossip_host *host);

/* ---- cmd_cluster.c: shard 0, without `mutex` ---- */

/* Lets the commands that waited for this revision, or an earlier one, wait for the version that it has led to. */
void cmd_cluster__note_confirmed(struct shard *shard, uint64_t revision);

/* Ends the wait for a revision, for the commands up to `version` and for those that have reached
 * min-replicas-ack-timeout. */
void cmd_cluster__give_up(struct shard *shard, uint64_t version);

/* Records that a version is applied, and answers the commands that waited for it. */
void cmd_cluster__release(struct shard *shard, uint64_t version);
