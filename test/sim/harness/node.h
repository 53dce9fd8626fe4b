/* node.h: a simulated server, with one scheduler task per shard. */
#pragma once

#include "core/config/config.h"
#include "shards/runtime/server.h"
#include "test/sim/harness/sched.h"

enum { NODE_PORT = 7000, NODE_REPLICA_PORT, NODE_OTHER_PORT };

enum node_tier {
    NODE_TIER_NONE,
    NODE_TIER_SPILL_ALL,
    NODE_TIER_SMALL_RAM, /* a maxmemory with room for a few dozen large values */
};

struct node_options {
    unsigned shards;
    bool is_visiting_on;
    bool is_replica;       /* of the server on NODE_PORT */
    bool is_other;         /* a second replica, on NODE_OTHER_PORT */
    bool is_chained;       /* it replicates the first replica instead */
    bool is_standard;      /* it reads the standard stream */
    bool is_cluster;       /* cluster-enabled, without a bus: the workload installs the views */
    unsigned disk;         /* of io_sim_fs */
    enum node_tier tier;   /* a server with a tier needs a disk of its own */
    bool has_compression;  /* of every value, except with NODE_TIER_SMALL_RAM */
    const char *dir;       /* the directive, on disk 0; it is created. NULL: the root */
    bool has_slow_scripts; /* a few dozen calls make a script busy */
    bool has_aof;
    enum appendfsync appendfsync;
    bool is_ticking_fast;     /* hz 500 and continuous AOF rewrites */
    bool has_whole_transfers; /* what a client sends arrives in one piece; false: chosen by the seed */
    bool reads_in_order;      /* a shard reads its sockets in the order of arrival; false: in any order */
    unsigned tick_us; /* what turns are charged for each reading of the tick counter; 0: chosen by the seed */
};

struct node {
    struct io_sim *sim;
    struct sched *sched;
    struct config config;
    struct server *server;
    int port;
    unsigned disk;
    int listen_fd;
    bool has_tier;
    bool has_cold_values; /* it has a tier or compression */
    bool is_up;
};

/* Starts the server, loading the AOF if enabled. Returns false if recovery fails. */
bool node_open(struct node *node, struct io_sim *sim, struct sched *sched,
               const struct node_options *options);

/* True if no message or command is in flight or waiting for a key lock, and memory is within maxmemory. */
bool node_is_quiet(const struct node *node);

/* Detects pending work while all shards sleep. Returns a static description, or NULL. */
const char *node_find_lost_wakeup(const struct node *node);

/* True if the server is quiescent and, if it has a tier or compression, those are idle and all shards sleep. */
bool node_can_check(const struct node *node);

/* Checks the invariants once node_can_check; aborts on a violation. */
void node_check(const struct node *node);

/* Requests shutdown; keep stepping until the tasks finish. */
void node_request_stop(struct node *node);

/* Frees the server after all tasks have finished. */
void node_close(struct node *node);

/* Simulates a process crash or power loss. The server's memory is not freed. */
void node_kill(struct node *node, bool is_power_cut);

/* Returns database `db` of the shard that owns `key`, for inspection. */
struct keyspace *node_keyspace(const struct node *node, int db, struct bytes key);
