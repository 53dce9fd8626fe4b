/* node_call.h: sends one command to a node of the cluster, and receives its reply.
 *
 * A *call* goes to the node's client port, on an internal connection: one that has authenticated with the cluster's
 * secret, as those of a slot migration do. It uses TLS if tls-cluster or tls-replication is on. Each shard has its own
 * connections, and reuses them. Each counts towards maxclients on both nodes, but may exceed that limit
 * (process_has_room_for_node). A node may call itself.
 *
 * Cluster mode only. The caller holds the shard's baton. Callbacks run on the shard's own thread, between commands. */
#pragma once

#include "cluster/view/cluster_view.h"
#include "core/base/buf.h"
#include "core/base/link.h"

struct shard;

enum node_call_status {
    NODE_CALL_ANSWERED,    /* `reply` is one complete RESP2 reply, which may be an error */
    NODE_CALL_UNREACHABLE, /* the connection has failed, or this server is stopping; the command may have run */
    NODE_CALL_SILENT,      /* the node answers nothing, not even PING; the command may still run */
    NODE_CALL_REFUSED, /* by the node, with the error in `reply`; if that is empty, by this node's limit */
    NODE_CALL_UNSUPPORTED, /* the node lacks the command: it is Redis, Valkey or an older Basalt */
    NODE_CALL_INVALID,     /* the reply is not RESP, or is longer than reply_bytes_max */
    NODE_CALL_UNWANTED,    /* is_wanted has returned false */
};

/* Each pool has its own connections, so a call never waits for its turn behind calls of another pool. A command that
 * makes calls itself must not share their pool, or it could hold the connection that they wait for. */
enum node_call_pool {
    NODE_CALL_POOL_DEFAULT,
    NODE_CALL_POOL_DEFINITIONS,
    NODE_CALL_POOL_DOCUMENTS, /* deleting or counting all documents of an index */
};

/* Zero it, and fill in the first group of fields. */
struct node_call {
    struct cluster_view_node node;
    struct buf request; /* one command in RESP; freed when it is sent */
    size_t reply_bytes_max;
    size_t
        reserved_bytes_max; /* a bulk string up to this size gets its memory at once, so growth never copies it */
    /* If not 0, the call waits for its turn while its pool has this many running calls to the node. Half of them
     * are kept for users that have none, so that one user's slow calls do not delay the others. */
    unsigned running_max;
    uint32_t user;
    enum node_call_pool pool;
    bool ignores_maxclients; /* and the reserve of this node; only for a caller that has one call at a time */
    int64_t delay_ms;        /* before the command is sent */
    /* How long the node may leave a PING unanswered. 0, or more than cluster-node-timeout, means that timeout. A node
     * that answers may take any time for the command. */
    int64_t silence_ms;
    /* If not NULL, asked at each tick and whenever the reply has grown, which then takes `reply_bytes` of memory. It
     * must not start or end a call. Until the next tick, a short reply is accepted anyway, to keep the connection. */
    bool (*is_wanted)(struct shard *shard, struct node_call *call, size_t reply_bytes);
    /* Called once, unless node_call_deinit comes first. It may free this call, and start or end others. */
    void (*on_end)(struct shard *shard, struct node_call *call);

    /* The result, from on_end on. The caller may take `reply`. */
    enum node_call_status status;
    struct buf reply;

    /* Private. */
    struct link link; /* while it waits to be sent, or for on_end */
    struct node_socket *socket;
    int64_t send_at_ms;          /* while it waits for its turn: since when */
    int64_t unresolved_since_ms; /* when it first had to wait for the lookup of its node's name; 0: never */
};

/* Borrows the call until its on_end, which never runs inside this function. */
void node_call_start(struct shard *shard, struct node_call *call);

/* Frees the buffers, and cancels the call if it has not ended. The call can then be started again. A cancelled
 * command may still run, but its connection is closed within a tick. */
void node_call_deinit(struct node_call *call);

/* Borrows the text of the reply if that is an error, without the `-` and CR LF. Otherwise the result is empty. */
struct bytes node_call_error(const struct node_call *call);

/* True if the call has failed for a reason that may be over in a moment: the node may have handed its slots over and
 * stopped, or has had no room for the connection. The command may have run. */
bool node_call_may_pass(const struct shard *shard, const struct node_call *call);

/* Appends the error for a client whose command has failed because of call->status, which is not NODE_CALL_ANSWERED.
 * It names the node, and says what to do. */
void node_call_put_failure(const struct node_call *call, struct buf *why);

/* ---- for the event loop ---- */

/* These two create and free shard->node_calls, which is NULL outside cluster mode. No thread is running. */
void node_call_init_shard(struct shard *shard);
void node_call_deinit_shard(struct shard *shard);

/* Ends the calls that have their result, and sends new ones. Cluster mode only, once per iteration. */
void node_call_run(struct shard *shard);

/* Checks the waiting calls, and closes idle connections. */
void node_call_tick(struct shard *shard);

/* When node_call_tick is next due (features.def). */
int64_t node_call_due_ms(const struct shard *shard);

/* When the server is stopping: runs the event loop until all calls have ended and their connections are closed. */
void node_call_stop(struct shard *shard);
