/* watchdog.c: finds stuck shards, by comparing each shard's heartbeat with that of the previous sample.
 *
 * A shard changes its heartbeat in each event loop iteration, and the main thread takes a sample every 100 ms. With the
 * default busy-reply-threshold of 5 s, a shard is stuck after 70 samples without a change. Time is counted in samples
 * and not read from a clock, so a process that has been paused as a whole does not look stuck. Nor does a shard
 * that rests (cron.c).
 *
 * With busy-reply-threshold 0, a shard is stuck after 7 s in any command or script. Only the clients that connect
 * while shard 0 is stuck then get BUSY.
 *
 *   I1  The watchdog learns about the shards only through atomics that publish no other data. A shard may continue at
 *       any moment after it has been found stuck. An exit is then like a process crash, which the AOF survives.
 *   I2  A SHUTDOWN NOSAVE is forgotten once every shard has run after it. The request may have been refused, and must
 *       not end the server when a shard gets stuck later.
 *   I3  A stall ends the process only if it was measured after the server began to stop. An earlier one may have been
 *       that of the final snapshot, which has completed since.
 *
 * The main thread cannot read the connections that a stuck shard already has. */
#include "shards/server/busy/watchdog.h"

#include "core/base/min_max.h"
#include "shards/request/gate/gate_cause.h"
#include "shards/request/waiting/busy.h"
#include "shards/runtime/server.h"
#include "shards/runtime/shard_loads.h"
#include "shards/server/busy/fallback_server.h"
#include "shards/server/process/shutdown.h"
#include "shards/storage/persistence/disk_stall.h"

enum { THRESHOLD_MS_IF_OFF = 5000 }; /* busy-reply-threshold 0 does not turn the watchdog off */

struct watchdog {
    struct server *server;
    uint64_t heartbeats[SHARDS_MAX];    /* each shard's heartbeat at the last sample */
    int64_t silent_samples[SHARDS_MAX]; /* samples since each shard's heartbeat last changed */
    int64_t request_samples;            /* samples since a SHUTDOWN NOSAVE that may be waiting; 0: none */
    bool was_stopping;                  /* server->is_stopping at the last sample */
    bool has_logged_stall;              /* the log says that the shutdown waits for a stalled operation */
    struct fallback_server fallback;
};

/* True if the shard is asleep and nothing waits for it. Shard 0 never rests. */
static bool may_be_resting(struct shard *shard) {
    return shard->index != 0 && !baton_is_held(&shard->baton) && inbox_is_empty(shard->inbox);
}

/* Takes a sample of the heartbeats. Returns the largest number of consecutive samples for which a shard has been
 * silent. */
static int64_t count_silence(struct watchdog *watchdog) {
    struct server *server = watchdog->server;
    bool awaits_disk = disk_stall_blocks_shard(server);
    int64_t most = 0;
    for (unsigned i = 0; i < server->shard_count; i++) {
        const struct busy *busy = server->shards[i]->busy;
        uint64_t heartbeat = atomic_load_explicit(&busy->heartbeat, memory_order_relaxed);
        bool is_silent = heartbeat == watchdog->heartbeats[i] && atomic_load(&busy->is_watched) &&
                         !awaits_disk && !may_be_resting(server->shards[i]);
        watchdog->heartbeats[i] = heartbeat;
        watchdog->silent_samples[i] = is_silent ? watchdog->silent_samples[i] + 1 : 0;
        most = MAX_OF(watchdog->silent_samples[i], most);
    }
    return most;
}

static void note_stuck(struct server *server, unsigned index, bool is_stuck) {
    atomic_bool *flag = &server->loads->is_stuck[index];
    if (atomic_load(flag) == is_stuck)
        return;
    atomic_store(flag, is_stuck);
    logger_log(
        &server->logger, LOGLEVEL_WARNING,
        is_stuck
            ? "Shard %u is stuck in a command that cannot be killed. SHUTDOWN NOSAVE on a new connection "
              "ends the server."
            : "Shard %u is no longer stuck.",
        index);
}

static bool is_exit_wanted(const struct watchdog *watchdog) {
    struct server *server = watchdog->server;
    int number = atomic_load(&server->stop_signal);
    return watchdog->request_samples != 0 || atomic_load(&server->is_stopping) ||
           shutdown_may_exit_on_signal(server, number);
}

/* Ends a stopping server whose disk is stalled, unless waiting can still save its data. */
static void end_if_stalled(struct watchdog *watchdog) {
    struct server *server = watchdog->server;
    bool is_stalled = disk_stall_is_any(server);
    if (shutdown_is_hopeless(server, is_stalled))
        shutdown_exit_stalled(server);
    if (is_stalled && !watchdog->has_logged_stall)
        logger_log(&server->logger, LOGLEVEL_WARNING,
                   "The shutdown waits for the stalled file operation, because it has yet to save the flash "
                   "tier's keys. Repair the disk, or give up the unsaved data with SIGKILL");
    watchdog->has_logged_stall = is_stalled;
}

static void watchdog_sample(void *ctx) {
    struct watchdog *watchdog = ctx;
    struct server *server = watchdog->server;
    int64_t threshold_ms = atomic_load(&server->shutdown->busy_threshold_ms);
    int64_t stuck_samples = (threshold_ms != 0 ? threshold_ms : THRESHOLD_MS_IF_OFF) / DISK_STALL_SAMPLE_MS +
                            WATCHDOG_MARGIN_MS / DISK_STALL_SAMPLE_MS;
    int64_t silence = count_silence(watchdog);
    gate_cause_sample(server, DISK_STALL_SAMPLE_MS);
    if (atomic_exchange(&server->shutdown->has_nosave_request, false))
        watchdog->request_samples = 1;
    else if (watchdog->request_samples != 0) /* I2 */
        watchdog->request_samples =
            silence + 1 >= watchdog->request_samples ? watchdog->request_samples + 1 : 0;
    for (unsigned i = 0; i < server->shard_count; i++)
        note_stuck(server, i, watchdog->silent_samples[i] >= stuck_samples);
    if (silence >= stuck_samples && is_exit_wanted(watchdog))
        shutdown_exit_now(server);
    if (watchdog->was_stopping) /* I3 */
        end_if_stalled(watchdog);
    watchdog->was_stopping = atomic_load(&server->is_stopping);
    if (watchdog->silent_samples[0] >= stuck_samples)
        fallback_server_serve(&watchdog->fallback, server);
    else
        fallback_server_end(&watchdog->fallback, server);
}

void watchdog_run(struct server *server) {
    struct watchdog watchdog = {.server = server};
    disk_stall_monitor(server, watchdog_sample, &watchdog);
    fallback_server_end(&watchdog.fallback, server);
}
