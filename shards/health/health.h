/* health.h: the one definition of "able to serve" (ADR 140). Every signal that a failover or a probe acts on derives
 * from health_check.
 *
 * A *delay* is one script, or one file operation that writes wait for, that has run for HEALTH_DELAY_MS. PING waits
 * for it, as it would in Redis. After HEALTH_STUCK_MS it is a reason. Load and long commands are neither.
 *
 * Invariant: each field publishes no other data and is written only when a reason or a delay begins or ends, so any
 * thread may read it often. Functions run on any thread and never wait, unless stated otherwise. */
#pragma once

#include "core/base/shard_set.h"
#include "core/command/command.h"

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

struct buf;
struct config;
struct server;
struct shard;

enum { HEALTH_DELAY_MS = 100, HEALTH_STUCK_MS = 1000 };

enum health_effect {
    HEALTH_FAILS = 1,        /* PING gets MISCONF */
    HEALTH_HANGS = 2,        /* one delay has lasted for stuck_ms */
    HEALTH_STOPS_STREAM = 4, /* a replica does not apply its primary's writes */
};

enum health_reason {
    HEALTH_OK,
#define HEALTH(id, status, effects, text) HEALTH_##id,
#include "shards/health/health.def"
#undef HEALTH
    HEALTH_REASON_COUNT,
};

struct health {
    const char *status, *text; /* of the first reason; static. "ok" and NULL if there is none */
    unsigned effects;          /* of all reasons. With any, another node is preferred as the primary */
    int64_t stuck_ms;          /* with HEALTH_HANGS: the age of the oldest delay; else 0 */
};

/* server->health. All zeros is the initial state. */
struct health_shared {
    atomic_uint reported;     /* a bit for each reason given to health_set */
    atomic_uint ignored;      /* a bit for each reason that the configuration rules out */
    atomic_uint script_count; /* of nonzero script_since_ms */
    _Atomic int64_t
        script_since_ms[SHARDS_MAX];    /* monotonic start of a shard's delay; its baton holder writes */
    bool is_pausing_writes[SHARDS_MAX]; /* that delay does; only for that baton holder */
    atomic_uint indexing_count;         /* of true is_indexing */
    bool is_indexing[SHARDS_MAX];       /* only for the shard's baton holder */
};

struct health health_check(const struct server *server);

/* ---- inputs ---- */

/* Copies the directives that decide which reasons apply. */
void health_configure(struct server *server, const struct config *config);

/* Begins or ends a reason that only its owner can see, such as DIVERGED. */
void health_set(struct server *server, enum health_reason reason, bool is_present);

/* Begins or ends one shard's part of INDEXING. The caller holds its baton. */
void health_set_indexing(struct shard *shard, bool is_indexing);

/* Call while a script runs, with its own run time, and when one that has made this call ends. The caller holds the
 * shard's baton. A delay holds back the replication stream, so writes on all shards then wait: a failover would lose
 * them. */
void health_note_script(struct shard *shard, int64_t elapsed_ms);
void health_end_script(struct shard *shard);

/* ---- commands ---- */

/* True for the command whose reply tells sentinels whether the server can serve. */
static inline bool health_is_probe(const struct command *command) {
    return command->id == COMMAND_PING;
}

/* Returns false, and appends the error line without CR LF, if PING must fail. The caller holds the shard's baton. */
bool health_admit_ping(struct shard *shard, struct buf *error);

/* The monotonic start of the oldest delay, which identifies it; 0 if there is none. */
int64_t health_delay_since_ms(const struct server *server);
