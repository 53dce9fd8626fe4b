/* gossip.h: membership, failure detection, slot ownership and failover of Redis Cluster, as a deterministic state
 * machine. It interoperates with nodes of Redis and Valkey.
 *
 * The host repeats these steps:
 *   1. gossip_set_clock, then any inputs: bytes from bus links, commands, gossip_tick.
 *   2. gossip_flush, which passes the output to gossip_env.
 *   3. If gossip_version has changed, it makes gossip_export durable. Only then may that output reach the network, and
 *      gossip_role and gossip_view take effect.
 *
 * Thread: one at a time. gossip_env must not call back. Arguments are borrowed for the call unless stated otherwise. */
#pragma once

#include "cluster/acceptor/acceptor.h"
#include "cluster/gossip/bus.h"
#include "cluster/view/cluster_view.h"
#include "cluster/view/slot_change.h"
#include "core/command/command.h"
#include "core/config/config.h"
#include "core/resp/resp_write.h"

struct gossip;
struct gossip_link;

/* A message of PUBLISH or SPUBLISH. */
struct gossip_message {
    bool is_sharded;
    struct bytes channel, payload;
};

struct gossip_env {
    /* Only gossip_tick, gossip_flush and gossip_disconnect call the socket functions. */

    /* Starts connecting to the bus port and gives a handle; NULL on failure. `ip` may be a hostname. Until `close`, the
     * host reports input with gossip_link_receive and failure with gossip_link_close. */
    void *(*connect)(void *ctx, struct gossip_link *link, const struct bus_address *to);
    /* Copies the data, which may be empty, and returns how many bytes the socket has still to send. */
    size_t (*send)(void *ctx, void *socket, struct bytes data);
    /* Closes the socket, and takes the handle. */
    void (*close)(void *ctx, void *socket);

    /* Passes another node's message to the local subscribers. Only gossip_link_receive calls it. */
    void (*deliver)(void *ctx, const struct gossip_message *message);
    void (*log)(void *ctx, enum loglevel level, const char *text);
};

struct gossip_options {
    const struct gossip_env *env; /* borrowed, like ctx, for the lifetime */
    void *ctx;
    uint64_t seed;      /* of IDs and all random choices */
    const char *secret; /* BUS_ID_CHARS unpredictable hex digits */
    uint16_t bus_port;  /* where the host listens */
    bool is_tls;        /* tls-cluster, until gossip_configure */
    int64_t now_ms;     /* both clocks start here, at the Unix time */
};

/* Gives a primary without slots that knows no other node. Call gossip_load, if there is a file, and then
 * gossip_configure.  */
struct gossip *gossip_new(const struct gossip_options *options);
void gossip_free(struct gossip *g);

/* Closes all bus links at once, as gossip_free does. */
void gossip_disconnect(struct gossip *g);

/* Makes this primary hand its slots to a replica that has reached `offset`; -1 withdraws the
 * request. Writes must be paused. Repeat the call until the role changes. Returns false once the handover has been
 * given up. */
bool gossip_handover_request(struct gossip *g, int64_t offset);

/* Announces that this primary has failed, just before it stops. Returns false, and sends nothing, if it has no slots or
 * no replica that could take them. */
bool gossip_resign(struct gossip *g);

/* Reads a nodes.conf of Basalt, Redis or Valkey. False: the reason is appended, and `g` must be freed. */
bool gossip_load(struct gossip *g, struct bytes text, struct buf *error_out);

/* ---- inputs ---- */

/* Copies the directives that it uses. */
void gossip_configure(struct gossip *g, const struct config *config);

/* now_ms is monotonic and drives the timers. wall_ms is the Unix time, for packets and replies. */
void gossip_set_clock(struct gossip *g, int64_t now_ms, int64_t wall_ms);

/* Takes an accepted socket and returns its bus link. */
struct gossip_link *gossip_link_accept(struct gossip *g, void *socket, const char *peer_ip,
                                       const char *local_ip);

/* Handles bytes from a bus link, split anywhere. A malformed packet is logged and closes the bus link. */
void gossip_link_receive(struct gossip_link *link, struct bytes data);

/* Ignores further input; gossip_flush closes the socket and frees the bus link. Accepts NULL and closed bus links. */
void gossip_link_close(struct gossip_link *link);

/* Sends a message to all other nodes, or to those of this node's shard. */
void gossip_publish(struct gossip *g, const struct gossip_message *message);

/* The state of the data, which the host reports about once per tick. */
struct gossip_progress {
    /* The gossip_role.serial that the host has reached; a report for an earlier role is ignored. */
    uint64_t role_serial;
    int64_t offset;   /* in the replication stream */
    bool is_complete; /* a replica's data is that of `offset`: it has neither diverged nor begun to load */
    int64_t link_idle_ms; /* since a replica last received data; -1: the replication link is down */
    struct acceptor_record acceptor;
    bool has_stock_primary; /* the replication link is up, and leads to Redis or Valkey */
    bool has_save_error;    /* the acceptor cannot save its state file */
    bool
        has_former_data; /* the primary has restarted empty, and has refused to replace this replica's data */
};

void gossip_report(struct gossip *g, const struct gossip_progress *progress);

/* Why this node cannot serve. It is *unfit* if one of the first three fields is set, and else
 * *fit*. */
struct gossip_fitness {
    bool is_failing;  /* the node refuses writes */
    int64_t stuck_ms; /* for how long one operation has kept it from serving */
    bool has_stopped; /* as a replica, it does not apply its primary's writes */
    bool
        is_superseded; /* as a primary it may lack acknowledged writes, so it is failing, but it can still vote */
    bool is_stopping; /* it is shutting down, so its primary does not hand over to it */
};

/* Runs all timers. Call it every gossip_tick_ms, which any input may change, from a thread that no shard can delay. A
 * primary that stays unfit for the node timeout resigns, and an unfit replica lets its siblings go first. */
void gossip_tick(struct gossip *g, struct gossip_fitness fitness);
int gossip_tick_ms(const struct gossip *g);

/* Changes the slot record (moves.c) for an atomic slot migration, and returns the revision that has the change.
 * Returns 0 on a replica, for a PAUSE of slots that are not this node's alone, and for a RENOUNCE of slots that are not
 * the peer's alone. */
uint64_t gossip_change_slots(struct gossip *g, const struct slot_change *change);

/* The revision of the slot record that waits to be confirmed; 0 if none does, and on a replica. Once it is saved, the
 * host writes the text of gossip_moves_put_record to the replication stream. When min-replicas-to-ack replicas have
 * acknowledged that, it calls gossip_moves_confirm, which returns false if a later revision has replaced it. */
uint64_t gossip_moves_revision(const struct gossip *g);
void gossip_moves_put_record(const struct gossip *g, struct buf *text);
bool gossip_moves_confirm(struct gossip *g, uint64_t revision);

/* Replaces this replica's slot record with its primary's. The text is empty after a full sync that had none. */
void gossip_moves_follow(struct gossip *g, struct bytes text);

/* Applies a CLUSTER SETSLOT, with valid arity, from the replication stream of Valkey. */
void gossip_follow_setslot(struct gossip *g, int argc, const struct bytes *argv);

/* Call at start-up with the slots that have keys. A primary takes the unassigned ones. Slots of other nodes count as
 * lost (gossip_take_lost_slots), unless those keys may be the only copy. */
void gossip_adopt_keys(struct gossip *g, const struct slot_set *with_keys);

/* A subcommand of CLUSTER with valid arity. */
struct gossip_request {
    unsigned id; /* enum command_id */
    int argc;
    const struct bytes *argv;
    struct resp_out *out;
    bool has_keys;           /* SETSLOT: in that slot; REPLICATE, RESET, FLUSHSLOTS: in any */
    bool is_tls;             /* the client uses TLS, and is shown the TLS ports */
    struct bytes extra_info; /* INFO: lines to append */
};

/* Runs the command and writes exactly one reply. */
void gossip_command(struct gossip *g, const struct gossip_request *request);

/* DEBUG CLUSTERLINK, DROP-CLUSTER-PACKET-FILTER and INTERNAL_SECRET, with valid arity. */
void gossip_debug(struct gossip *g, const struct gossip_request *request);

/* ---- outputs ---- */

/* Acts on the inputs so far, passes queued packets to the sockets and closes the bus links that have ended. */
void gossip_flush(struct gossip *g);

/* Increases whenever the file, the role or the view may have changed. */
uint64_t gossip_version(const struct gossip *g);

/* Increases the version, so that the host saves the file again. */
void gossip_request_save(struct gossip *g);

/* Appends the text of nodes.conf. */
void gossip_export(const struct gossip *g, struct buf *text);

/* The replication role that the host must take. */
struct gossip_role {
    uint64_t serial; /* increases with every change */
    bool is_replica;
    bool is_paused;               /* a primary must hold writes and stop its stream, for a manual failover */
    char primary_id[BUS_ID_SIZE]; /* of a replica's primary, or empty */
    struct bus_address primary;   /* of a replica's primary; the IP address may be unknown */
    uint16_t port;                /* the port of `primary` that tls-replication selects */
    struct acceptor_decisions decisions; /* may change under the same serial */
};

struct gossip_role gossip_role(const struct gossip *g);

/* Gives the view for redirections. */
struct cluster_view *gossip_view(const struct gossip *g);

/* Moves out the slots whose keys the host must delete, after it has applied the role and the view. */
void gossip_take_lost_slots(struct gossip *g, struct slot_set *slots_out);

struct gossip_link_stats {
    size_t count; /* open bus links */
    size_t bytes; /* memory of the bus links, including unsent output */
};

struct gossip_link_stats gossip_link_stats(const struct gossip *g);

/* Appends the lines of CLUSTER INFO. */
void gossip_put_info(const struct gossip *g, struct buf *text);

/* Appends the lines of INFO or CLUSTER INFO that say whether this node's shard could fail over now. A shard without
 * slots has none. */
void gossip_put_forecast(const struct gossip *g, bool is_cluster_info, struct buf *text);

/* The ID of this node. Borrowed until the next input. */
const char *gossip_own_id(const struct gossip *g);

/* The password of internal connections: the smallest secret of all nodes. Borrowed until the next input. */
const char *gossip_secret(const struct gossip *g);
