/* health.h: the one definition of "able to serve".
 *
 * Sentinels, cluster nodes and load balancers each probe the server in their own way. If the answers disagreed, a
 * primary with a full disk could refuse every write and yet never be replaced. So every such answer derives from
 * health_check, which looks for the *reasons* in health.def:
 *
 *   full disk, stuck script, loading, ...  -->  health_check  -->  PING, INFO, /readyz, replica priority, failover
 *
 * A *delay* is one script, or one file operation that writes wait for, that has run for HEALTH_DELAY_MS. For example, a
 * client starts an endless script on shard 2. After 0.1 s it is a delay, and PING waits on every shard, as it would in
 * Redis. After 1 s (HEALTH_STUCK_MS) it is also a reason: /readyz fails, and health_status is script-stuck. Heavy load
 * and long commands are neither delays nor reasons, because a failover would only move them.
 *
 * A blocking read from flash counts as a file operation that writes wait for.
 *
 * Any other wait at the gate is a reason once it is stalled (gate_cause.h). That reason has no effects, and its text
 * names the cause.
 *
 * Unless stated otherwise, the functions run on any thread and never wait.
 *
 *   I1  The atomic fields of struct health_shared publish no other data. They are written only when a reason or a delay
 *       begins or ends, or the configuration changes, so any thread may read them often.
 *   I2  script_count is the number of shards with a nonzero script_since_ms, and indexing_count the number of shards
 *       with is_indexing. Each count lets a reader skip the array.
 *
 * While a script delays the writes of a primary with replicas, new scripts wait too, so that the writes get their
 * turn. */
#pragma once

#include "core/base/shard_set.h"
#include "core/command/command.h"

#include <stdatomic.h>
#include <stdint.h>

struct buf;
struct config;
struct server;
struct shard;

enum { HEALTH_DELAY_MS = 100, HEALTH_STUCK_MS = 1000 };

/* What a reason does, beyond failing /readyz. These are bits. */
enum health_effect {
    HEALTH_FAILS = 1,        /* PING gets MISCONF */
    HEALTH_HANGS = 2,        /* a delay has lasted too long; see health.stuck_ms */
    HEALTH_STOPS_STREAM = 4, /* a replica does not apply its primary's writes */
    HEALTH_NEEDS_SUCCESSOR =
        8, /* the reason does not end by itself, so a cluster primary votes for its successor */
};

enum health_reason {
    HEALTH_OK,
#define HEALTH(id, status, effects, text) HEALTH_##id,
#include "shards/storage/health/health.def"
#undef HEALTH
    HEALTH_REASON_COUNT,
};

struct health {
    enum health_reason reason; /* the first in health.def that applies */
    /* Static texts of the first reason in health.def that applies; "ok" and NULL if none does. */
    const char *status, *text;
    /* The effects of all reasons, as bits. If any is set, another node is preferred as the primary. */
    unsigned effects;
    int64_t stuck_ms; /* with HEALTH_HANGS: the age of the oldest delay; else 0 */
};

/* server->health. All zeros is the initial state. */
struct health_shared {
    atomic_uint reported;       /* a bit for each reason given to health_set */
    atomic_uint ignored;        /* a bit for each reason that the configuration rules out */
    atomic_uint script_count;   /* I2 */
    atomic_uint indexing_count; /* I2 */
    /* Per shard, and written by the holder of its baton. Other threads read only the atomic. */
    _Atomic int64_t script_since_ms[SHARDS_MAX]; /* monotonic start of a script that is a delay; 0: none */
    bool is_pausing_writes[SHARDS_MAX];          /* the shard's script has closed the gate for writes */
    bool is_indexing[SHARDS_MAX];                /* the shard is rebuilding its search indexes */
};

/* Returns the server's health at this moment. It reads only atomics, so it also works while a shard is stuck. */
struct health health_check(const struct server *server);

/* ---- inputs ---- */

/* Copies the directives that decide which reasons apply. */
void health_configure(struct server *server, const struct config *config);

/* Begins or ends a reason that health_check cannot find by itself, such as HEALTH_DIVERGED. */
void health_set(struct server *server, enum health_reason reason, bool is_present);

/* Updates HEALTH_TOO_FEW_REPLICAS. Call it on shard 0, after the replicas have been counted. */
void health_note_replicas(struct shard *shard);

/* Records whether the shard is rebuilding its search indexes. HEALTH_INDEXING applies while any shard is. The caller
 * holds the shard's baton. */
void health_set_indexing(struct shard *shard, bool is_indexing);

/* Call health_note_script periodically while a script runs, with the script's own run time, and health_end_script when
 * such a script ends. The caller holds the shard's baton.
 *
 * A script that has become a delay holds back the replication stream. If the replication log is on, writes on all
 * shards therefore wait until the script ends: they would not reach the replicas, and a failover would lose them. */
void health_note_script(struct shard *shard, int64_t elapsed_ms);
void health_end_script(struct shard *shard);

/* ---- commands ---- */

/* True for the command whose reply tells sentinels whether the server can serve. */
static inline bool health_is_probe(const struct command *command) {
    return command_has(command, TRAIT_PROBES_HEALTH);
}

/* Returns false, and appends the error line without CR LF, if PING must fail. The caller holds the shard's baton. */
bool health_admit_ping(struct shard *shard, struct buf *error);

/* The monotonic start of the oldest delay, which identifies it; 0 if there is none. */
int64_t health_delay_since_ms(const struct server *server);
