/* server.h: the one start-up object: configuration, shards, listeners, identity.
 *
 * Everything here is written before the shards start, or by shard 0 alone, except the atomics. Several servers can live
 * in one process; nothing of ours is global. */
#pragma once

#include "core/config/config.h"
#include "core/io/io.h"
#include "net/listener.h"
#include "shards/cpu.h"
#include "shards/disk_stall.h"
#include "shards/function_store.h"
#include "shards/hooks.h"
#include "shards/interest.h"
#include "shards/loading.h"
#include "shards/logger.h"
#include "shards/oom_score.h"
#include "shards/process.h"
#include "shards/reload.h"
#include "shards/rewrite.h"
#include "shards/save.h"
#include "shards/script_store.h"
#include "shards/shard.h"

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
    struct acl_catalog acl_catalog;
    exec_handler *const *handlers;
    const struct hooks *hooks;
    const struct command_names *names; /* borrowed; NULL: nothing was renamed */
    const char *pid_path;              /* the file with our process id; NULL: there is none */
    bool is_notifying;                 /* systemd wants to be told when we are ready and when we stop */
    enum io_backend backend;
    struct io_sim *sim; /* with IO_SIM: the simulated world */
    struct cpu_plan cpus;
    double ticks_per_us; /* of shards/cycles.h */
    uint64_t base_bytes; /* of used_bytes: what was there before the first key and client */
    struct logger logger;
    struct listener listeners[LISTENERS_MAX];
    unsigned listener_count;
    pthread_t signal_thread;
    struct io_worker *errand_worker; /* exists during server_run; NULL in a simulation */

    /* shard 0 writes; other shards have a snapshot through their engine */
    struct config *config;
    /* What the shards work with, or will when CONFIG SET has answered (settings.h). */
    struct config *snapshot;

    struct acl_users *users; /* the newest (access_change.h) */
    uint64_t users_version;  /* how many were published */

    struct oom_score oom_score;
    struct process_title title;
    uint64_t used_peak_bytes; /* most that used_bytes was seen to be */
    uint64_t rdb_keys_loaded; /* from the last RDB file, and those that had expired */
    uint64_t rdb_keys_expired;

    /* any thread */
    atomic_uint_fast64_t next_conn_id;
    atomic_uint_fast64_t next_slowlog_id;
    atomic_uint_fast64_t next_access_log_id;
    atomic_uint_fast64_t access_log_order;
    atomic_uint conn_count;               /* for maxclients */
    atomic_uint_fast64_t used_bytes;      /* sum of what the shards last published */
    atomic_uint evictable_shards;         /* shards that can free memory by eviction (evict_loop.c) */
    atomic_uint monitor_count;            /* of all shards */
    atomic_bool is_forgetting;            /* a shard counts the keys that clients are told of (tracking.c) */
    atomic_size_t client_bytes;           /* weights of all clients; only while maxmemory-clients is set */
    struct interest interest;             /* which shards have listeners to a channel */
    atomic_int_fast64_t attack_logged_ms; /* when misuse.h last wrote of these; 0: never */
    atomic_int_fast64_t accept_fault_logged_ms;
    atomic_bool is_loading;
    atomic_bool is_stopping;
    atomic_uint on_sigint;  /* enum config_shutdown: options of the shutdown that the signal starts */
    atomic_uint on_sigterm; /* the same */
    atomic_int stop_signal; /* the signal that has asked the server to end, and was not given up; 0: none */
    struct link stops;      /* shard 0: wishes to end that are being looked at (shutdown.c) */
    atomic_uint worlds;     /* commands that want, or have, the batons of all shards (world.h) */
    struct shard *actor;    /* the shard whose thread has the batons of all; theirs who has any baton */
    atomic_bool is_visiting_on;
    atomic_bool is_order_strict;
    pthread_mutex_t start_mutex; /* guards the next three: start-up only */
    pthread_cond_t start_changed;
    unsigned started;                /* shards whose io is open */
    unsigned failed;                 /* shards that could not start */
    bool has_failed;                 /* shard 0: could not listen, or the data could not be loaded */
    atomic_uint met_without_clients; /* shards that have come so far in the stop */
    atomic_uint met_without_messages;
    bool may_serve;                 /* recovery is done: shards may run */
    atomic_int log_fault;           /* enum err: writes are refused with MISCONF while it is not ERR_OK */
    atomic_bool log_is_lost;        /* that lasts until a new log is complete (log_switch.h) */
    atomic_bool log_is_dirty;       /* something was logged since the last mark */
    atomic_uint logs_full;          /* logs that cannot take more: no commands are read meanwhile */
    atomic_uint_fast64_t log_epoch; /* the last mark; shard 0 makes them */
    atomic_uint_fast64_t log_safe_epoch; /* what stands before this mark survives a crash */
    atomic_bool log_is_always;           /* whatever was answered does */
    /* Shard 0: the mark from which on appendfsync is always; UINT64_MAX: it is not. */
    uint64_t log_always_epoch;
    /* Shard 0: the first mark of the segments that are being written; 0: the first of all. */
    uint64_t log_first_epoch;
    int64_t next_mark_ns;      /* shard 0: under appendfsync always */
    atomic_uint logs_leaving;  /* shards whose log is being switched off and is still there */
    int log_lock;              /* descriptor that holds the lock on the log's files; -1: none */
    struct recovery *recovery; /* the last one; NULL: there was none */
    struct loading loading;
    struct reload reload;
    struct save save;           /* shard 0 */
    struct rewrite rewrite;     /* shard 0 */
    atomic_bool is_save_broken; /* the last snapshot could not be saved */
    struct disk_stall aof_stall;
    struct disk_stall rdb_stall;
    struct script_store scripts;
    struct function_store functions;
    atomic_uint busy_scripts;   /* that other clients have to be told of; see script_busy.h */
    pthread_mutex_t busy_mutex; /* guards script_busy.story */
};

/* Fills in a new random name of RUN_ID_CHARS digits. */
void server_make_id(char *id);

/* Asks all shards to stop; any thread. */
void server_stop(struct server *server);

/* Forgets the signal that has asked the server to end. False: there was none. Any thread. */
bool server_cancel_stop_signal(struct server *server);

/* 64 random bits from the kernel, or from the seed in the simulator. Any thread. */
uint64_t server_random(void);
