/* warm.h: saves the keys file for a warm restart (shards/storage/flash/tier_restart.h). recovery_warm.c loads it.
 *
 * The functions block, and run on the main thread while no shard does. For the real file system only. */
#pragma once

#include "shards/storage/flash/tier_restart.h"

/* The AUX field with the replication state. With an AOF, the state is beside that instead (aof_repl_state.h). */
#define WARM_REPL_STATE_FIELD "basalt-repl-state"

/* Opens the flash tier, if one is configured, with its saved keys if they match the data files. `node_id` is the ID in
 * the cluster, or empty. Returns false after logging the reason. */
bool warm_open_tier(struct server *server, const char *node_id);

struct warm_save_options {
    const char *node_id;
    bool has_aof;            /* the AOF was loadable when the server began to stop */
    bool is_forced;          /* give up after an error, even if that loses data */
    struct bytes repl_state; /* may be empty */
    /* Called if the save has made no progress for disk-stall-timeout, and may be given up. It must end the process. */
    void (*exit_stalled)(struct server *server);
};

/* Saves the data set, which must be complete, and logs the outcome. Requires a tier, and that the snapshot and the AOF
 * no longer change. If neither of them has the data, it tries until it succeeds.
 * With is_forced, it returns false instead. */
bool warm_save(struct server *server, const struct warm_save_options *options);
