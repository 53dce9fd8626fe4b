/* busy.h: which shards are held up by a long script, transaction or command, so that requests for them get -BUSY.
 *
 * A script becomes *busy* when it has run longer than busy-reply-threshold. Each shard publishes that in one atomic
 * word: the kind of work, whether it can still be killed, and a run number that tells one run from the next.
 * Coordinators read the words to refuse commands, instead of sending them to a shard that cannot answer.
 *
 * script_busy.c writes `word` and `client`. Any thread may read them. */
#pragma once

#include "core/resp/reply_err.h"

#include <stdatomic.h>
#include <stdint.h>

struct buf;
struct conn;
struct server;
struct shard;

/* The low bits of busy.word: a state in BUSY_STATE_BITS, and flags. The run number begins at BUSY_RUN_SHIFT. */
enum busy_state {
    BUSY_MAY_BE_KILLED = 1,
    BUSY_HAS_WRITTEN = 2, /* with BUSY_IS_COMMAND: only work that cannot be stopped remains */
    BUSY_KILLED = 3,
    BUSY_STATE_BITS = 3,
    BUSY_IS_FUNCTION = 4, /* flag, combined with a state */
    BUSY_IS_GLOBAL = 8,   /* uses lent keys, stops shards or writes on several: all shards are busy */
    BUSY_IS_COMMAND = 16, /* EXEC or a single command, and not a script. */
    BUSY_MAY_WRITE = 32,  /* a write, or part of a transaction: writes may follow or precede a kill */
    BUSY_RUN_SHIFT = 6,
};

struct busy {
    atomic_uint_fast64_t word; /* run number and enum busy_state; 0: not busy */
    atomic_uintptr_t client;   /* the calling connection; compare only, never dereference */
    /* The next two fields are for the watchdog (watchdog.h). The shard's own thread writes them, and they publish no
     * other data. */
    atomic_uint_fast64_t heartbeat; /* changes with each event loop iteration, also a restricted one */
    atomic_bool is_watched;         /* the shard has started and has not begun to close */
};

static inline void busy_beat(struct busy *busy) {
    atomic_store_explicit(&busy->heartbeat, atomic_load_explicit(&busy->heartbeat, memory_order_relaxed) + 1,
                          memory_order_relaxed);
}

/* True if a script, transaction or command is busy on any shard. */
bool busy_is_any(const struct server *server);

/* True while a busy global transaction lets this shard run in the middle of a command (txn_global_yield). That command
 * may be using any value in RAM, and any copy that it has read. It errs towards true. For the baton holder. */
bool busy_interrupts_command(const struct shard *shard);

/* True if the watchdog (watchdog.h) has found a shard stuck. It looks at every shard, so ask rarely. */
bool busy_is_any_stuck(const struct server *server);

/* True if this connection called a busy script. Its later commands wait instead of getting -BUSY, as in Redis. */
bool busy_is_caller(const struct server *server, const struct conn *conn);

/* Appends the -BUSY error for the busy script or function; the script variant if none is busy any more. */
void busy_put_error(const struct server *server, struct buf *error);

/* The busy.word of the script that holds up shard `index`, or any shard, respectively; 0 if there is none. */
uint64_t busy_word(const struct server *server, unsigned index);
uint64_t busy_any_word(const struct server *server);

/* Return the -BUSY error that belongs to a busy.word, or append its text. */
const struct reply_err *busy_word_error(uint64_t word);
void busy_put_word_error(uint64_t word, struct buf *error);
