/* slots.h: each shard's current cluster view, and its replacement.
 *
 * A *view* (cluster/view/cluster_view.h) is an immutable table of the nodes and of the slots that they own. Each change
 * of the cluster produces a new one, which all shards then share. The caller holds the shard's baton. */
#pragma once

#include "cluster/view/cluster_view.h"
#include "core/base/slot_set.h"
#include "shards/runtime/shard.h"

struct slots_update;

/* shard->slots; NULL unless cluster-enabled. */
struct slots {
    struct slots_update *update; /* owns `view` */
    const struct cluster_view *view;
    const uint64_t *stable;     /* bitmap of the slots in which `view` lets every command run */
    struct slot_map *counters;  /* struct slot_counters; NULL while slot statistics are off */
    struct slot_set reassigned; /* slots whose owner has changed; cleared by pubsub_drop_foreign_channels */
    bool is_alone;     /* the cluster has no primary besides this node or the one that it replicates */
    uint64_t sequence; /* identifies `view` */
    uint64_t
        departures; /* grows whenever keys of this shard go to another node, or such a move is called off */
    int64_t gained_at_ms;   /* the unix time at which this node or its primary last got a slot, or 0 */
    atomic_uint key_holds;  /* on shard 0, for any thread: see slots_hold_keys */
    uint64_t last_sequence; /* on shard 0: the number of the latest update that it has started */
};

/* In cluster mode, starts with a view in which no slot is served. */
void slots_init(struct shard *shard);
void slots_deinit(struct shard *shard);

/* Borrows the shard's view until the running command or message returns. Cluster mode only. */
static inline const struct cluster_view *slots_view(const struct shard *shard) {
    return shard->slots->view;
}

/* Returns the first slot after `slot` that has another owner or state of migration, or KEYHASH_SLOT_COUNT. */
unsigned slots_alike_end(const struct shard *shard, unsigned slot);

/* Ask MIGRATE to let a long read finish, and withdraw that request. MIGRATE waits only for a limited time, so the
 * reader must still watch `departures`. Cluster mode only; any shard's thread. */
void slots_hold_keys(const struct server *server);
void slots_release_keys(const struct server *server);

/* On shard 0: takes `view` and installs it on all shards. Later calls `done` (may be NULL) on shard 0, possibly during
 * a visit; from then on no command runs under an older view. Calls may overlap: the latest view wins. Installation
 * waits for a running global transaction, which therefore must not wait for `done`. */
void slots_install(struct shard *shard, struct cluster_view *view,
                   void (*done)(struct shard *shard, void *ctx), void *ctx);

/* Like slots_install, but the view is installed when the call returns. The caller holds all batons (a SCOPE_NODE
 * handler with exec.is_nested), or the shards have not started. */
void slots_install_now(struct server *server, struct cluster_view *view);
