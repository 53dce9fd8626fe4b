/* aof_rewrite.h: replacing the append-only log by a shorter one that gives the same data, while it is being written.
 *
 * The log goes on in a new generation of segments, and a snapshot of the moment between the two becomes its base
 * (docs/internals/FORMATS.md, "Rewriting"). Whatever happens in between, the manifest names files that give all the
 * data.
 *
 * One at a time, and none while a snapshot is saved. Owner: shard 0. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct aof_rewrite_run;
struct server;
struct shard;

struct aof_rewrite {
    struct aof_rewrite_run *run; /* under way; NULL: none */
    bool is_scheduled;           /* one is to follow what is under way */
    /* The same, and a client was told that it has begun: what is under way is only on its way out. */
    bool is_promised;
    bool is_last_ok;
    /* The log goes to files that no manifest names: it was switched on, and has no base yet. */
    bool is_unnamed;
    /* The last one was made while appendonly was no: nothing has been added since, and DEBUG LOADAOF may read it. */
    bool is_alone;
    int64_t last_duration_s; /* -1: there was none */
    int64_t last_try_ns;     /* by a clock that nobody sets */
    uint64_t last_peak_bytes;
    uint64_t count;
    uint64_t failures;     /* since the last success */
    uint64_t closed_bytes; /* of the base and of segments that nothing is appended to */
    uint64_t base_bytes;   /* size of the whole log after the last rewrite, or at the start */
};

void aof_rewrite_init(struct aof_rewrite *rewrite);

/* Begins one; none may be under way. On shard 0. */
void aof_rewrite_start(struct shard *shard);

/* The same for a client, as soon as nothing is left of one that is being given up, or of a log that was switched off.
 * False: another one is under way. On shard 0. */
bool aof_rewrite_request(struct shard *shard);

/* True if there is a log that gives all the data. On shard 0. */
bool aof_rewrite_has_aof(const struct shard *shard);

/* True if a start would find it, too, and nothing can be missing in it but its end. On shard 0. */
bool aof_rewrite_is_aof_loadable(const struct server *server);

/* Begins one if it is scheduled, or if the log has grown as much as the configuration says. Once a tick, on shard 0. */
void aof_rewrite_tick(struct shard *shard);

/* Have so many seconds gone by since the last one was begun? On shard 0. */
bool aof_rewrite_backoff_elapsed(const struct shard *shard, int64_t seconds);

/* Gives up what is under way, if there is anything. */
void aof_rewrite_cancel(struct server *server);

/* The same, unless no log is to follow: appendonly was no when it began. */
void aof_rewrite_cancel_unless_standalone(struct server *server);

/* Gives up what is under way and waits until nothing is left of it. At the end of shard 0's thread. */
void aof_rewrite_end(struct shard *shard);

/* For INFO. */
int64_t aof_rewrite_current_s(const struct server *server);

/* Size of the whole log, as of the shards' last ticks. */
uint64_t aof_rewrite_aof_bytes(const struct server *server);
