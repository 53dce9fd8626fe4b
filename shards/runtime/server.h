/* server.h: the one start-up object: configuration, shards, listeners, identity.
 *
 * Everything here is written before the shards start, or by shard 0 alone, except the atomics. Several servers can live
 * in one process; nothing of ours is global. */
#pragma once

#include "core/config/config.h"
#include "core/io/io.h"
#include "core/log/logger.h"
#include "core/os/cpu.h"
#include "core/os/oom_score.h"
#include "core/os/process.h"
#include "shards/runtime/hooks.h"
#include "shards/runtime/shard.h"

#include <stdatomic.h>

enum { RUN_ID_CHARS = 40 };

struct server {
    /* constant after the start */
    struct shard **shards;
    unsigned shard_count;
    uint64_t hash_seed;
    char run_id[RUN_ID_CHARS + 1];
    char repl_id[RUN_ID_CHARS + 1]; /* shard 0: name of the history of this server's data */
    char *executable;
    int64_t start_ms;
    exec_handler *const *handlers;
    const struct hooks *hooks;
    const struct command_names *names; /* borrowed; NULL: nothing was renamed */
    const char *pid_path;              /* the file with our process id; NULL: there is none */
    bool has_systemd;                  /* systemd wants to be told when we are ready and when we stop */
    enum io_backend backend;
    struct io_sim *sim; /* with IO_SIM: the simulated world */
    struct cpu_plan cpus;
    double ticks_per_us; /* of shards/runtime/cycles.h */
    uint64_t base_bytes; /* of used_bytes: what was there before the first key and client */
    struct logger logger;
    struct io_worker *background_worker; /* exists during server_run; NULL in a simulation */

    /* Feature state, opaque here: only code that may include a feature's header can look inside. The pointers are
     * constant. */
    struct stats_shared *metrics;
    struct script_store *scripts;
    struct function_store *functions;
    struct subscriber_index *subscribers;
    struct tracking_shared *tracking;
    struct eviction_shared *eviction;
    struct aof_shared *aof;
    struct disk_stall *aof_stall;
    struct disk_stall *rdb_stall;
    struct rdb_save *save;
    struct aof_rewrite *rewrite;
    struct loading *loading;
    struct reload *reload;
    struct acl_shared *acl;
    struct script_busy_shared *scripting;
    struct listeners *listeners;
    struct protocol_abuse *abuse;
    struct shutdown *shutdown;

    /* shard 0 writes; other shards have a snapshot through their engine */
    struct config *config;
    /* What the shards work with, or will when CONFIG SET has answered (live_config.h). */
    struct config *snapshot;

    struct oom_score oom_score;
    struct process_title title;
    uint64_t used_peak_bytes; /* most that used_bytes was seen to be */

    /* any thread */
    _Alignas(CACHE_LINE_BYTES) atomic_uint_fast64_t next_conn_id;
    atomic_uint conn_count;          /* for maxclients */
    atomic_uint_fast64_t used_bytes; /* sum of what the shards last published */
    atomic_size_t client_bytes;      /* weights of all clients; only while maxmemory-clients is set */
    _Alignas(CACHE_LINE_BYTES) atomic_bool is_loading;
    atomic_bool is_stopping;
    atomic_int stop_signal; /* the signal that has asked the server to end, and was not given up; 0: none */
    atomic_uint all_batons_wanted; /* commands that want, or have, the batons of all shards (txn_global.h) */
    struct shard *actor; /* the shard whose thread has the batons of all; theirs who has any baton */
    atomic_bool is_visiting_on;
    atomic_bool is_order_strict;
    pthread_mutex_t start_mutex; /* guards the next three: start-up only */
    pthread_cond_t start_changed;
    unsigned started;                   /* shards whose io is open */
    unsigned failed;                    /* shards that could not start */
    bool has_failed;                    /* shard 0: could not listen, or the data could not be loaded */
    atomic_uint shards_without_clients; /* shards that have come so far in the stop */
    atomic_uint shards_without_messages;
    bool may_serve;            /* recovery is done: shards may run */
    struct recovery *recovery; /* the last one; NULL: there was none */
    atomic_uint busy_shards;   /* that other clients have to be told of; see busy.h */
};

/* Fills in a new random name of RUN_ID_CHARS digits. */
void server_make_id(char *id);

/* Asks all shards to stop; any thread. */
void server_stop(struct server *server);

/* Forgets the signal that has asked the server to end. False: there was none. Any thread. */
bool server_cancel_stop_signal(struct server *server);

/* 64 random bits from the kernel, or from the seed in the simulator. Any thread. */
uint64_t server_random(void);
