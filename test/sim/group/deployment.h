/* deployment.h: the nodes of a run, set up as REPLICATION.md says, and what an operator can see of them.
 *
 * A *group* is a primary and its replicas, mostly with min-replicas-to-ack 1. Everything here goes through commands,
 * files and signals, so it does not depend on the server's structures. */
#pragma once

#include "test/sim/group/client.h"

enum { GROUPS_MAX = 3, GROUP_NODES_MAX = 4, SENTINELS_MAX = 3, NODE_ID_SIZE = 41, POLL_MS = 250 };
enum { PATIENCE_S = 30 }; /* for how long an operator waits, or repeats a command */

/* What a row of a table needs; all bits must be present in deployment.traits. */
enum trait {
    TRAIT_SENTINEL = 1 << 0,
    TRAIT_CLUSTER = 1 << 1,
    TRAIT_TWO_GROUPS = 1 << 2,
    TRAIT_THIRD_VOTER =
        1 << 3,           /* the cluster also has a primary without replicas and keys, which only votes */
    TRAIT_FILES = 1 << 4, /* a clean restart keeps the data */
    TRAIT_AOF = 1 << 5,
    TRAIT_FSYNC_ALWAYS = 1 << 6,
    TRAIT_ACKS = 1 << 7,
    TRAIT_GENERATED = 1 << 8, /* each start writes `replicaof` with the primary that a sentinel names */
};

struct node {
    struct machine *machine;
    struct group *group;      /* NULL for a sentinel and the third voter */
    char id[NODE_ID_SIZE];    /* in a cluster */
    bool is_deployed;         /* otherwise it is a spare machine */
    bool is_held;             /* the operator has stopped it, so nothing else starts it */
    bool has_lost_data;       /* in this round, but it still answers as the member that it was */
    bool is_amnesic;          /* in this round, it may also have lost its identity, or been away for good */
    bool has_had_bad_disk;    /* in this run; it may refuse to stop until it has retried a save */
    bool has_had_wrong_clock; /* in this run */
};

struct group {
    char name[8]; /* for the sentinels */
    struct node *nodes[GROUP_NODES_MAX];
    struct node *primary; /* as last seen */
    int visiting_port; /* of a node that is in the other group for a while, and may be elected there; or 0 */
    bool has_had_visitor; /* in this round; the member that has left counts like an amnesic node */
};

struct deployment {
    uint64_t seed;
    unsigned traits;
    bool is_configuring; /* the operator has sent CONFIG REWRITE in this round */
    struct node nodes[MACHINES_MAX];
    unsigned node_count;
    struct group groups[GROUPS_MAX];
    unsigned group_count; /* without the one that a growing cluster has for a while */
    struct node *sentinels[SENTINELS_MAX];
    unsigned sentinel_count;
    struct buf settings; /* the configuration lines that all data nodes share */
    struct buf story;    /* the steps and faults so far, for the report of a failure */
    char problem[512];   /* why the last check was not met */
    bool has_failed;
};

extern struct deployment deployment;

/* Polls `condition` until it holds or `seconds` have passed, and stores the outcome in `is_met`. */
#define POLL(is_met, seconds, condition)                                                                     \
    for (int64_t until_ms = simulation_now_ms() + (seconds) * 1000;                                          \
         !((is_met) = (condition)) && simulation_now_ms() < until_ms;)                                       \
    thread_sleep_ms(POLL_MS)

#define EACH_NODE(each)                                                                                      \
    for (struct node *each = deployment.nodes; each < deployment.nodes + deployment.node_count; each++)      \
        if (each->is_deployed)

/* Prints the seed and the story, and ends the run. */
[[noreturn]] void deployment_fail(const char *format, ...) ATTR_PRINTF(1, 2);

/* Adds to the story and the log. */
void deployment_tell(const char *format, ...) ATTR_PRINTF(1, 2);

/* Sets deployment.problem, and returns false. */
bool deployment_note(const char *format, ...) ATTR_PRINTF(1, 2);

bool deployment_has(unsigned traits);

/* Starts and connects all nodes. `persistence` has their configuration lines for it. */
void deployment_start(unsigned traits, const char *persistence);

/* True if every group has one primary, which all its replicas follow, and all nodes and sentinels agree on that. */
bool deployment_is_whole(void);

/* The most members of one group that have lost their data in this round. With `must_be_amnesic`, a group counts only
 * if one of them is. */
unsigned deployment_count_losses(bool must_be_amnesic);

/* True if the nodes of each group have equal data. */
bool deployment_has_converged(void);

/* ---- groups ---- */

unsigned group_size(const struct group *group);

/* Waits for a primary that a replica acknowledges, and returns it. After a timeout, returns the last known one. */
struct node *group_find_primary(struct group *group);

/* Returns a deployed node other than the last known primary, if there is one. */
struct node *group_pick_replica(const struct group *group);

/* True if the group has one primary, which all its replicas follow, and all of them know the members. */
bool group_is_whole(struct group *group);

/* Returns false if the group does not become whole within PATIENCE_S. */
bool group_await_whole(struct group *group);

/* Changes a setting on all nodes of the group, in a random order, and saves it in their files. */
void group_configure(const struct group *group, const char *setting);

/* Adds a primary without slots and two replicas to the cluster. The step must remove all three again. */
struct group *group_add_to_cluster(void);

/* Deploys a machine with an empty disk as a replica. Does not wait for its sync. */
void group_add(struct group *group, struct node *node);

/* Stops a node for good, and tells the sentinels or the other cluster nodes. */
void group_remove(struct node *node);

/* Under Sentinel, removes a node that is gone for good from the group's membership. */
void group_retire(struct group *group, const struct node *node);

/* Asks for a failover with SENTINEL FAILOVER or CLUSTER FAILOVER. `option` may be empty. */
bool group_fail_over(struct group *group, const char *option);

/* ---- nodes ---- */

/* Starts the node's process, unless it is running, held or without power. */
void node_start(struct node *node);

/* Holds the node, sends SIGTERM and waits for the exit. */
void node_stop(struct node *node);

/* Holds the node and kills it. */
void node_lose(struct node *node);

/* Ends the hold and starts the node. */
void node_release(struct node *node);

/* Repeats the command until the node accepts it, for at most PATIENCE_S. */
void node_insist(const struct node *node, const char *command);

/* Starts a sentinel from a new file, which names the last known primaries. */
void node_deploy_sentinel(struct node *node);

bool node_follows(const struct node *node, const struct node *primary);

/* The port of the primary that the first sentinel tells its clients. It is not positive if there is no answer. */
int64_t group_announced_port(const struct group *group);

/* Sends REPLICAOF or CLUSTER REPLICATE. Returns false if that fails. */
bool node_replicate(const struct node *node, const struct node *primary);

/* True if the cluster node lists the slot as its own. */
bool node_owns_slot(const struct node *node, unsigned slot);
