/* feature_event.h: the points in a server's life at which the features are called (features.def).
 *
 * An event happens on each shard, on its own thread, unless its comment names another place. "Main" is the thread that
 * creates and runs the server; it has no shard. Where an event may fail, the feature that fails reports the reason. */
#pragma once

#include <stdint.h>

struct buf;
struct server;
struct shard;

enum feature_event {
    /* Start-up, in this order. Of these, offline tools get only the three INIT events. */
    FEATURE_INIT_SERVER,    /* main: the fields of the runtime are set, and there are no shards */
    FEATURE_RESTORE_CONFIG, /* main: the last chance to change the configuration that the shards begin with */
    FEATURE_INIT_SHARD,     /* for each shard, before it has a thread: its engine is set up */
    FEATURE_INIT_DONE,      /* main: all shards exist, and server->base_bytes is known */
    FEATURE_OPEN_FILES,     /* main: before the threads start. May fail; only the DEINIT events then follow */
    FEATURE_START_THREADS,  /* main: the event loops are open, and wait. May fail; FINISH then follows */
    FEATURE_SUPERVISE, /* main, beside the following events: its one call returns when all shards have closed */
    FEATURE_LISTEN,    /* shard 0. May fail; LOAD and the whole shutdown then follow */
    FEATURE_LOAD,      /* may fail, on all shards alike; the whole shutdown then follows */
    FEATURE_RESUME,    /* shard 0, within LOAD: all saved data is in memory, and no client is served yet */
    FEATURE_READY,     /* shard 0: the data is loaded, and the server is not stopping */

    /* Shard 0, `hz` times a second, after its TICK_SHARD columns. The gate's row ends it while loading. */
    FEATURE_TICK_SERVER,

    /* CONFIG SET, under shard 0's baton, with the new values in server->config. Each changed directive gets VALIDATE
     * and APPLY. If one fails, the old values are restored, and each directive so far gets both events again. */
    FEATURE_VALIDATE, /* changes nothing that is in use */
    FEATURE_APPLY,
    FEATURE_ACCEPT, /* once, if the command has succeeded */
    FEATURE_REJECT, /* once, if the command has failed */

    /* Under the shard's baton: it has a new configuration in its engine. Also once before its event loop opens. */
    FEATURE_CONFIGURE_SHARD,
    FEATURE_CONFIGURE_SERVER, /* shard 0, after its CONFIGURE_SHARD */
    FEATURE_CONFIGURED, /* after CONFIG SET, on the shard that replies: all shards have had CONFIGURE_SHARD */

    FEATURE_RESET_STATS, /* CONFIG RESETSTAT, under the shard's baton. Shard 0 also resets what the server counts */

    /* Shutdown, in this order. Up to DRAIN, a call may wait with SHARD_WAIT_UNTIL. */
    FEATURE_STOP_SERVER,    /* shard 0 */
    FEATURE_STOP_SHARD,     /* the shard still has its clients */
    FEATURE_CLIENTS_CLOSED, /* the shard has no clients, but other shards may */
    FEATURE_DRAIN,          /* no shard has clients; messages are still delivered */
    FEATURE_CLOSE_FILES, /* no messages are left. Fails if I/O is still in flight; the event loop then stays open */
    FEATURE_FINISH, /* main: the threads have ended. A call may set server->has_failed, or end the process */
    FEATURE_DEINIT_SHARD,  /* for each shard, without its thread: its engine has been freed */
    FEATURE_DEINIT_SERVER, /* main: the shards have been freed */
};

/* In how many milliseconds a feature needs a shard's next tick (features.def). Any other number is allowed too. */
enum {
    DUE_NOW = 0,     /* `hz` times a second */
    DUE_SOON = 1000, /* for work that no client waits for */
    DUE_NEVER = INT32_MAX,
};

static inline int64_t due_now_if(bool condition) {
    return condition ? DUE_NOW : DUE_NEVER;
}

static inline int64_t due_soon_if(bool condition) {
    return condition ? DUE_SOON : DUE_NEVER;
}

/* What an event applies to. All pointers are borrowed. */
struct feature_args {
    struct server *server;
    struct shard *shard; /* NULL on the main thread */
    unsigned directive;  /* for VALIDATE and APPLY: its ID */
    struct buf *error;   /* for VALIDATE and APPLY: a call that fails appends the reason */
};
