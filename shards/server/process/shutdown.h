/* shutdown.h: handles shutdown requests from SHUTDOWN and from signals. */
#pragma once

#include "core/base/bytes.h"
#include "core/base/err.h"
#include "core/base/link.h"
#include "core/config/config.h"

#include <pthread.h>
#include <stdatomic.h>

struct command;
struct deferred;
struct server;
struct shard;

enum { SHUTDOWN_ABORT = CONFIG_SHUTDOWN_FAILOVER << 1 }; /* extends enum config_shutdown */

/* Per server. Any thread may use the atomic fields. */
struct shutdown {
    /* Copies of what the watchdog (watchdog.h) needs to know, since it cannot ask a shard that is stuck.
     * shutdown_publish writes them. */
    _Atomic int64_t busy_threshold_ms;
    atomic_bool is_protected_mode;
    atomic_uint certified_user_field; /* enum tls_user_field: tls-auth-clients-user */
    atomic_int need_on_sigint;        /* enum shutdown_need: what the signal has to save */
    atomic_int need_on_sigterm;
    atomic_bool has_nosave_request; /* a shard has admitted SHUTDOWN NOSAVE; the watchdog clears it */
    atomic_bool is_nosave;          /* the server is stopping because of a request with NOSAVE */
    atomic_bool is_forced;          /* the server is stopping because of a request with FORCE */
    atomic_bool needs_keys_file;    /* it is stopping, and only the keys file will have the data */
    struct link stops;              /* shard 0: the requests that wait for every shard to respond */
    pthread_t signal_thread;
    struct stop *draining;     /* shard 0: the requests that wait for replicas or the AOF, oldest first */
    int64_t drain_deadline_ns; /* shard 0: monotonic end of the wait for replicas */
    bool is_checking;          /* shard 0: dir_watch_check is running for the requests in `draining` */
    enum err keys_fault;       /* shard 0: the result of that check while it is acted on; otherwise ERR_OK */
    bool wants_failover;       /* shard 0: the last shutdown that began had FAILOVER */
    bool has_aof; /* shard 0, then the main thread: the AOF was loadable when replication stopped */
};

/* Parses the options of SHUTDOWN into enum config_shutdown bits, or SHUTDOWN_ABORT. Returns false on a syntax error. */
bool shutdown_parse_options(int argc, const struct bytes *argv, unsigned *options_out);

/* True for a valid SHUTDOWN NOSAVE without SAFE and FAILOVER. Such a command can be obeyed without asking a shard. Any
 * thread. */
bool shutdown_is_nosave(const struct command *command, int argc, const struct bytes *argv);

/* Updates the fields for the watchdog. On shard 0, with the configuration that it now uses. */
void shutdown_publish(struct server *server, const struct config *config);

/* Exits at once, for a command that can neither finish nor be rolled back. Syncs what has been written to the AOF, but
 * writes nothing more, so the command's partial effects are not persisted. Any thread. */
[[noreturn]] void shutdown_exit_now(struct server *server);

/* Exits at once with status 1, for a server that is stopping while a file operation is stalled (disk_stall.h). It syncs
 * nothing, because that could stall too. Any thread. */
[[noreturn]] void shutdown_exit_stalled(struct server *server);

/* Saves what the next start continues from, and sets server->has_failed if data is lost. Ends the process if flash I/O
 * or a backup is stalled, since the server cannot be freed then. On the main thread, after the shards have ended. */
void shutdown_finish(struct server *server);

/* Shuts down gracefully once no script is busy, saving a snapshot if configured. Called by the signal thread. */
void shutdown_by_signal(struct server *server, int number);

/* Starts a shutdown for SHUTDOWN. Takes `caller`, which gets an error if the server keeps running. On shard 0. */
void shutdown_by_command(struct shard *shard, unsigned options, struct deferred *caller);

/* For INFO, on shard 0: the number of clients whose SHUTDOWN waits for replicas, and a line with the time left. */
unsigned shutdown_count_callers(const struct shutdown *shutdown);
void shutdown_describe(const struct server *server, struct buf *text);

/* SHUTDOWN ABORT. Returns NULL, or the static text of the error reply. On shard 0. */
const char *shutdown_cancel(struct shard *shard);

/* Handles shutdown requests delayed by a busy script or by replicas. Call periodically on shard 0. */
void shutdown_tick(struct shard *shard);

/* Whether a stop with these options saves a snapshot first. On shard 0. */
bool shutdown_must_save(const struct server *server, unsigned options);

/* Whether this signal, or 0 for none, may end a stuck server, because waiting would save nothing. On any thread. */
bool shutdown_may_exit_on_signal(const struct server *server, int number);

/* True if a stalled device keeps a shutdown from ending, and waiting for it would save nothing. `has_stalled_file`: see
 * disk_stall_is_any. On any thread. */
bool shutdown_is_hopeless(const struct server *server, bool has_stalled_file);

/* True if SAFE forbids the shutdown: this cluster node owns slots, and FORCE is not set. The caller holds the baton. */
bool shutdown_is_unsafe(const struct shard *shard, unsigned options);

/* Handles SHUTDOWN NOSAVE while scripts or commands are busy: kills them all and stops the server. If one of them
 * writes or is part of a transaction, the process exits immediately instead, so that partial writes stay out of the
 * AOF. Any thread. */
void shutdown_while_busy(struct server *server);
