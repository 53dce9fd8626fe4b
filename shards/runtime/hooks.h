/* hooks.h: every synchronous call from a lower layer of shards/ to a higher one.
 *
 * A layer may not include the headers of the layers above it, so it calls them through this table. The server installs
 * one constant table (server->hooks, filled in shards/server/lifecycle/server_hooks.c) before any shard exists. Plain
 * commands call no hook. The caller holds the shard's baton. Asynchronous work needs no hook, because a message carries
 * its handler. */
#pragma once

#include "core/base/bytes.h"
#include "shards/runtime/feature_event.h"

struct command;
struct conn;
struct conn_request;
struct outbox;
struct push_cause;
struct rdb_file_info;
struct request;
struct server;
struct shard;
struct slot_change;
struct snapshot;

struct hooks {
    /* Tells the features of an event that a command or a load causes; see features_run. */
    bool (*run_features)(enum feature_event event, struct feature_args args);
    /* Does what CONFIG SET does; see cmd_config_set_one. */
    void (*set_directive)(struct shard *shard, struct bytes name, struct bytes value);
    /* Makes the final snapshot record its position in the replication stream; see replication_put_position. */
    void (*put_repl_position)(struct shard *shard, struct snapshot *snapshot, struct rdb_file_info *info);
    /* Starts a replication round; see repl_round_collect. */
    void (*collect_replication)(struct shard *shard);
    /* Makes a reply wait for earlier writes; see commit_await_all. */
    uint64_t (*await_all)(struct shard *shard, const struct request *request);
    /* Called before a multicast with cross-shard writes is sent; see commit_attach_group. */
    void (*attach_commit_group)(struct outbox *outbox);
    /* Reads the cluster's shared secret; see gossip_host_secret. */
    void (*get_cluster_secret)(struct server *server, char *secret_out);
    /* Change the slot record, and follow the primary's; see gossip_host_change_slots and gossip_host_follow_slots. */
    uint64_t (*change_slots)(struct server *server, const struct slot_change *change);
    bool (*follow_slots)(struct shard *shard, struct bytes text, const struct bytes *snapshot_task);
    /* Drops an expired search index on all primaries; see definitions_expire. */
    void (*expire_index)(struct shard *shard, uint64_t index_id);
    /* Route the commands of this server's primary; see route_streamed and route_replicated. */
    void (*route_streamed)(struct conn *conn, const struct conn_request *request);
    bool (*route_replicated)(struct conn *conn, const struct conn_request *request);
    /* Forwards a Pub/Sub message to the other cluster nodes; see gossip_host_publish. */
    void (*publish_to_cluster)(struct shard *shard, const struct command *command, struct bytes channel,
                               struct bytes payload, struct push_cause announcer);
    /* Runs one event loop iteration, for code that waits while clients are served (loading, shutdown). Only on the
     * shard's own thread. */
    void (*run_loop_once)(struct shard *shard, bool may_sleep);
    /* Lets the features publish what a visit has changed. Returns true if I/O is pending that only the shard's own
     * thread can submit. */
    bool (*end_visit)(struct shard *shard);
    /* Installed as engine_ops.on_changed while the shard has observers (shard_observe_changes). */
    void (*on_key_changed)(void *shard, int db, struct bytes key, uint64_t hash, bool is_implicit);
    /* The shard has a new cluster view: redirects its blocked clients and shard channel subscribers. */
    void (*on_view_changed)(struct shard *shard);
    /* True if this script call accesses only the keys that its arguments name. */
    bool (*has_declared_keys)(struct shard *shard, const struct command *command, const struct bytes *argv);
    /* True if the command may write, judging a script by its flags; see scripting_may_write. */
    bool (*may_write)(struct shard *shard, const struct command *command, const struct bytes *argv);
    /* Checks the permissions of an admitted request again; see acl_enforce_recheck. */
    bool (*recheck_acl)(struct shard *shard, const struct request *request, struct buf *error);
    /* Inside a global transaction: lets the other shards process messages until `is_over` returns true. */
    void (*yield_global)(struct shard *shard, bool (*is_over)(const void *ctx), const void *ctx);
    /* Offers a command that is allowed while a script is busy; see busy_commands_takes. */
    bool (*takes_busy_command)(struct shard *shard, struct conn *conn, struct request *request, bool is_busy);

    /* The restricted event loop that runs inside a long command of shard `actor` (busy_loop.h). */
    struct {
        /* Returns the shard of the calling thread, the `host` of the other calls; NULL in the simulator. */
        struct shard *(*begin)(struct shard *actor);
        void (*poll)(struct shard *host, struct shard *actor);
        void (*end)(struct shard *host, struct shard *actor);
        /* Processes the inbox: restricted from a poll until the next end, in full otherwise. */
        void (*run_inbox)(struct shard *shard);
    } busy_loop;
};
