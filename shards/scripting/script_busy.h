/* script_busy.h: detects busy scripts and implements SCRIPT KILL.
 *
 * One atomic word per shard (busy.h) shows whether its script has exceeded busy-reply-threshold and can still be
 * killed. Other shards read it to reply -BUSY. SCRIPT KILL sets it, and the script checks it every 100,000
 * instructions. The same check serves the thread's clients (busy_loop.h).
 *
 * State belongs to the baton holder unless noted. */
#pragma once

#include "core/base/buf.h"
#include "core/command/command.h"
#include "core/script/script_vm.h"

#include <pthread.h>
#include <stdatomic.h>

struct conn;
struct message;
struct request;
struct server;
struct shard;
struct shard_set;

struct script_busy {
    uint64_t run;           /* number of busy scripts so far */
    uint64_t polled_ticks;  /* cycles_now() when script_busy_is_due last returned true */
    int64_t seen_ns;        /* time of the running script's first check; 0: none yet */
    int64_t next_yield_ns;  /* when a global script next lets the other shards run */
    struct shard *host;     /* the shard whose thread runs it; NULL: no restricted loop */
    struct buf description; /* RESP name and command for FUNCTION STATS; under busy_mutex */
};

/* Per server; any thread. */
struct script_busy_shared {
    pthread_mutex_t busy_mutex; /* guards script_busy.description */
};

/* The running script's periodic check. Returns true if the script must stop. */
bool script_busy_must_stop(struct shard *shard, struct script_run *run);

/* Call after each redis.call. Returns true if enough time has passed to call script_busy_must_stop, even though few
 * Lua instructions have run. */
bool script_busy_is_due(struct shard *shard);

/* Makes the script unkillable before its first write. Returns false if it was already killed. */
bool script_busy_may_write(struct shard *shard);

/* Clears the busy state when the script ends. */
void script_busy_end(struct shard *shard);

static inline bool script_busy_is_noticed(const struct script_busy *busy) {
    return __builtin_expect(busy->seen_ns != 0, 0);
}

/* Writes the map header and `running_script` of FUNCTION STATS. Returns false after writing -BUSY if an EVAL script
 * is busy. */
bool script_busy_show(struct server *server, struct resp_out *out);

/* SCRIPT KILL and FUNCTION KILL: kills all busy scripts of that kind that have not written, and replies. Any thread. */
void script_busy_kill(struct server *server, bool is_function, struct resp_out *out);

/* Adds the shards, other than its connection's, on which a script would hold up the command. */
void script_busy_add_shards(struct shard *shard, const struct request *request, struct shard_set *shards);

/* Returns true, with the -BUSY text in `error`, if the request needs a busy shard. */
bool script_busy_refuses(struct shard *shard, const struct request *request, struct buf *error);

/* Kills all busy scripts. Returns false if one has written and cannot be killed. Any thread. */
bool script_busy_kill_all(struct server *server);
