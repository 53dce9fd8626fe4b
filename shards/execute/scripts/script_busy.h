/* script_busy.h: detects busy scripts, transactions and commands, and implements SCRIPT KILL.
 *
 * One atomic word per shard (busy.h) shows whether what it runs has exceeded busy-reply-threshold and can still be
 * killed. Other shards read it to reply -BUSY, and SCRIPT KILL sets it. A script checks it every 100,000 instructions,
 * EXEC before each command, and a long handler as it spends its budget (exec_spend). The same check serves the
 * thread's clients (busy_loop.h).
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
    uint64_t run;              /* counts the announcements; the run number in the word */
    uint64_t polled_ticks;     /* cycles_now() when script_busy_is_due last returned true */
    int64_t seen_ns;           /* time of the first check during the client's command; 0: none yet */
    int64_t script_seen_ns;    /* time of the first check during the running script; 0: none yet */
    int64_t killed_ns;         /* when a kill was first noticed during the client's command; 0: never */
    int64_t next_yield_ns;     /* when a global script next lets the other shards run */
    struct shard *host;        /* the shard whose thread runs the busy work; NULL: no restricted loop */
    struct buf description;    /* RESP name and command for FUNCTION STATS; under busy_mutex */
    struct script_run *script; /* the script that runs, borrowed; NULL: none */
    bool is_command_killed;    /* the client's command has been killed, as opposed to a script in it */
    bool is_serving;           /* the restricted loop runs, so a command that ends is not the busy one */
};

/* Per server; any thread. */
struct script_busy_shared {
    pthread_mutex_t busy_mutex; /* guards script_busy.description */
};

/* The running script's periodic check. Returns true if the script must stop. */
bool script_busy_must_stop(struct shard *shard, struct script_run *run);

/* Returns true if enough time has passed to call script_busy_must_stop, even though few Lua instructions have run.
 * It is cheap enough to be called after each redis.call and from Lua's count hook. */
bool script_busy_is_due(struct shard *shard);

/* Makes the script unkillable before its first write. Returns false if it was already killed. */
bool script_busy_may_write(struct shard *shard);

/* Call when a script ends for which script_busy_is_noticed is true. `x` is the command that has run the script. */
void script_busy_end(struct shard *shard, struct exec *x);

/* What script_busy_pause has taken out of the shard. */
struct script_busy_paused {
    struct script_run *script; /* NULL: no script was running */
    int64_t seen_ns, script_seen_ns, paused_ns;
};

/* Call around a wait of the running command, in which other commands run. That time does not count towards
 * busy-reply-threshold. script_busy_pause returns false, and does nothing, if the command is or has been busy. */
bool script_busy_pause(struct shard *shard, struct script_busy_paused *paused_out) ATTR_MUST_USE;
void script_busy_continue(struct shard *shard, const struct script_busy_paused *paused);

/* engine_ops.on_check_in and on_check_out; `ctx` is the shard. The first is the periodic check of a long command, and
 * returns false if the command must stop. The second is called when such a command ends. */
bool script_busy_check_command(void *ctx, struct exec *x, bool may_stop);
void script_busy_end_command(void *ctx);

/* True if the running script has lasted until its first periodic check. */
static inline bool script_busy_is_noticed(const struct script_busy *busy) {
    return UNLIKELY(busy->script_seen_ns != 0);
}

/* Writes the map header and `running_script` of FUNCTION STATS. Returns false after writing -BUSY if an EVAL script
 * is busy. */
bool script_busy_show(struct server *server, struct resp_out *out);

/* SCRIPT KILL and FUNCTION KILL: kills all busy scripts of that kind that have not written, and replies. SCRIPT KILL
 * also kills busy commands and transactions, if it can stop any of their remaining work. Any thread. */
void script_busy_kill(struct server *server, bool is_function, struct resp_out *out);

/* Adds to `shards` those on which a script would hold up the request. The connection's shard is added only if the
 * request needs it for another reason than the connection. */
void script_busy_add_shards(struct shard *shard, const struct request *request, struct shard_set *shards);

/* Returns true, with the -BUSY text in `error`, if the request needs a busy shard. */
bool script_busy_refuses(struct shard *shard, const struct request *request, struct buf *error);

/* For the restricted loop, which accesses no keys. Returns false, with the reply's text in `error`, unless the command
 * may run there. */
bool script_busy_admit(struct shard *shard, const struct command *command, struct buf *error);

/* Kills all busy work, except for work that writes or is part of a transaction. Returns false if any such work is busy.
 * Any thread. */
bool script_busy_kill_all(struct server *server);
