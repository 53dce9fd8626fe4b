/* slot_internal.h: the state of atomic slot migrations. It belongs to the holder of shard 0's baton. Command and
 * message handlers only record what has happened; the functions named `run` act on it, on the shard's own thread. */
#pragma once

#include "cluster/migration/slot_task.h"
#include "cluster/view/slot_change.h"
#include "core/base/dynarray.h"
#include "net/outbound.h"
#include "shards/cluster/migration/key_pause.h"
#include "shards/cluster/migration/migration.h"
#include "shards/cluster/rpc/node_call.h"
#include "shards/request/slots/slots.h"
#include "shards/runtime/server.h"

/* What another node has said about itself with CLUSTER SYNCSLOTS CONF. It belongs to that node's connection
 * (shard_conn.slot_peer). */
struct slot_peer {
    char node_id[SLOT_TASK_ID_CHARS + 1]; /* from NODE-ID; empty until then */
    bool is_basalt;                       /* from CAPA */
};

/* migration.slot_pause, on every shard. */
struct slot_pause {
    struct key_pause keys;
    const struct shard *shard;
};

/* The source's attempts to learn the outcome of a handoff (slot_pause.c). */
struct slot_question {
    bool is_paused;   /* since paused_ms, the destination may have STREAM-EOF */
    bool has_resumed; /* the view that ends the pause is on its way */
    bool is_logged;   /* that the pause outlasts its timeout */
    int64_t paused_ms, asked_ms;
    struct node_call call;
    bool is_open; /* the call has not ended */
};

struct slot_tasks {
    /* The running task, from its creation until its last attempt has been cleaned up; else NULL. During an attempt,
     * either `importer` or `exporter` is set. */
    struct slot_task *current;
    struct slot_importer *importer;
    struct slot_exporter *exporter;
    int64_t retry_at_ms; /* when an import makes its next attempt; 0: the task ends with this attempt */
    struct DYNARRAY(struct slot_task) archive; /* the tasks that have ended, oldest first */
    bool has_new_view;
    struct link replies;     /* struct deferred, held until the attempt has been cleaned up */
    atomic_bool has_current; /* `current` is set; the atomics are for CLUSTER INFO, on any shard */

    uint64_t confirmed; /* the last revision of the slot record that has been confirmed */
    struct slot_question question;
    struct deferred *renouncing; /* a SYNCSLOTS RENOUNCE that waits for renounced_revision, or NULL */
    uint64_t renounced_revision;

    struct buf announcements; /* commands for the replicas, not yet in the stream */
    int64_t announced_ms;
    struct slot_task *primary_task; /* on a replica: the last task that its primary has announced, or NULL */

    /* The state of slot_trim.c. */
    struct slot_set importing; /* the hidden slots of an import, as last sent to the shards */
    unsigned pending_updates;  /* calls of slot_trim__update that not all shards have applied yet */
    atomic_bool is_trimming;   /* some shard was trimming at the last update */
    int64_t updated_ms;
    atomic_uint trims_started;
};

/* ---- slot_tasks.c ---- */

/* Copies the task, and makes it the current one. There must be none. */
struct slot_task *slot_tasks__add(struct shard *shard, const struct slot_task *task);

/* Changes the slot record, and returns the revision that has the change; 0 if it is refused (gossip_change_slots). */
static inline uint64_t slot_tasks__change(struct shard *shard, struct slot_change change) {
    return shard->server->hooks->change_slots(shard->server, &change);
}

/* True if the task's destination is in this node's view. A source ignores the claim of a destination that it does not
 * know, and both would then serve the slots. */
bool slot_tasks__knows_dest(const struct shard *shard, const struct slot_task *task);

/* Cancels the current task. Returns false if there is none, or if it is too late because the slots may have been
 * claimed. */
bool slot_tasks__cancel(struct shard *shard, const char *reason);

/* On a replica: copies the description of its primary's task. */
void slot_tasks__follow(struct shard *shard, const struct slot_task *task);

void slot_tasks__run(struct shard *shard);
void slot_tasks__free(struct slot_tasks *tasks);

/* ---- one attempt; `run` frees its object and returns true once the attempt has ended and nothing is in flight ---- */

struct slot_importer *slot_importer__new(struct shard *shard, struct slot_task *task,
                                         const struct cluster_view_node *source);
bool slot_importer__run(struct shard *shard, struct slot_importer *importer);

/* These three handle SYNCSLOTS SYNC, RDBCHANNEL and ACK. The connection of the first request becomes the exporter's
 * main channel, and that of the second its snapshot channel. */
struct slot_exporter *slot_exporter__new(const struct config *config, struct slot_task *task,
                                         const struct request *request);
void slot_exporter__attach(struct slot_exporter *exporter, const struct request *request);
void slot_exporter__acknowledge(struct slot_exporter *exporter, const struct request *request,
                                int64_t offset);

/* True if the destination has made no progress for cluster-node-timeout. */
bool slot_exporter__is_stalled(struct shard *shard, const struct slot_exporter *exporter);
bool slot_exporter__run(struct shard *shard, struct slot_exporter *exporter);

/* False once the destination has closed the main channel. */
bool slot_exporter__is_connected(const struct slot_exporter *exporter);

/* Returns to shard 0 the exporter's output messages whose data this shard's connections have sent. On every shard's own
 * thread. */
void slot_exporter__run_outputs(struct shard *shard);

/* ---- slot_pause.c ---- */

/* Starts or ends the pause of the slots that the shard's new view lists. */
void slot_pause__note_view(struct shard *shard);

/* Ends that pause if the destination has renounced the slots, or if it may time out. */
void slot_pause__run(struct shard *shard, struct slot_tasks *tasks);

/* ---- slot_trim.c ---- */

/* True if commands may use the slot on this node, now or once its claim is confirmed. */
static inline bool slot_trim__is_in_use(const struct cluster_view *view, unsigned slot) {
    return cluster_view_holds(view, slot) || view->importing_from[slot] != CLUSTER_VIEW_NONE ||
           slot_set_has(&view->claimed, slot);
}

/* Replaces the set of hidden, imported slots, and starts trimming others. NULL is the empty set. */
void slot_trim__update(struct shard *shard, const struct slot_set *importing, const struct slot_set *trimmed);
void slot_trim__run(struct shard *shard);
