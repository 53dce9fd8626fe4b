/* server.h: server-wide state: configuration, shards, listeners and identity.
 *
 * Except for the atomics, fields are written before the shards start or by shard 0 only. There is no global state,
 * so one process can run several servers. */
#pragma once

#include "core/base/min_max.h"
#include "core/config/config.h"
#include "core/io/io.h"
#include "core/log/logger.h"
#include "core/os/cpu.h"
#include "core/os/oom_score.h"
#include "core/os/process.h"
#include "shards/runtime/background_io.h"
#include "shards/runtime/hooks.h"
#include "shards/runtime/shard.h"
#include "shards/runtime/stamp.h"

#include <stdatomic.h>

enum { RUN_ID_CHARS = 40 };

/* The highest used_memory that has been observed. */
struct server_peak {
    uint64_t bytes;
    int64_t at_ms; /* Unix time of the observation; 0: at start-up */
};

/* Where a replica redirects its clients. Use server_set_primary and server_put_redirect. */
struct server_redirect {
    pthread_mutex_t mutex; /* guards `address` */
    char address[272];     /* the primary's "host:port"; empty on a primary */
};

/* The writes that were left out of the effects (redis.set_repl, DEBUG POPULATE). A flag is set before its write and
 * never cleared, so the handover of the key orders it before any command that reads the key. */
struct server_unpropagated {
    atomic_bool has_writes;                          /* there has been such a write */
    _Atomic uint64_t slots[KEYHASH_SLOT_COUNT / 64]; /* one bit for the slot of each key that was written */
    /* A script has written under redis.REPL_AOF since the snapshot of a backup began, which clears this. It is set
     * after the write, when the script has its keys and so can no longer be overtaken by that snapshot. */
    atomic_bool has_aof_only_write;
};

/* The state of each layer of shards/replication. It belongs to the holder of shard 0's baton. */
struct server_replication {
    struct repl_history *history;
    struct repl_primary *primary;
    struct replica *replica;
    struct repl_role *role;
};

struct server {
    /* Constant after start-up. */
    struct shard **shards;
    unsigned shard_count;
    struct placement placement;
    uint64_t hash_seed;
    char run_id[RUN_ID_CHARS + 1];
    char *executable;
    int64_t start_ms;
    exec_handler *const *handlers;
    const struct hooks *hooks;
    const struct command_names *names; /* the result of rename-command; borrowed; NULL: nothing was renamed */
    struct process_pid_file *pid_file; /* borrowed; NULL: none */
    enum supervised_mode supervisor;   /* as detected at startup; never SUPERVISED_AUTO */
    const struct io_backend *backend;
    struct io_fs *fs; /* for all data files */
    struct cpu_plan cpus;
    double ticks_per_us; /* the rate of the clock of cycles.h */
    uint64_t base_bytes; /* used_memory without any keys or clients */
    struct logger logger;
    /* The threads of background_io.h. They exist only during server_run. */
    struct io_worker *background_workers[BACKGROUND_QUEUE_COUNT];
    struct io_threads *file_threads; /* for the file operations of all event loops */

    /* Feature state, opaque here: only code that may include a feature's header can look inside. */
#define SERVER_POINTER(field, tag) struct tag *field;
#include "shards/runtime/features.def"
    _Atomic(struct linked_keys *) linked_keys; /* NULL until first needed (linked_keys.h) */
    struct server_replication repl;

    /* The configuration that CONFIG SET changes. Only shard 0 uses it; the other shards read an immutable copy through
     * their engine. */
    struct config *config;
    /* The configuration that the shards use, or will use once CONFIG SET has replied (live_config.h). */
    struct config *snapshot;

    struct oom_score oom_score;
    struct process_title title;
    struct server_peak used_peak;

    /* Any thread may access the following fields, unless their comment says otherwise. */
    struct stamp_clock stamp_clock;
    alignas(CACHE_LINE_BYTES) atomic_uint_fast64_t next_conn_id;
    _Atomic uint64_t gather_gate; /* see scatter_gather_try_exclude */
    atomic_uint conn_count;       /* for maxclients */
    alignas(CACHE_LINE_BYTES)
        atomic_size_t client_bytes; /* memory of all clients; only with maxmemory-clients */
    alignas(CACHE_LINE_BYTES) atomic_bool is_stopping;
    atomic_bool is_replica; /* the role that clients see; engine.is_replica follows it */
    /* The replication link to the primary is up. Shard 0 writes this field and is_replica. */
    atomic_bool is_link_up;
    struct server_redirect redirect;
    struct server_unpropagated unpropagated;
    atomic_int good_replicas;   /* for min-replicas-to-write; shard 0 writes it when it changes */
    atomic_int acking_replicas; /* for min-replicas-to-ack; shard 0 writes it when it changes */
    atomic_int stop_signal;     /* signal of the pending shutdown; 0: none */
    struct shard *actor; /* the coordinator of a transaction that holds all batons; read under any baton */
    atomic_bool is_visiting_on;   /* the directive `visiting` */
    pthread_mutex_t start_mutex;  /* guards each shard's is_open, and the progress of the start-up */
    pthread_cond_t start_changed; /* signalled when something that start_mutex guards has changed */
    bool has_failed;              /* the exit code is 1; set by shard 0, or after it has ended */
    atomic_uint busy_shards;      /* shards running a busy script; see busy.h */
    atomic_uint slow_scripts;     /* see script_wait.h */
};

/* Writes RUN_ID_CHARS random hex digits to `id`. Any thread. */
void server_make_id(char *id);

/* Asks all shards to stop; any thread. */
void server_stop(struct server *server);

/* Clears the pending shutdown signal. Returns false if there was none. Any thread. */
bool server_cancel_stop_signal(struct server *server);

/* 64 random bits from the kernel, or from the seed in the simulator. Any thread. */
uint64_t server_random(void);

/* Records a write to a key of `slot` that is left out of the effects. Writes each shared bit only once. Any thread. */
static inline void server_note_unpropagated_write(struct server *server, unsigned slot) {
    if (!atomic_load(&server->unpropagated.has_writes))
        atomic_store(&server->unpropagated.has_writes, true);
    if (!(atomic_load(&server->unpropagated.slots[slot / 64]) >> slot % 64 & 1))
        atomic_fetch_or(&server->unpropagated.slots[slot / 64], UINT64_C(1) << slot % 64);
}

/* Any thread. Writes the shared flag only if it is clear. */
static inline void server_note_aof_only_write(struct server *server) {
    if (!atomic_load(&server->unpropagated.has_aof_only_write))
        atomic_store(&server->unpropagated.has_aof_only_write, true);
}

static inline struct shard_set server_all_shards(const struct server *server) {
    struct shard_set all = {{0}};
    for (unsigned i = 0; i < server->shard_count; i++)
        shard_set_add(&all, i);
    return all;
}

/* One shard's equal part of a budget for the whole process, but at least `bytes_min`. */
static inline size_t server_budget_share(const struct server *server, size_t process_bytes,
                                         size_t bytes_min) {
    return MAX_OF(process_bytes / server->shard_count, bytes_min);
}

/* Publishes the role that clients and the log see. An empty `host` makes it that of a primary. On shard 0. */
void server_set_primary(struct server *server, const char *host, int port);

/* On a replica, appends the error "REDIRECT host:port" and returns true. Any thread. */
bool server_put_redirect(struct server *server, struct buf *error);

/* The array that has the counters of the whole server, which is shard 0's. For the holder of that shard's baton. */
static inline uint64_t *server_counters(const struct server *server) {
    return server->shards[0]->engine.counters;
}
