/* script_busy.h: scripts that run for long: telling the other shards, and ending them.
 *
 * What everybody has to know stands in one atomic word per shard: that it runs a script since busy-reply-threshold
 * milliseconds or more, and whether that may still be ended. The other shards answer -BUSY for it, and SCRIPT KILL
 * writes into the word, which the script looks at every hundred thousand instructions. The clients of the thread that
 * runs it are served at the same moments (busy_loop.h). */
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

struct script_busy {
    uint64_t run;          /* own: how many long scripts there have been */
    uint64_t polled_ticks; /* own: of shards/runtime/cycles, when it was last asked, or its turn began */
    int64_t seen_ns;       /* own: when the running script was first noticed to take time; 0: not yet */
    int64_t next_yield_ns; /* own: when the other shards may go on for a moment, if it acts as all */
    struct shard *host;    /* own: whose thread runs it; NULL: nobody is served there */
    struct buf story; /* under server->scripting->busy_mutex: a function's name and its command, as replies */
};

/* Per server; any thread. */
struct script_busy_shared {
    pthread_mutex_t busy_mutex; /* guards script_busy.story */
};

/* The running script's question whether it has to stop, asked now and then. */
bool script_busy_must_stop(struct shard *shard, struct script_run *run);

/* A command of the running script has ended: has so much time passed that script_busy_must_stop is to be asked,
 * though the script has done few instructions of its own? */
bool script_busy_is_due(struct shard *shard);

/* If the message, which has come while a script keeps this thread, tells of a busy script, hears it: true. */
bool script_busy_handle_notice(struct shard *shard, struct message *message);

/* It is about to write for the first time, and cannot be ended any more. False: it has been ended just before. */
bool script_busy_may_write(struct shard *shard);

/* It is over. */
void script_busy_end(struct shard *shard);

static inline bool script_busy_is_noticed(const struct script_busy *busy) {
    return __builtin_expect(busy->seen_ns != 0, 0);
}

/* What FUNCTION STATS says about the long function that runs, or null. False: it is a script, and the error was
 * written. */
bool script_busy_show(struct server *server, struct resp_out *out);

/* SCRIPT KILL and FUNCTION KILL: ends all long scripts, or functions, that have written nothing, and writes the
 * reply. */
void script_busy_kill(struct server *server, bool is_function, struct resp_out *out);

/* Must the request be refused, for it needs a shard that is busy, or an answer of its thread? The reply's text is in
 * `error` then. */
bool script_busy_refuses(struct shard *shard, const struct request *request, struct buf *error);

/* Kills all busy scripts. Returns false if one has written and cannot be killed. Any thread. */
bool script_busy_kill_all(struct server *server);
