/* harness.h: one seeded, single-threaded simulation run: a server, its clients and their workloads.
 *
 * A workload is a set of clients with an invariant that must hold under every schedule. Each client has at most one
 * operation in flight: a pipeline whose replies are checked together. */
#pragma once

#include "core/base/buf.h"
#include "core/base/rng.h"
#include "test/sim/harness/node.h"

enum { HARNESS_CLIENTS_MAX = 16, HARNESS_KEYS = 4, HARNESS_KEY_MAX = 24 };

struct traffic_workload;
struct harness;
struct client;

struct workload {
    const char *name;
    const struct traffic_workload *traffic; /* what traffic_driver.c runs, or NULL */
    size_t shared_bytes;                    /* size of the zero-initialized shared state */
    size_t client_bytes;                    /* size of the zero-initialized client->own */
    unsigned clients_min, clients_max;
    unsigned first_replica_role; /* clients from this role on connect to the replica; 0: none */
    bool may_disconnect;         /* clients may disconnect during an operation */
    bool may_receive_pushes;     /* what follows an operation's replies is kept for the next one */
    /* Initializes the shared state. May be NULL. */
    void (*begin)(struct harness *harness, void *shared);
    /* Queues setup commands for a new connection; their replies are not checked. May be NULL. */
    void (*on_connect)(struct client *client);
    /* Replaces client_step, for a workload that uses the socket itself. It clears ops_left when it is done. */
    void (*step)(struct client *client);
    /* Prints what the client waits for, when the run does not end. May be NULL. */
    void (*report_hang)(struct client *client);
    /* Queues the commands of the next operation. */
    void (*request)(struct client *client);
    /* Checks the replies once all have arrived. */
    void (*check)(struct client *client);
    /* Receives each Pub/Sub message, which then does not count as a reply. Needs may_receive_pushes. May be NULL. */
    void (*on_message)(struct client *client, struct bytes message);
    /* The operation's outcome is unknown: the connection ended, or a command got MISCONF (client->is_refused). May
     * be NULL. */
    void (*on_indeterminate)(struct client *client);
    /* After a restart, checks the data with harness_value and updates the model for permitted losses. All clients
     * are disconnected. May be NULL. */
    void (*check_recovery)(struct harness *harness, void *shared);
    /* Free memory that the shared and per-client state point to. May be NULL. */
    void (*free_shared)(void *shared);
    void (*free_client)(struct client *client);
};

struct client {
    struct harness *harness;
    const struct workload *workload;
    void *shared;
    void *own;
    unsigned number; /* index in harness.clients */
    unsigned role;   /* index within the workload */
    int port;        /* 0: that of its role */
    int fd;          /* -1: not connected */
    bool is_in_setup;
    bool is_refused;
    bool was_executed;            /* with is_refused: the command ran, and its AOF write failed */
    unsigned steps_to_disconnect; /* steps until it disconnects; 0: never */
    unsigned steps_to_monitor;    /* steps of reading MONITOR output before it disconnects */
    bool is_slow;                 /* reads a few bytes at a time */
    unsigned ops_left;
    unsigned due; /* replies expected for this operation */
    unsigned got;
    uint64_t begun; /* step at which the operation started */
    size_t parsed;  /* bytes of `received` that are whole replies */
    size_t *ends;   /* end offset of each reply */
    size_t ends_cap;
    struct buf to_send;
    struct buf received;
};

struct harness {
    uint64_t seed;
    struct rng rng;
    struct io_sim *sim;
    struct sched sched;
    struct node node;
    struct node replica; /* only after harness_add_replica */
    struct node_options options;
    const struct workload *workloads[HARNESS_CLIENTS_MAX];
    void *shared[HARNESS_CLIENTS_MAX];
    unsigned workload_count;
    struct client clients[HARNESS_CLIENTS_MAX];
    unsigned client_count;
    unsigned disconnect_one_in; /* disconnect during one in N operations; 0: never */
    unsigned pace;              /* client steps per 16 steps */
    unsigned step_ns_max;
    bool has_small_window;                    /* small network window: avoid huge pipelines */
    char keys[HARNESS_KEYS][HARNESS_KEY_MAX]; /* hash tags, on distinct shards if possible */
    uint64_t step;
    bool was_power_cut;
    int64_t crashed_ns;  /* time of the last crash */
    bool is_disk_broken; /* faults are injected now, or were before the crash being checked */
    bool has_failed;
};

/* NULL-terminated. */
extern const struct workload *const harness_workloads[];
extern const struct workload workload_registers, workload_causal, workload_replica, workload_cache,
    workload_slots, workload_counters, workload_queues, workload_channels, workload_moves, workload_receivers,
    workload_events, workload_pause, workload_priority, workload_acked, workload_walks, workload_vectors,
    workload_series, workload_series_with_replica, workload_search, workload_members, workload_listing,
    workload_handover, workload_caches;

/* Adds the workload `flash`, as the first one of a server with a tier. Returns false if it must run alone, because the
 * seed has chosen heavy faults or an eviction policy. */
bool workload_flash_add(struct harness *harness, unsigned pipelines);

/* Needs node_options.has_slow_scripts. It must run alone, because the other workloads do not expect -BUSY. */
extern const struct workload workload_busy;

/* The node_options.dir that replaced_dir_run needs. */
#define REPLACED_DIR "/data"

/* Replaces the directory of a server with an AOF, or only that of the AOF, while the clients go on. Returns once the
 * server has a new AOF and has saved a snapshot. From then on, a crash may lose no more than usual. */
void replaced_dir_run(struct harness *harness);

/* ---- running (harness.c) ---- */

/* Fails the run; prints the seed and message of the first failure. */
void harness_fail(struct harness *harness, const char *what, ...) ATTR_PRINTF(2, 3);

/* Formats the name of key n < HARNESS_KEYS: the prefix followed by harness->keys[n]. */
void harness_key(const struct harness *harness, const char *prefix, unsigned n, char name[HARNESS_KEY_MAX]);

/* Adds a workload and its clients, with `ops` operations each. Does nothing if the clients do not fit. */
void harness_add_workload(struct harness *harness, const struct workload *workload, unsigned ops);

/* The same with a given number of clients. Returns the shared state, or NULL if they do not fit. */
void *harness_add_clients(struct harness *harness, const struct workload *workload, unsigned clients,
                          unsigned ops);

/* Adds one round of a workload of test/workloads (traffic_driver.c). */
void harness_add_traffic(struct harness *harness, const struct traffic_workload *workload,
                         unsigned pipelines);

/* After harness_restart, steps the server until the workloads of test/workloads have read and checked their data. */
void harness_check_traffic(struct harness *harness);

/* The tier of a server in the run of this seed. It draws from `rng` only for the workload `flash`. */
enum node_tier harness_choose_tier(uint64_t seed, struct rng *rng);

/* Creates the simulator and the server; returns false if the server cannot start. */
bool harness_open(struct harness *harness, uint64_t seed, const struct node_options *options);

/* Starts a second server that replicates the first, and waits for its full sync. */
void harness_add_replica(struct harness *harness, const struct node_options *options);

/* Steps only the servers until the replica's link is up. */
void harness_await_sync(struct harness *harness, const struct node *replica);

/* Waits until the replica has caught up, compares the data, and requests its shutdown. The clients must be done. */
void harness_finish_replica(struct harness *harness);

/* Steps only the servers until node_can_check, and checks the node. */
void harness_check_node(struct harness *harness, const struct node *node);

/* Steps a random client or the server. */
void harness_step(struct harness *harness);

/* Steps only the server; returns false once it has stopped. */
bool harness_step_server(struct harness *harness);

bool harness_is_done(const struct harness *harness);

/* May the last crash have lost something that was acknowledged or read? */
bool harness_may_lose(const struct harness *harness);

/* Simulates a process crash or power loss and disconnects all clients. */
void harness_crash(struct harness *harness, bool is_power_cut);

/* Restarts the server and runs the recovery checks. Returns false if it cannot start. */
bool harness_restart(struct harness *harness, const struct node_options *options);

/* Looks up a string key in the node's data: appends its text to `out` (may be NULL); false if there is none. */
bool harness_value(const struct harness *harness, int db, const char *key, struct buf *out);

/* The same as a number; `missing` if there is none. */
int64_t harness_number(const struct harness *harness, const char *key, int64_t missing);

/* The same on the replica: 0 if there is none, and INT64_MAX if it may be lent. */
int64_t harness_replica_number(const struct harness *harness, const char *key);

/* Order-independent hash of all keys without a TTL, with their values, databases and BLESS marks. */
uint64_t harness_digest(const struct harness *harness);

/* Frees the clients and the simulator; the node must be closed or killed. */
void harness_close(struct harness *harness);

/* ---- for workloads (client.c) ---- */

/* Adds a command to the operation. */
void client_put(struct client *client, int argc, const char *const *argv);

/* Adds a printf-formatted command, split at spaces. */
void client_command(struct client *client, const char *format, ...) ATTR_PRINTF(2, 3);

/* The n-th raw RESP reply; valid until the client's next step. */
struct bytes client_reply(const struct client *client, unsigned n);

/* Some bytes of the operation's replies, for reports. */
struct bytes client_replies(const struct client *client);

unsigned client_pick(struct client *client, unsigned bound);

/* A client outside any workload, for the driver of a run. End it with client_drop and client_free. */
struct client client_of_port(struct harness *harness, int port);

/* Steps only the servers until such a client has all its replies. Fails the run and returns false otherwise. */
bool client_await(struct client *client);

void client_step(struct client *client);
void client_drop(struct client *client);
void client_free(struct client *client);

/* The number in an integer or bulk reply; CLIENT_NULL for a null. Fails the run if it is neither. */
#define CLIENT_NULL INT64_MIN
int64_t client_number(struct client *client, struct bytes reply);

/* The n-th element of an array reply. */
struct bytes client_element(struct client *client, struct bytes reply, unsigned n);
